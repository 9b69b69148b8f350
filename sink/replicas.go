package sink

import (
	"slices"
	"strings"

	"github.com/segmentio/kafka-go/protocol/metadata"
)

// replicas is what the cluster's metadata says of those of a partition.
type replicas struct {
	behind []int32 // brokers whose replicas are not in sync
	single bool    // it has no followers
	alone  bool    // it has followers, and none of them is in sync
}

func replicasOf(p *metadata.ResponsePartition) (r replicas) {
	for _, id := range p.ReplicaNodes {
		if !slices.Contains(p.IsrNodes, id) {
			r.behind = append(r.behind, id)
		}
	}
	r.single = len(p.ReplicaNodes) == 1
	r.alone = len(r.behind) > 0 && len(p.IsrNodes) < 2
	return r
}

const (
	followers  = "the brokers that follow the partition"
	toReplicas = "start " + followers + ", or lower min.insync.replicas of the topic to the number of replicas that are left"
	// Kafka moves the end that readers see when a replica is back, or with the next write. A lower setting alone does not
	// move it. The fence of a start writes to each partition.
	toHidden = toReplicas + " and then restart walpost, because Kafka shows them only after a write"
)

// named puts the numbers of the brokers into a hint that speaks of followers.
func (r replicas) named(hint string) string {
	if r.single && hint == toReplicas {
		return "the partition has only one replica: lower min.insync.replicas of the topic to 1, or give it more replicas"
	}
	if len(r.behind) == 0 {
		return hint
	}
	return strings.Replace(hint, followers, brokersNamed(r.behind), 1)
}
