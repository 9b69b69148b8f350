package sink

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Quarantined is a record that Kafka does not get for now. It is in quarantine because
// it is refused itself, or because it comes after one that is.
type Quarantined struct {
	*Record
	Scope   Scope
	Reason  string          // short and stable, of the one that was refused
	Refusal *stored.Failure // may be nil
	// Row says that the row could not be made into a record: Value has it as JSON.
	Row bool
}

// Scope says what a refusal holds back.
type Scope string

// The scopes.
const (
	Refused Scope = "refused" // the record itself
	Behind  Scope = "behind"  // it has the key of one that was refused before it
	Topic   Scope = "topic"   // its topic takes nothing
)

// Group is what has to keep its order: the records of a key, or all of a topic.
type Group struct {
	Topic string // or its SHA-256 in a Quarantine, where it has more than 64 bytes
	Key   []byte // the same
	All   bool
}

// Quarantine is what the sink needs to set records aside instead of holding the
// partition. The zero value holds it.
type Quarantine struct {
	// InReplay says that some events which come again are in quarantine. They are not submitted, but Kafka may have them.
	InReplay bool
	// Keep makes records durable, in their order. They are acked then. A released record
	// that is refused again is stored again.
	Keep func(context.Context, []Quarantined) error
	// Groups have records there.
	Groups []Group
	// Reasons are those of the topics among them. A record gets that of its topic until Kafka has told a newer one.
	Reasons map[string]string
	// TopicAfter is how long a topic may take nothing before it is set aside. Zero: for ever.
	TopicAfter time.Duration
	// InARow is how many refusals for one reason, of as many keys and transactions, and without a delivery
	// in between, say that the configuration is at fault. Zero: none.
	InARow int
	// Gather is the time between two calls of Keep while few records come, and nothing waits for them. Zero: none.
	Gather time.Duration
	// WaitOnLoss holds a topic that has lost records, and sets its newer records aside. See Kafka.Wait.
	WaitOnLoss bool
}

// quarantine tracks which keys and topics have quarantined records, so that their later records
// follow them (I2). The sink's mutex guards it.
type quarantine struct {
	Quarantine
	buffer *buffer
	topics topicMap
	writer quarantineWriter

	seed      maphash.Seed
	groups    map[uint64]*release // groups with records in quarantine
	why       map[string]string   // the reason of each blocked topic
	releasing string              // the topic to which records are being released

	reserved bool // see Reserve
	inVain   bool // Reserve has waited in vain, and no huge record has come since

	deliveredUpTo uint64 // see isolation.Sink.PredecessorCommit

	reason     string              // of the last refusals
	inARow     map[uint64]struct{} // keys of the records that were refused in a row
	inARowFrom map[uint64]struct{} // transactions of the records that were refused in a row
	made       bool                // the caller of Refuse has refused the last ones
}

// release is a group whose last records are being published: what comes now waits for
// that here. A group that is only held has none.
type release struct{ waiting []*Record }

func newQuarantine(b *buffer, topics topicMap, writer quarantineWriter) quarantine {
	return quarantine{
		buffer: b, topics: topics, writer: writer,
		seed: maphash.MakeSeed(), groups: make(map[uint64]*release), why: make(map[string]string),
	}
}

func (q *quarantine) begin(with Quarantine) {
	q.Quarantine, q.groups, q.inARow, q.why = with, make(map[uint64]*release, len(with.Groups)), nil, make(map[string]string)
	for _, g := range with.Groups {
		q.groups[q.name(g.Topic, g.Key, g.All)] = nil
	}
	maps.Copy(q.why, with.Reasons)
	q.deliveredUpTo, q.releasing = 0, ""
	q.writer.store, q.writer.interval = with.Keep, with.Gather
	q.Groups = nil // the list may be long, and is not needed any more
}

// storeWaiting quarantines the records of a key that wait for the release of their whole topic. The key
// is about to get a group of its own, whose records are stored at once and must not overtake these.
func (q *quarantine) storeWaiting(topic string, key []byte, scope Scope) {
	rel := q.groups[q.name(topic, nil, true)]
	if rel == nil {
		return
	}
	rel.waiting = slices.DeleteFunc(rel.waiting, func(r *Record) bool {
		same := string(r.Key) == string(key)
		if same {
			q.writer.add(Quarantined{Record: r, Scope: scope, Reason: q.why[topic], Refusal: q.topics.creationFailure(topic)})
		}
		return same
	})
}

// name is a group's place in the map. Two that fall together are as likely as two equal
// random numbers of 64 bits. Of a long topic or key it needs no more than the SHA-256, by which a Group may name it.
func (q *quarantine) name(topic string, key []byte, all bool) uint64 {
	var h maphash.Hash
	h.SetSeed(q.seed)
	if len(topic) > longKey {
		sum := sha256.Sum256([]byte(topic))
		_, _ = h.Write(sum[:]) // no hash fails
	} else {
		_, _ = h.WriteString(topic)
	}
	if !all {
		_ = h.WriteByte(0)
		if len(key) > longKey {
			sum := sha256.Sum256(key)
			key = sum[:]
		}
		_, _ = h.Write(key)
	}
	return h.Sum64()
}

const longKey = 64

// find says whether a record belongs to a group that is in quarantine, and to which.
func (q *quarantine) find(rec *Record) (scope Scope, r *release, held bool) {
	if len(q.groups) == 0 {
		return "", nil, false
	}
	if r, held = q.groups[q.name(rec.Topic, rec.Key, false)]; held && !isSpread(rec.Partition) {
		return Behind, r, true
	}
	r, held = q.groups[q.name(rec.Topic, nil, true)]
	return Topic, r, held
}

func (q *quarantine) holds(r *Record) bool {
	_, _, held := q.find(r)
	return held
}

// divert takes a record whose group is quarantined, and charges its memory. It returns false for any
// other record.
func (q *quarantine) divert(r *Record) bool {
	scope, rel, held := q.find(r)
	if !held {
		return false
	}
	q.buffer.pool.used += r.Cost()
	if rel != nil {
		rel.waiting = append(rel.waiting, r)
		return true
	}
	q.storeFollower(r, scope)
	return true
}

// storeFollower quarantines a record that was not refused itself. If it follows its topic, it gets the
// topic's reason.
func (q *quarantine) storeFollower(r *Record, scope Scope) {
	set := Quarantined{Record: r, Scope: scope}
	if scope == Topic {
		set.Reason, set.Refusal = q.why[r.Topic], q.topics.creationFailure(r.Topic)
		if set.Reason == RecordsLost {
			set.Refusal = RecordsLostRefusal
		}
	}
	q.writer.add(set)
}

// holdGroup marks a group as quarantined. Records that waited for its release are quarantined too.
func (q *quarantine) holdGroup(name uint64, scope Scope) {
	rel := q.groups[name]
	q.groups[name] = nil
	if rel == nil {
		return
	}
	for _, r := range rel.waiting {
		own := scope
		if _, behind := q.groups[q.name(r.Topic, r.Key, false)]; behind {
			own = Behind
		}
		q.storeFollower(r, own)
	}
}

// refuse sets the record at the head of a lane aside, and those of its key after it. It
// is false where the partition has to wait instead. The mutex is held.
func (k *Kafka) refuse(l *lane, v client.Verdict, detail string) bool {
	q := &k.quarantine
	if q.Keep == nil {
		return false
	}
	c := l.queue.first()
	m, body := c.next()
	key := slices.Clone(bodyKey(body))
	name := q.name(l.topic.name, key, false)
	unasked, counted := m.tag.Source == Unasked, name
	if isSpread(m.partition) { // each counts as an aggregate of its own
		counted += uint64(-m.partition)
	}
	alone := unasked || isSpread(m.partition)
	if !unasked && !q.writer.isReleased(m.tag) && !q.countRefusal(counted, m.tag.Commit, v.Reason) {
		return false
	}
	if l.maybeStored > 0 {
		k.bumpEpoch(l) // its sequence must not be used for other bytes
	}
	first := true
	k.buffer.takeOut(&l.queue, l.topic.name, func(body []byte) bool {
		return first || !alone && string(bodyKey(body)) == string(key)
	}, func(r *Record) {
		set := Quarantined{Record: r, Scope: Behind}
		if first {
			set.Scope, set.Reason, set.Refusal = Refused, v.Reason, FailureOf(failure(l.topic.name, l.partition, v, detail))
			first = false
		}
		k.quarantine.writer.add(set)
	})
	if !alone {
		k.quarantine.storeWaiting(l.topic.name, key, Behind)
		k.quarantine.holdGroup(name, Behind)
	}
	if l.queue.count == 0 {
		k.buffer.queues--
	}
	l.limit = l.refusals.onRefused()
	l.attempts, l.headRefused = 0, false
	k.holds.endLane(l)
	k.limiter.log("quarantine", zapcore.WarnLevel, "event refused and quarantined", zap.String("topic", l.topic.name),
		zap.Int32("partition", l.partition), zap.String("reason", v.Reason), zap.Stringer("hint", problem.Do("%q shows it", walpost.QuarantineList)))
	return true
}

// RowTooLarge is the reason of a row that was not read for its size.
const RowTooLarge = "row_too_large"

// Refuse sets a record aside that the caller cannot make, with those of its key that
// come later. Without a topic there are none. The refusal's code is the reason. It waits for room like Submit. After an
// InARowError it has not set the record aside.
func (k *Kafka) Refuse(ctx context.Context, r *Record, refusal *stored.Failure) error {
	reason := refusal.Code
	set := Quarantined{Record: r.clone(), Scope: Refused, Reason: reason, Refusal: refusal, Row: true}
	cost := set.Cost()
	k.mu.Lock()
	defer k.mu.Unlock()
	name := k.quarantine.name(r.Topic, r.Key, false)
	one := name
	if r.Topic == "" { // its aggregate is not known
		one = k.quarantine.name(reason, binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, r.Tag.Commit), r.Tag.Ordinal), false)
	}
	if reason != RowTooLarge && reason != stored.TableUnfit { // neither suggests a wrong configuration
		k.quarantine.made = true
		if !k.quarantine.countRefusal(one, r.Tag.Commit, reason) {
			return &InARowError{k.quarantine.InARow, reason}
		}
	}
	for !k.buffer.admits(cost) {
		if err := k.buffer.awaitRoom(ctx, &k.mu, cost); err != nil {
			return err
		}
	}
	k.buffer.roomNeeded = 0
	if err := k.placeOlderRecords(ctx, r); err != nil {
		return err
	}
	k.quarantine.storeWaiting(r.Topic, r.Key, Topic)
	if r.Topic != "" {
		k.quarantine.holdGroup(name, Behind) // what waits for a release of its key is older
	}
	k.buffer.records++
	k.buffer.pool.used += cost
	k.quarantine.writer.add(set)
	return nil
}

func (q *quarantine) heldTopic(topic string) bool {
	_, held := q.groups[q.name(topic, nil, true)]
	return held
}

// storeQueue quarantines all records in a queue of a blocked topic, and shows each one to each.
func (q *quarantine) storeQueue(records *queue, topic string, hold *Hold, each func(*Record)) {
	if records.count == 0 {
		return
	}
	q.buffer.queues--
	e, _ := errors.AsType[*client.Error](hold.Err)
	q.buffer.takeOut(records, topic, func([]byte) bool { return true }, func(r *Record) {
		set := Quarantined{Record: r, Scope: Topic, Reason: hold.Reason}
		if e != nil {
			set.Refusal = FailureOf(e)
		}
		if _, behind := q.groups[q.name(topic, r.Key, false)]; behind {
			set.Scope = Behind
		}
		each(r)
		q.writer.add(set)
	})
}
