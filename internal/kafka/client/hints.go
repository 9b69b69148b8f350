package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
)

// Parts of hints.
const (
	silentBroker    = "look whether the broker hangs, or the network drops its packets (if it is only slow, raise kafka.request_timeout)"
	wrongListener   = "the listener may expect TLS or SASL, or none where they are set (kafka.tls, kafka.sasl); or the port is that of a controller, and not of a broker"
	connectionLimit = "; or the broker allows no more connections: raise its max.connections or max.connections.per.ip"
	unlessItLasts   = "nothing, unless it lasts: then "
	anyFollowers    = "the brokers that follow the partition"
	tooFewReplicas  = "start %s, or lower min.insync.replicas of the topic to the number of replicas that are left"
	// Metadata lists only the brokers that have the listener through which it was requested.
	missingListener = "give it a listener of the same name as the one that walpost uses (listeners, advertised.listeners)"
)

// NoLeaderAdvice ends a hint for a partition without a leader whose replicas are unknown. Otherwise use LeaderHint.
const NoLeaderAdvice = "kafka-topics.sh --describe --unavailable-partitions names the brokers of a partition without a leader. " +
	"If the leader runs, " + missingListener + ". Only if their data is gone for good, " +
	"start an empty broker with the same id, and let it lead (kafka-leader-election.sh --election-type unclean)"

// ifLasting gives v a hint to do nothing unless the failure lasts.
func (v Verdict) ifLasting(remedy string) Verdict {
	v.Hint, v.remedy = unlessItLasts+remedy, remedy
	return v
}

// aboutFollowers gives v a hint that has the partition's followers in place of %s.
func (v Verdict) aboutFollowers(format string) Verdict {
	v.Hint, v.followerFormat = fmt.Sprintf(format, anyFollowers), format
	return v
}

// WithAdvertised adds the advertised addresses to the hint if v may mean that one of them is wrong.
// Use it only while the cluster responds to metadata requests.
func (v Verdict) WithAdvertised(addrs []string) Verdict {
	advice := ": start the one that is away"
	switch v.Reason {
	case ReasonRefused, ReasonDNS:
	case ReasonConnection:
		if v.timedOut {
			advice = ": " + silentBroker + "; or start the one that is away"
		}
	case ClassifyCode(kafka.NotLeaderForPartition).Reason:
		advice = ": nothing while a leader changes, but each address must lead to its own broker"
	case ReasonAnotherCluster:
		advice = ", and another cluster answers there: make them lead to this one again"
	default:
		return v
	}
	if len(addrs) == 0 {
		return v
	}
	v.Hint = "the cluster answers, and says that its brokers are at " + strings.Join(addrs[:min(len(addrs), 5)], ", ") + advice +
		"; or, if these addresses do not lead to them from here, correct advertised.listeners on the brokers"
	if v.Reason == ReasonConnection {
		v.Hint += connectionLimit
	}
	v.remedy = v.Hint
	return v
}

// AsRoutineDisconnect opens the hint of a ReasonConnection with the harmless causes of a closed connection.
func (v Verdict) AsRoutineDisconnect() Verdict {
	v.Hint = "nothing if it passes: a broker closes a connection that is idle, or whose login has expired (connections.max.reauth.ms), " +
		"and walpost makes a new one. If it lasts: " + v.remedy
	return v
}

// Replicas summarizes the state of a partition's replicas.
type Replicas struct {
	Lagging    []int32 // brokers whose replicas are out of sync
	Single     bool    // the replication factor is 1
	LeaderOnly bool    // the partition has followers, and none is in sync
}

// ReplicasOf summarizes a partition's metadata.
func ReplicasOf(p *metadata.ResponsePartition) (r Replicas) {
	for _, id := range p.ReplicaNodes {
		if !slices.Contains(p.IsrNodes, id) {
			r.Lagging = append(r.Lagging, id)
		}
	}
	r.Single = len(p.ReplicaNodes) == 1
	r.LeaderOnly = len(r.Lagging) > 0 && len(p.IsrNodes) < 2
	return r
}

// WithReplicas names the lagging brokers in a hint that mentions the partition's followers.
func (v Verdict) WithReplicas(r Replicas) Verdict {
	switch {
	case r.Single && v.followerFormat == tooFewReplicas:
		v.Hint = "the partition has only one replica: lower min.insync.replicas of the topic to 1, or give it more replicas"
	case len(r.Lagging) > 0 && v.followerFormat != "":
		v.Hint = fmt.Sprintf(v.followerFormat, nameBrokers(r.Lagging))
	}
	return v
}

// HiddenRecords is the verdict for records that a leader has stored above the high watermark. The watermark
// moves when a replica returns or with the next write, such as the fence at startup. Lowering
// min.insync.replicas alone does not move it.
func HiddenRecords(r Replicas) Verdict {
	return ClassifyCode(kafka.NotEnoughReplicas).
		aboutFollowers(tooFewReplicas + " and then restart walpost, because Kafka shows them only after a write").WithReplicas(r)
}

// LeaderHint returns how to restore the leader of a partition with these replicas. brokers are those that are up.
func LeaderHint(p Partition, replicas []int32, brokers []metadata.ResponseBroker) string {
	down := slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool { return HasBroker(brokers, id) })
	election := fmt.Sprintf("(kafka-leader-election.sh --bootstrap-server BROKER --election-type unclean --topic %s --partition %d)", p.Topic, p.Number)
	const then = `, and run "walpost recover" for what Kafka has lost (with source poll: "walpost replay")`
	switch {
	case len(replicas) == 0:
		return ClassifyCode(kafka.LeaderNotAvailable).Hint
	case len(down) == 0: // a broker that is stopping, a failed disk and a new disk all look like this
		return "nothing while a broker stops or starts. If it lasts, look at the disk of " + nameBrokers(replicas) + ": it has failed, or does not have the partition any more; bring the data back, and restart the broker; " +
			"only if that data is gone for good, let a replica lead without it " + election + then
	}
	lastResort := "start an empty broker with the same id, let it lead if it does not by itself " + election
	if len(down) < len(replicas) { // an empty leader would make the other replicas truncate their logs
		lastResort = "let a replica that runs lead " + election
	}
	return "start " + nameBrokers(down) + ": no other has all of the partition; if it runs, " + missingListener + "; only if that data is gone for good, " + lastResort + then
}

// The internal topics in which coordinators keep their state. The first request for a coordinator creates its topic.
const (
	TransactionTopic = "__transaction_state"
	groupTopic       = "__consumer_offsets"
)

// CoordinatorHint returns how to restore the coordinator that keeps its state in topic. settings names the
// broker settings that keep a small cluster from creating the topic.
func (c *Client) CoordinatorHint(ctx context.Context, topic, settings string) string {
	// A healthy cluster also lacks coordinators in its first seconds.
	const ifItLasts = "nothing if the cluster is new or has just started: walpost goes on asking. If it lasts: "
	ctx, cancel := context.WithTimeout(ctx, c.Timeout.Allowed())
	defer cancel()
	cluster, err := c.Metadata(ctx, []string{topic})
	if err != nil || len(cluster.Topics) != 1 || cluster.Topics[0].ErrorCode != 0 {
		hint := ifItLasts + "with fewer than three brokers, set " + settings + " to 1 on them, and restart them"
		if err == nil && errors.Is(kafka.Error(cluster.Topics[0].ErrorCode), kafka.UnknownTopicOrPartition) {
			return hint
		}
		return hint + "; else start the brokers that have the partitions of " + topic
	}
	down, leaderless := make(map[int32]bool), false
	for _, p := range cluster.Topics[0].Partitions {
		leaderless = leaderless || !HasBroker(cluster.Brokers, p.LeaderID)
		for _, id := range p.ReplicaNodes {
			if !slices.Contains(p.IsrNodes, id) || !HasBroker(cluster.Brokers, id) {
				down[id] = true
			}
		}
	}
	switch {
	case len(down) == 0:
		return ifItLasts + "the partitions of " + topic + " are there, so look at the log of the brokers"
	case leaderless:
		return "partitions of " + topic + " have no leader: start " + nameBrokers(slices.Sorted(maps.Keys(down)))
	}
	return "partitions of " + topic + " lack replicas: start " + nameBrokers(slices.Sorted(maps.Keys(down))) + ", or lower min.insync.replicas of that topic"
}

// nameBrokers returns "broker 1" or "brokers 1, 2".
func nameBrokers(ids []int32) string {
	numbers := make([]string, len(ids))
	for i, id := range ids {
		numbers[i] = strconv.Itoa(int(id))
	}
	if len(ids) > 1 {
		return "brokers " + strings.Join(numbers, ", ")
	}
	return "broker " + strings.Join(numbers, ", ")
}
