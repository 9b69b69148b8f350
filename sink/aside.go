package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/base/retry"
)

// What waits for a topic or a partition that takes nothing would fill the memory that all
// share. So it is set aside after a while, and everything else flows.

// Unavailable is the Reason of records that were set aside because their partition took
// nothing, while others did. Their Detail has Kafka's own.
const Unavailable = "partition_unavailable"

// TopicMissing is the Reason of a hold whose topic Kafka does not know.
const TopicMissing = "UNKNOWN_TOPIC_OR_PARTITION"

// NoLeader is the Reason of a hold whose partition no broker leads, while the cluster answers.
const NoLeader = "LEADER_NOT_AVAILABLE"

// NoEnd is the Reason of a hold whose partition does not tell where it ends, or ends too early.
const NoEnd = "OFFSET_NOT_AVAILABLE"

// CannotBeMade stands before the refusal of Kafka in the detail of a missing topic that the sink has tried to make.
const CannotBeMade = "cannot be made:"

// topicAtFault says whether a reason to hold a partition is one of the whole topic.
func topicAtFault(reason string) bool {
	switch reason {
	case verdictOf(kafka.InvalidTopic).reason, verdictOf(kafka.TopicAuthorizationFailed).reason, verdictOf(kafka.UnsupportedCompressionType).reason:
		return true
	}
	return false
}

// waits says whether there are records for a topic.
func (t *topic) waits() bool {
	return t.waiting.count > 0 || slices.ContainsFunc(t.lanes, func(l *lane) bool { return l.queue.count > 0 })
}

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

// SetAside gives up at once what takes nothing. It is for a stop, which would wait for it. A partition
// whose broker has just come back gets time for an election: all that waited would go else.
// What predecessors have delivered does not count there: an operator who has started us with a
// wrong template stops us soon, and our successor publishes the events where they belong.
func (k *Kafka) SetAside() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.predecessorsWrote = false
	k.quarantine.stopping = true
	k.setTopicsAside()
}

// Blocking says whether everything else waits until what is in flight is settled. Then no
// delivery can show that other topics take theirs, and one that takes nothing is set aside
// by time alone.
func (k *Kafka) Blocking(on bool) {
	k.mu.Lock()
	k.quarantine.blocking = on
	k.mu.Unlock()
	k.askMetadata()
}

// Settling says whether the caller submits nothing else until everything in flight is settled. Then what is said at SettleTopic
// holds for all topics.
func (k *Kafka) Settling(on bool) {
	k.mu.Lock()
	k.quarantine.settling = on
	k.mu.Unlock()
	k.askMetadata()
}

// SettleTopic waits until nothing is on its way to a topic. The caller submits nothing else meanwhile. So no new delivery
// can show that others take theirs. What takes nothing is set aside all the same, if another partition has taken records before.
// Where none has, the configuration or the cluster may be wrong, and it waits.
func (k *Kafka) SettleTopic(ctx context.Context, name string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.quarantine.awaited = name
	defer func() { k.quarantine.awaited = "" }()
	for t := k.topics[name]; t != nil && t.waits(); t = k.topics[name] {
		k.mu.Unlock()
		err := retry.Wait(ctx, 5*time.Millisecond)
		k.mu.Lock()
		if err != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// flush makes sure that no older record of the same key waits for its partition to be known: it would
// look as if it came after this one. It does not wait until partitions are added: while one of the old ones
// takes nothing, that lasts, and nothing else would be delivered. While the topic's name may be wrong, it waits.
func (k *Kafka) flush(ctx context.Context, r *Record) error {
	defer func() { k.quarantine.awaited = "" }()
	for k.topics[r.Topic] != nil { // else nothing waits for it
		switch t := k.topics[r.Topic]; {
		case t.hold != nil && !t.waits():
			return nil
		case k.goesAside(t):
			k.setAside(t, t.hold)
			return nil
		case t.hold != nil:
			k.quarantine.awaited = t.name
		case len(t.lanes) > 0:
			k.placeWaiting(t, r.Key)
			return nil
		}
		k.mu.Unlock()
		err := retry.Wait(ctx, 5*time.Millisecond)
		k.mu.Lock()
		if err != nil {
			return context.Cause(ctx)
		}
	}
	return nil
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

// shortly is how long a topic may be unknown that was made a moment ago.
const shortly = time.Second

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

// leaderless says what to do about a partition that has no leader.
func (l *lane) leaderless() verdict {
	v := noLeader
	v.hint = cmp.Or(l.toLeader, v.hint)
	return v
}

// refusal says why records for a topic cannot be sent now. The mutex is held.
func (k *Kafka) refusal(t *topic, list []*Record) error {
	switch {
	case k.outage != nil:
		return k.outage.Err
	case t.hold != nil:
		return t.hold.Err
	case len(t.lanes) == 0 || t.repartitioning:
		return failure(t.name, -1, verdictOf(kafka.LeaderNotAvailable), "its partitions are not known yet")
	}
	for _, r := range list {
		l := t.lane(r.Partition, r.Key)
		if l.noPartition && l.hold == nil {
			continue // Release refuses this record alone: the older ones of its key must not wait for it
		}
		if err := l.refusal(); err != nil {
			return err
		}
	}
	return nil
}

func (l *lane) refusal() error {
	switch {
	case l.noPartition:
		return failure(l.topic.name, l.partition, noSuchPartition, fmt.Sprintf("the topic has %d partitions", len(l.topic.lanes)))
	case l.hold != nil:
		return l.hold.Err
	case l.leader < 0:
		return failure(l.topic.name, l.partition, l.leaderless(), leaderMissing.String())
	}
	return nil
}

// PartitionsBack says, once each time, that partitions of a topic have come back since they took
// nothing; or that they are there, for one that is new here.
func (k *Kafka) PartitionsBack(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.topics[name]
	if t == nil {
		k.topics[name] = &topic{name: name}
		k.askMetadata()
		return false
	}
	back := t.partitionsBack && t.hold == nil && len(t.lanes) > 0 && !t.repartitioning
	t.partitionsBack = t.partitionsBack && !back
	return back
}

// doubtful are records that were set aside before their partition had answered for them:
// it may have them.
type doubtful struct {
	from   int64              // the offset after which they are
	open   map[content]uint64 // records that did not come back yet, with the groups of their keys
	early  bool               // another partition of the topic has lost records, beyond doubt
	read   bool
	stored tally // what is there
}

// doubted notes what is set aside of a batch that may have been stored. The mutex is held.
func (k *Kafka) doubted(l *lane, r *Record, h *hasher) {
	if l.doubt == nil || l.doubt.read {
		before := l.doubt
		l.doubt = &doubtful{from: k.registered[Partition{l.topic.name, l.partition}], open: make(map[content]uint64)}
		if before != nil {
			l.doubt.from, l.doubt.open = before.from, before.open
		}
	}
	if hasID(r) {
		l.doubt.open[h.submitted(r)] = k.quarantine.name(r.Topic, r.Key, false)
	}
}

// undoubted ends the doubt about records that are not in quarantine any more, as when an operator has
// discarded them. The mutex is held.
func (k *Kafka) undoubted(t *topic) {
	if t == nil || k.quarantine.heldTopic(t.name) {
		return
	}
	for _, l := range t.lanes {
		if l.doubt == nil {
			continue
		}
		maps.DeleteFunc(l.doubt.open, func(_ content, key uint64) bool {
			_, held := k.quarantine.groups[key]
			return !held
		})
		if len(l.doubt.open) == 0 {
			l.doubt = nil
		}
	}
	maps.DeleteFunc(t.overtaken, func(_ content, key uint64) bool {
		_, held := k.quarantine.groups[key]
		return !held
	})
}

// doubtOf finds the partition that may have a record. It is not that of its key where partitions were
// added since.
func (t *topic) doubtOf(c content) *lane {
	for _, l := range t.lanes {
		if l.doubt != nil {
			if _, open := l.doubt.open[c]; open {
				return l
			}
		}
	}
	return nil
}

// Stored says which records that come out of quarantine are in Kafka already. It says so again until Resolved is
// called: before it is durable, a successor has to find them there. After one of a key that is not there, the later ones
// count as missing, too: compaction may have removed the older one alone, and the newest must come last.
func (k *Kafka) Stored(ctx context.Context, list []*Record) ([]bool, error) {
	there := make([]bool, len(list))
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.topics[list[0].Topic]
	if t == nil || !slices.ContainsFunc(t.lanes, func(l *lane) bool { return l.doubt != nil }) {
		return there, nil
	}
	h, found, missing := newHasher(), make(map[content]bool), make(map[uint64]bool)
	for i, r := range list {
		c, key := h.submitted(r), k.quarantine.name(r.Topic, r.Key, false)
		l := t.doubtOf(c)
		if l != nil && !l.doubt.read {
			if err := cmp.Or(k.refusal(t, nil), l.refusal()); err != nil {
				return nil, err // a partition that takes nothing cannot be read, either
			}
			if err := k.readDoubtful(ctx, l); err != nil {
				return nil, err
			}
		}
		_, overtaken := t.overtaken[c]
		if l == nil || overtaken || missing[key] || !l.doubt.stored.has(c) {
			missing[key] = true
			continue
		}
		there[i], found[c] = true, true
	}
	t.overtake(missing, found)
	return there, nil
}

// overtake ends the doubt about the records of some keys, but for those that were found: the older ones are sent now.
// What Kafka has of the others is before these, and does not count when they are in doubt once more.
func (t *topic) overtake(keys map[uint64]bool, found map[content]bool) {
	for _, l := range t.lanes {
		d := l.doubt
		if d == nil {
			continue
		}
		maps.DeleteFunc(d.open, func(c content, key uint64) bool {
			if !keys[key] || found[c] {
				return false
			}
			if !d.read || d.stored.has(c) {
				if t.overtaken == nil {
					t.overtaken = make(map[content]uint64)
				}
				t.overtaken[c] = key
			}
			return true
		})
		if len(d.open) == 0 {
			l.doubt = nil
		}
	}
}

// Resolved ends the doubt about records that Stored has found: it is durable that they are published.
func (k *Kafka) Resolved(list []*Record) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h := newHasher()
	for _, r := range list {
		if t := k.topics[r.Topic]; t != nil {
			c := h.submitted(r)
			if l := t.doubtOf(c); l != nil {
				l.resolve(c)
			}
		}
	}
}

func (l *lane) resolve(c content) {
	if delete(l.doubt.open, c); len(l.doubt.open) == 0 {
		l.doubt = nil
	}
}

// readDoubtful gives the mutex back while it asks. While a partition lacks replicas, Kafka does not show what it
// has stored: then nothing is known.
func (k *Kafka) readDoubtful(ctx context.Context, l *lane) error {
	p, d := Partition{l.topic.name, l.partition}, l.doubt
	from, early := d.from, d.early
	k.mu.Unlock()
	tail := newTail(k, &Recovery{MaxIDs: maxIDs})
	tail.unawaited = true
	var all map[Partition]offset
	err := tail.again(ctx, func(call context.Context) (err error) {
		all, err = k.listOffsets(call, []Partition{p}, stored)
		return err
	})
	if end := all[p]; early && end.err == nil && end.at < from {
		from = 0 // else each partition of a topic that was made anew is doubted for some seconds, one after the other
	}
	if err == nil {
		err = tail.read(ctx, map[Partition]int64{p: from})
	}
	k.mu.Lock()
	if err != nil {
		return err
	}
	if _, lost := tail.lost[p]; lost {
		for _, other := range l.topic.lanes {
			if other.doubt != nil {
				other.doubt.early = true
			}
		}
	}
	why := cmp.Or(tail.broken[p], all[p].err)
	if why != nil && !errors.Is(why, errRemoved) && classify(why).class == Passing {
		return why
	}
	if end, known := tail.ends[p]; known && end < all[p].at {
		v := verdictOf(kafka.NotEnoughReplicas)
		v.hint = l.replicas.named(toHidden)
		return failure(p.Topic, p.Number, v, "Kafka has stored events that it does not show yet")
	}
	d.read, d.stored = true, tail.there
	l.topic.partitionsBack = l.topic.partitionsBack || tail.there.total > 0
	return nil
}
