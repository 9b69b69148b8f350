package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
)

// Parts of hints.
const (
	silentBroker    = "check whether the broker hangs or the network drops packets (if the broker is only slow, raise kafka.request_timeout)"
	wrongListener   = "check that kafka.tls and kafka.sasl match the listener's TLS or SASL settings, and that the port belongs to a broker rather than a controller"
	connectionLimit = "if the broker is at its connection limit, raise max.connections or max.connections.per.ip"
	unlessItLasts   = "if this persists, "
	anyFollowers    = "the partition's follower brokers"
	tooFewReplicas  = "start %s, or lower min.insync.replicas of the topic to the number of remaining replicas"
	// Metadata lists only the brokers that have the listener through which it was requested.
	ifDataLost      = `If the data is permanently lost, see "A partition has no leader" in docs/troubleshooting.md`
	missingListener = "give it a listener with the same name as the one that walpost uses (listeners, advertised.listeners)"
)

// NoLeaderAdvice ends a hint for a partition without a leader whose replicas are unknown. Otherwise use LeaderHint.
var NoLeaderAdvice = problem.Do("%q prints the command that lists the brokers of a partition without a leader", walpost.Check).
	Or("if the leader is running, %s", missingListener).Or(ifDataLost)

// ToolFlags returns the flags with which Kafka's command-line tools reach this cluster.
func (c *Client) ToolFlags() string {
	flags := "--bootstrap-server " + shell.Quote(strings.Join(c.opt.Brokers, ","))
	if c.opt.Security.TLS != nil || c.opt.Security.Mechanism != "" {
		flags += " --command-config admin.properties"
	}
	return flags
}

// ifLasting gives v a hint to do nothing unless the failure lasts.
func (v Verdict) ifLasting(remedy string) Verdict {
	v.remedy = problem.Plain(remedy)
	v.Hint = v.remedy.Prefix(unlessItLasts)
	return v
}

// aboutFollowers gives v a hint that has the partition's followers in place of %s.
func (v Verdict) aboutFollowers(format string) Verdict {
	v.Hint, v.followerFormat = problem.Do(format, anyFollowers), format
	return v
}

// WithAdvertised adds the advertised addresses to the hint if v may mean that one of them is wrong.
// Use it only while the cluster responds to metadata requests.
func (v Verdict) WithAdvertised(addrs []string) Verdict {
	advice := ": start the broker that is down"
	switch v.Reason {
	case ReasonRefused, ReasonDNS:
	case ReasonConnection:
		if v.timedOut {
			advice = ": " + silentBroker + ", or start the broker that is down"
		}
	case ClassifyCode(kafka.NotLeaderForPartition).Reason:
		advice = ": unless a leader change is in progress, check that each address points to its own broker"
	case ReasonAnotherCluster:
		advice = ", but another cluster responds there: point the addresses back at this cluster"
	default:
		return v
	}
	if len(addrs) == 0 {
		return v
	}
	v.Hint = problem.Do("the cluster responds and advertises its brokers at %s%s, or correct advertised.listeners on the brokers",
		strings.Join(addrs[:min(len(addrs), 5)], ", "), advice)
	if v.Reason == ReasonConnection {
		v.Hint = v.Hint.Or(connectionLimit)
	}
	v.remedy = v.Hint
	return v
}

// AsRoutineDisconnect opens the hint of a ReasonConnection with the harmless causes of a closed connection.
func (v Verdict) AsRoutineDisconnect() Verdict {
	v.Hint = problem.Do("walpost reconnects automatically when a broker closes an idle connection or one whose login has expired (connections.max.reauth.ms)").
		Else("If this persists: %s", v.remedy)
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
		v.Hint = problem.Do("the partition has only one replica: lower min.insync.replicas of the topic to 1, or give it more replicas")
	case len(r.Lagging) > 0 && v.followerFormat != "":
		v.Hint = problem.Do(v.followerFormat, nameBrokers(r.Lagging))
	}
	return v
}

// HiddenRecords is the verdict for records that a leader has stored above the high watermark. The watermark
// moves when a replica returns or with the next write. Lowering min.insync.replicas alone does not move it.
func HiddenRecords(r Replicas) Verdict {
	return ClassifyCode(kafka.NotEnoughReplicas).
		aboutFollowers(tooFewReplicas + " and then restart walpost, which publishes these events again: they become visible only after another write").WithReplicas(r)
}

// LeaderHint returns how to restore the leader of a partition with these replicas. brokers are those that are up.
func LeaderHint(replicas []int32, brokers []metadata.ResponseBroker) *problem.Remedy {
	down := slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool { return HasBroker(brokers, id) })
	switch {
	case len(replicas) == 0:
		return ClassifyCode(kafka.LeaderNotAvailable).Hint
	case len(down) == 0: // a broker that is stopping, a failed disk and a new disk all look like this
		return problem.Do("unless a broker is stopping or starting, check the disk of %s: restore the partition's data and restart the broker",
			nameBrokers(replicas)).Or(ifDataLost)
	}
	return problem.Do("start %s: no other replica is in sync", nameBrokers(down)).
		Or("if it is already running, %s", missingListener).Or(ifDataLost)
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
	const ifItLasts = "no action is needed if the cluster is new or has just started: walpost keeps retrying. If this persists, "
	ctx, cancel := context.WithTimeout(ctx, c.Timeout.Allowed())
	defer cancel()
	cluster, err := c.Metadata(ctx, []string{topic})
	if err != nil || len(cluster.Topics) != 1 || cluster.Topics[0].ErrorCode != 0 {
		hint := ifItLasts + "set " + settings + " to 1 and restart the brokers if there are fewer than three"
		if err == nil && errors.Is(kafka.Error(cluster.Topics[0].ErrorCode), kafka.UnknownTopicOrPartition) {
			return hint
		}
		return hint + "; otherwise start the brokers that host the partitions of " + topic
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
		return ifItLasts + "check the broker logs: the partitions of " + topic + " are available"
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
