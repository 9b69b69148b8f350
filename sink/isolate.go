package sink

import (
	"errors"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// What waits for a topic or a partition that takes nothing would fill the memory that all
// share. So it is set aside after a while, and everything else flows.

// setTopicsAside gives up for now what has taken nothing for too long. Where nothing shows that
// the cluster and the configuration are right, neither topic nor partition is at fault. A topic
// that was set aside before has had its time. The mutex is held.
func (k *Kafka) setTopicsAside() {
	k.setWaitingAside()
	q := &k.quarantine
	if q.Keep == nil || q.TopicAfter == 0 {
		return
	}
	others := k.othersTake()
	full := others && k.inTheWay()
	for _, t := range k.topics {
		if t.hold == nil || t.heldForLoss() && !q.heldTopic(t.name) {
			continue
		}
		waited := t.waits()
		// A huge record does not wait for its topic: the next one would find no room, and all others would wait behind that.
		if k.late(t.hold, full) || others && (k.refused(t.hold) || k.slowsStarts(t.hold, &t.waiting) || t.hold.Class != Passing && t.waiting.hasHuge()) {
			k.setAside(t, t.hold)
		}
		k.forgetMissing(t, waited)
	}
	for l := range k.held {
		switch {
		case topicAtFault(l.hold.Reason):
			if k.late(l.hold, full) || others && (k.refused(l.hold) || l.state != sending && k.slowsStarts(l.hold, &l.queue)) {
				k.setAside(l.topic, l.hold)
			}
		case l.hold.Class == Poison || l.noPartition || l.state == sending:
		case l.hold.IsThrottled(): // the service slows everything down, and no partition is at fault
		case l.topic.countDoubted: // for some seconds; then its records may belong to other partitions
		case k.late(l.hold, full), k.atFault(l) && k.waited(l.hold), k.inTheWay() && k.lasts(l) && (k.atFault(l) || k.anotherIsBetter(l)):
			k.setLaneAside(l)
		}
	}
}

// goesAside says whether a topic takes nothing, and its events may be set aside at once because one of them is. Before we have
// delivered anything, the configuration may give a wrong name, and they would be published under that one only.
// The mutex is held.
func (k *Kafka) goesAside(t *topic) bool {
	return t.hold != nil && (k.quarantine.heldTopic(t.name) || k.acked > 0 && k.othersTake())
}

// late says whether a topic or partition has taken nothing for too long, while others did.
// Where what waits has filled the memory, nothing else can be delivered, and it goes at once.
// While events are released to it, time alone counts: all other releases wait for this one. The mutex is held.
func (k *Kafka) late(h *Hold, full bool) bool {
	refused := h.Class != Passing
	switch {
	case k.quarantine.heldTopic(h.Topic):
		return true
	case k.waited(h) && (k.lastAck.After(k.since(h)) || k.quarantine.blocking && refused || (k.quarantine.blocking || k.quarantine.settling || h.Topic == k.quarantine.awaited) && k.flows() || h.Topic == k.releasing):
		return true
	}
	return refused && full && (k.topicHolds > manyMissing || time.Since(k.since(h)) > min(k.quarantine.TopicAfter, shortly))
}

// refused says whether the cluster has refused a topic for too long, and not only failed to take
// its records. The mutex is held.
func (k *Kafka) refused(h *Hold) bool { return h.Class != Passing && k.waited(h) }

// slowsStarts says whether records that the cluster refuses have to go before their time. The slot cannot pass them. So after
// a kill the next relay reads all later events again, and new events wait meanwhile. There are two signs:
//
//   - The later events have more bytes than may be in flight.
//   - A predecessor has delivered later ones, and was killed. If each relay waited the whole time again, the slot might never move.
//
// The mutex is held, and no sender has the queue.
func (k *Kafka) slowsStarts(h *Hold, q *queue) bool {
	if h.Class == Passing || q.count == 0 || k.outage != nil || time.Since(k.since(h)) <= shortly {
		return false
	}
	oldest := q.first()
	m, _ := oldest.next()
	return k.acked > 0 && k.settledBytes-h.settledBytes > k.opt.LimitBytes || m.tag.Commit < k.quarantine.deliveredUpTo
}

// othersTake says whether the cluster and the configuration are right, though nothing was
// delivered lately: there is a topic that has taken records, and that is not refused now.
// Where we have delivered nothing yet, it is enough that our predecessors have, here. The mutex is held.
func (k *Kafka) othersTake() bool {
	if k.acked == 0 {
		return k.predecessorsWrote
	}
	for _, t := range k.topics {
		if t.takes() && !k.quarantine.heldTopic(t.name) {
			return true
		}
	}
	return false
}

// takes says whether a topic has taken records, and nothing speaks against more.
func (t *topic) takes() bool {
	taken := false
	for _, l := range t.lanes {
		if l.hold != nil || l.aside || l.leader < 0 {
			return false
		}
		taken = taken || l.endOffset > 0
	}
	return taken && t.hold == nil
}

// flows says whether a partition has taken records, and nothing speaks against more. The mutex is held.
func (k *Kafka) flows() bool { return k.anyLane((*lane).flows) }

// anyLane looks at the partitions of the topics that are not held. The mutex is held.
func (k *Kafka) anyLane(is func(*lane) bool) bool {
	for _, t := range k.topics {
		if t.hold == nil && slices.ContainsFunc(t.lanes, is) {
			return true
		}
	}
	return false
}

func (l *lane) flows() bool { return l.hold == nil && !l.aside && l.leader >= 0 && l.endOffset > 0 }

// atFault says whether it is the partition that takes nothing, and not the cluster. The mutex is held.
func (k *Kafka) atFault(l *lane) bool {
	return l.leader < 0 && k.leads() || k.lastAck.After(k.since(l.hold))
}

// anotherIsBetter takes the place of atFault where the memory is full, so that nothing else can be delivered. It says whether another
// partition has taken records, and has what this one lacks: a follower in sync, or a leader that is not the one which does not answer.
// The mutex is held.
func (k *Kafka) anotherIsBetter(l *lane) bool {
	better := func(other *lane) bool { return other.leader != l.leader }
	if Answered(l.hold.Reason) {
		// With all its replicas in sync, the topic has fewer than its min.insync.replicas.
		ofTopic := l.hold.Reason == verdictOf(kafka.NotEnoughReplicas).reason
		better = func(other *lane) bool {
			return (len(l.replicas.behind) > 0 || ofTopic && other.topic != l.topic) && !other.replicas.alone
		}
	}
	return k.anyLane(func(other *lane) bool { return other.flows() && better(other) })
}

// lasts says whether a partition takes nothing for longer than an election, or the death of a
// broker, explains. The mutex is held.
func (k *Kafka) lasts(l *lane) bool {
	most := k.timing.failover
	if l.leader < 0 {
		most = k.timing.election
	}
	most = min(k.quarantine.TopicAfter, most)
	return time.Since(k.since(l.hold)) > most && time.Since(l.leaderChanged) > most
}

// inTheWay says whether there is no more memory. The mutex is held.
func (k *Kafka) inTheWay() bool {
	return k.outage == nil && k.roomNeeded > 0 && k.pool.charged(k.roomNeeded, k.opt.LimitBytes) > k.opt.LimitBytes
}

// waited says whether a hold has lasted so long that its records are set aside. The mutex is held.
func (k *Kafka) waited(h *Hold) bool {
	after := k.quarantine.TopicAfter
	switch {
	case !k.quarantine.stopping:
	case h.Class == Passing:
		after = min(after, k.timing.election)
	default:
		after = min(after, 1)
	}
	return k.outage == nil && time.Since(k.since(h)) > after
}

// since is when it began. While the cluster was away, nothing took anything. The mutex is held.
func (k *Kafka) since(h *Hold) time.Time {
	if k.answersSince.After(h.Since) {
		return k.answersSince
	}
	return h.Since
}

func (q *quarantine) heldTopic(topic string) bool {
	_, held := q.groups[q.name(topic, nil, true)]
	return held
}

// leads says whether any partition has a leader. The mutex is held.
func (k *Kafka) leads() bool {
	for _, t := range k.topics {
		if slices.ContainsFunc(t.lanes, func(l *lane) bool { return l.leader >= 0 }) {
			return true
		}
	}
	return false
}

// setLaneAside takes out what waits for a partition. From now on each of these keys has
// records in quarantine, after which the later ones come; the partition's other keys are
// tried, and follow as soon as that fails. It is false where they have to wait instead. The mutex is held.
func (k *Kafka) setLaneAside(l *lane) bool {
	q := &k.quarantine
	if q.Keep == nil {
		return false
	}
	frozen, h := l.maybeStored, newHasher()
	l.maybeStored, l.needsNewEpoch = 0, l.needsNewEpoch || frozen > 0
	e, _ := errors.AsType[*DeliveryError](l.hold.Err)
	keys := make(map[uint64][]byte)
	k.takeOut(&l.queue, l.topic.name, func([]byte) bool { return true }, func(r *Record) {
		set := Quarantined{Record: r, Scope: Behind}
		name := q.name(l.topic.name, r.Key, false)
		if _, more := keys[name]; !more {
			keys[name] = r.Key
			set.Scope, set.Reason, set.Detail = Refused, Unavailable, explained(e)
		}
		if frozen > 0 {
			frozen--
			k.doubted(l, r, h)
		}
		k.keep(set)
	})
	for name, key := range keys {
		k.keepWaiting(l.topic.name, key, Behind)
		k.groupHeld(name, Behind)
	}
	if len(keys) > 0 {
		k.lanes--
	}
	if !l.aside {
		k.log.Log(k.limitedLevel("aside", zapcore.WarnLevel), "partition set aside: its events wait in quarantine", zap.String("topic", l.topic.name),
			zap.Int32("partition", l.partition), zap.String("reason", l.hold.Reason), zap.String("hint", e.HintText))
	}
	l.aside = true
	l.limit, l.attempts, l.headRefused = 0, 0, false
	if l.state == ready || l.state == delayed {
		l.state = idle
	}
	l.hold.loggedReason = "" // it does not flow
	k.endHold(l)
	return true
}

// setAside takes out what a topic has, unless a batch of it is under way. The mutex is held.
func (k *Kafka) setAside(t *topic, hold *Hold) {
	for _, l := range t.lanes {
		if l.state == sending {
			return
		}
	}
	h := newHasher()
	for _, l := range t.lanes {
		frozen := l.maybeStored
		k.takeTopic(&l.queue, t, hold, func(r *Record) {
			if frozen > 0 { // the last answer was lost: it may be there
				frozen--
				k.doubted(l, r, h)
			}
		})
	}
	k.takeTopic(&t.waiting, t, hold, func(*Record) {})
	k.quarantine.why[t.name] = hold.Reason
	for _, l := range t.lanes {
		if l.state == ready || l.state == delayed {
			l.state = idle
		}
		if l.maybeStored > 0 {
			k.bumpEpoch(l)
		}
		l.limit, l.attempts, l.headRefused = 0, 0, false
		k.endHold(l)
	}
	if name := k.quarantine.name(t.name, nil, true); !k.quarantine.heldTopic(t.name) || k.quarantine.groups[name] != nil {
		k.groupHeld(name, Topic)
		k.log.Log(k.limitedLevel("aside", zapcore.WarnLevel), "topic set aside: its events wait in quarantine", zap.String("topic", t.name), zap.String("reason", hold.Reason))
	}
}

// takeTopic sets what a queue has aside, because its topic takes nothing. The mutex is held.
func (k *Kafka) takeTopic(q *queue, t *topic, hold *Hold, each func(*Record)) {
	if q.count == 0 {
		return
	}
	k.lanes--
	e, _ := errors.AsType[*DeliveryError](hold.Err)
	k.takeOut(q, t.name, func([]byte) bool { return true }, func(r *Record) {
		set := Quarantined{Record: r, Scope: Topic, Reason: hold.Reason}
		if e != nil {
			set.Detail = explained(e)
		}
		if _, behind := k.quarantine.groups[k.quarantine.name(t.name, r.Key, false)]; behind {
			set.Scope = Behind
		}
		each(r)
		k.keep(set)
	})
}
