package sink

import (
	"errors"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/kafka/isolation"
)

// quarantineBlocked asks isolation.Decide about every blocked topic and partition, and carries out
// its decisions. The mutex is held.
func (k *Kafka) quarantineBlocked() {
	k.quarantineLostTopics()
	q := &k.quarantine
	if q.Keep == nil || q.TopicAfter == 0 || k.holds.topics == 0 && len(k.holds.lanes) == 0 {
		return
	}
	g := k.newFactGatherer()
	decide := func(t *topic, l *lane, h *Hold) {
		g.facts.Sink.BufferFull, g.facts.Others.BlockedTopics = k.buffer.exhausted(), k.holds.topics
		switch isolation.Decide(g.gather(t, l, h)) {
		case isolation.QuarantineTopic:
			if k.quarantineTopic(t, h); k.topics[t.name] == t {
				g.addPartitions(t) // their holds have ended, so they may count as healthy
			}
		case isolation.QuarantinePartition:
			k.quarantinePartition(l)
		}
	}
	for _, t := range k.topics {
		if t.hold == nil || t.heldForLoss() && !q.heldTopic(t.name) { // quarantineLostTopics handles a loss
			continue
		}
		hadRecords := t.waits()
		decide(t, nil, t.hold)
		k.forgetMissing(t, hadRecords)
	}
	for l := range k.holds.lanes {
		decide(l.topic, l, l.hold)
	}
}

// topicFollowsEvent reports whether a topic is blocked and is to be quarantined at once, because one
// of its events is. The mutex is held.
func (k *Kafka) topicFollowsEvent(t *topic) bool {
	if t.hold == nil {
		return false
	}
	var f isolation.Facts
	f.Blocked.EventQuarantined, f.Blocked.TopicQuarantined = true, k.quarantine.heldTopic(t.name)
	f.Sink.HasAcked = k.acked > 0
	if f.Sink.HasAcked && !f.Blocked.TopicQuarantined { // Submit asks for each record, so avoid the search
		f.Others.TopicAccepts = k.topics.anyAccepts(&k.quarantine)
	}
	return isolation.Decide(&f) == isolation.QuarantineTopic
}

// quarantinePartition moves a lane's records to the quarantine. Later records of their keys follow
// them. Records of other keys are still tried, and are quarantined at their first failure. It returns
// false if there is no quarantine. The mutex is held.
func (k *Kafka) quarantinePartition(l *lane) bool {
	q := &k.quarantine
	if q.Keep == nil {
		return false
	}
	frozen, h := l.recordsInDoubt(), dedup.NewHasher()
	l.maybeStored, l.laterBatches, l.needsNewEpoch = 0, nil, l.needsNewEpoch || frozen > 0
	e, _ := errors.AsType[*client.Error](l.hold.Err)
	keys := make(map[uint64][]byte)
	k.buffer.takeOut(&l.queue, l.topic.name, func([]byte) bool { return true }, func(r *Record) {
		set := Quarantined{Record: r, Scope: Behind}
		name := q.name(l.topic.name, r.Key, false)
		if _, more := keys[name]; !more {
			keys[name] = r.Key
			set.Scope, set.Reason, set.Refusal = Refused, Unavailable, FailureOf(e)
		}
		if frozen > 0 {
			frozen--
			k.markInDoubt(l, r, h)
		}
		k.quarantine.writer.add(set)
	})
	for name, key := range keys {
		k.quarantine.storeWaiting(l.topic.name, key, Behind)
		k.quarantine.holdGroup(name, Behind)
	}
	if len(keys) > 0 {
		k.buffer.queues--
	}
	if !l.aside {
		k.limiter.log("aside", zapcore.WarnLevel, "partition unavailable: quarantining its events", zap.String("topic", l.topic.name),
			zap.Int32("partition", l.partition), zap.String("reason", l.hold.Reason), zap.Stringer("hint", e.Remedy()))
	}
	l.aside = true
	l.limit, l.attempts, l.headRefused = 0, 0, false
	if l.state == ready || l.state == delayed {
		l.state = idle
	}
	l.hold.loggedReason = "" // so that no "partition flows again" is logged
	k.holds.endLane(l)
	return true
}

// quarantineTopic moves all records of a topic to the quarantine. It does nothing while one of the
// topic's batches is in a request. The mutex is held.
func (k *Kafka) quarantineTopic(t *topic, hold *Hold) {
	for _, l := range t.lanes {
		if l.state == sending {
			return
		}
	}
	h := dedup.NewHasher()
	for _, l := range t.lanes {
		frozen := l.recordsInDoubt()
		k.quarantine.storeQueue(&l.queue, t.name, hold, func(r *Record) {
			if frozen > 0 { // the last answer was lost: it may be there
				frozen--
				k.markInDoubt(l, r, h)
			}
		})
	}
	k.quarantine.storeQueue(&t.waiting, t.name, hold, func(*Record) {})
	k.quarantine.why[t.name] = hold.Reason
	for _, l := range t.lanes {
		if l.state == ready || l.state == delayed {
			l.state = idle
		}
		if l.maybeStored > 0 {
			k.bumpEpoch(l)
		}
		l.limit, l.attempts, l.headRefused = 0, 0, false
		k.holds.endLane(l)
	}
	if name := k.quarantine.name(t.name, nil, true); !k.quarantine.heldTopic(t.name) || k.quarantine.groups[name] != nil {
		k.quarantine.holdGroup(name, Topic)
		k.limiter.log("aside", zapcore.WarnLevel, "topic unavailable: quarantining its events", zap.String("topic", t.name), zap.String("reason", hold.Reason))
	}
}

// quarantineLostTopics moves the records of the topics that wait to quarantine. The mutex is held.
func (k *Kafka) quarantineLostTopics() {
	if !k.lossHolds.on || k.holds.topics == 0 {
		return
	}
	for _, t := range k.topics {
		if t.hold != nil && k.lossHolds.has(t.name) && t.waits() {
			if k.quarantineTopic(t, t.hold); t.waits() {
				k.askMetadata() // a batch is under way
			}
		}
	}
}
