package sink

import (
	"slices"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/isolation"
)

// factGatherer collects the isolation.Facts for one pass over the blocked topics and partitions. It
// summarizes the other partitions once, so a pass takes linear time however many are blocked. It is
// valid only while the mutex is held.
type factGatherer struct {
	facts        isolation.Facts
	now          time.Time
	quarantine   *quarantine
	awaited      string
	settledBytes int64
	reasons      map[string]reasonFacts // a cache: thousands of holds share a few reasons

	healthyLeaders distinct[int32]  // the leaders of healthy partitions
	inSyncTopics   distinct[*topic] // the topics of those that have a follower in sync, or need none
}

// newFactGatherer starts a pass with the facts that all partitions share. The mutex is held.
func (k *Kafka) newFactGatherer() *factGatherer {
	q, now := &k.quarantine, time.Now()
	g := &factGatherer{now: now, quarantine: q, awaited: k.caller.topic, settledBytes: k.buffer.settledBytes, reasons: make(map[string]reasonFacts)}
	g.facts.Limits = isolation.Limits{Timeout: q.TopicAfter, Election: k.timing.election, Failover: k.timing.failover, BufferBytes: k.opt.LimitBytes}
	g.facts.Sink = isolation.Sink{
		Outage:            k.contact.outage != nil,
		ClusterUpFor:      now.Sub(k.contact.answersSince),
		HasAcked:          k.acked > 0,
		SinceLastAck:      now.Sub(k.lastAck),
		BufferFullAtStart: k.buffer.exhausted(),
		PredecessorCommit: q.deliveredUpTo,
		Settling:          k.caller.settling,
		Blocking:          k.caller.blocking,
		Stopping:          k.caller.stopping,
	}
	g.facts.Others.TopicAccepts = k.predecessorsWrote
	if k.acked > 0 {
		g.facts.Others.TopicAccepts = k.topics.anyAccepts(q)
	}
	for _, t := range k.topics {
		if g.healthyLeaders.n == 2 && g.inSyncTopics.n == 2 {
			break // more partitions change nothing
		}
		g.addPartitions(t)
	}
	return g
}

// addPartitions adds a topic's partitions to the summary. Adding a topic again is harmless.
func (g *factGatherer) addPartitions(t *topic) {
	for _, l := range t.lanes {
		if l.leader >= 0 {
			g.facts.Others.HasLeader = true
		}
		if t.hold == nil && !l.impaired() && l.endOffset > 0 {
			g.healthyLeaders.add(l.leader)
			if !l.replicas.LeaderOnly {
				g.inSyncTopics.add(t)
			}
		}
	}
}

// gather returns the facts about the hold h of a lane, or of the whole topic if l is nil. The next
// call overwrites them.
func (g *factGatherer) gather(t *topic, l *lane, h *Hold) *isolation.Facts {
	b, others, reason := &g.facts.Blocked, &g.facts.Others, g.reason(h.Reason)
	*b = isolation.Blocked{
		For:                  g.now.Sub(h.Since),
		TopicWide:            l == nil || reason.topicWide,
		Refused:              h.Class != Passing,
		Poison:               h.Class == Poison,
		Throttled:            h.IsThrottled(),
		BrokerAnswered:       reason.errorCode,
		TooFewReplicas:       reason.tooFewReplicas,
		TopicQuarantined:     g.quarantine.heldTopic(h.Topic),
		Awaited:              h.Topic == g.awaited,
		Releasing:            h.Topic == g.quarantine.releasing,
		PartitionCountUnsure: t.countDoubted,
		SettledSince:         g.settledBytes - h.settledBytes,
	}
	records, leader := &t.waiting, int32(-1)
	if l == nil {
		b.HugeRecord = records.hasHuge()
	} else {
		records, leader = &l.queue, l.leader
		b.Nonexistent, b.Leaderless, b.ReplicaLags = l.noPartition, l.leader < 0, len(l.replicas.Lagging) > 0
		b.Sending, b.SinceLeaderChange = l.state == sending, g.now.Sub(l.leaderChanged)
	}
	if b.Queued = records.count > 0; b.Queued && !b.Sending {
		oldest := records.first()
		m, _ := oldest.next()
		b.OldestCommit = m.tag.Commit
	}
	others.Healthy, others.HealthyOtherLeader = g.healthyLeaders.n > 0, g.healthyLeaders.hasOtherThan(leader)
	others.HealthyInSync, others.HealthyInSyncOtherTopic = g.inSyncTopics.n > 0, g.inSyncTopics.hasOtherThan(t)
	return &g.facts
}

// reasonFacts are the facts that follow from a hold's reason alone.
type reasonFacts struct{ topicWide, errorCode, tooFewReplicas bool }

func (g *factGatherer) reason(reason string) reasonFacts {
	f, known := g.reasons[reason]
	if !known {
		f = reasonFacts{isTopicWide(reason), client.IsCode(reason), reason == client.ClassifyCode(kafka.NotEnoughReplicas).Reason}
		g.reasons[reason] = f
	}
	return f
}

// distinct counts distinct values up to two, which is enough for hasOtherThan.
type distinct[T comparable] struct {
	first T
	n     int
}

func (d *distinct[T]) add(v T) {
	if d.n == 0 {
		d.first, d.n = v, 1
	} else if v != d.first {
		d.n = 2
	}
}

func (d *distinct[T]) hasOtherThan(v T) bool { return d.n == 2 || d.n == 1 && d.first != v }

// impaired reports whether a partition is blocked, quarantined or without a leader.
func (l *lane) impaired() bool { return l.hold != nil || l.aside || l.leader < 0 }

// anyAccepts reports whether some topic has acknowledged records, and is neither blocked nor
// quarantined in any partition.
func (m topicMap) anyAccepts(q *quarantine) bool {
	for _, t := range m {
		if t.hold == nil && !slices.ContainsFunc(t.lanes, (*lane).impaired) &&
			slices.ContainsFunc(t.lanes, func(l *lane) bool { return l.endOffset > 0 }) && !q.heldTopic(t.name) {
			return true
		}
	}
	return false
}
