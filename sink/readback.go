package sink

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// A broker can refuse the retry of a batch that it has stored: after a restart it remembers only a producer's last
// batch, and it checks a batch's size before it looks for a repeat. Under a new epoch the records would be stored
// twice. So the sink first reads the partition back, while the lane keeps retrying under the old epoch.
//
// A batch that was found is acknowledged by the refusal of a retry that was sent after the read. The high watermark
// shows that all in-sync replicas have the batch, and the refusal that there are enough of them: a broker checks
// min.insync.replicas first. A batch that was not found gets the new epoch.

// readBack is the search for a lane's unsettled batches. The sink's mutex guards it.
type readBack struct {
	producer producer
	seq      int32 // of the lane's first batch when the search began

	search      dedup.BatchSearch // emptied when it has ended
	budget      *dedup.Budget     // how long the search may fail (I10)
	lastFailure time.Time

	done    time.Time       // zero while the search runs
	offsets map[int32]int64 // see dedup.BatchResult
}

const readBackHint = "no action is needed: walpost is reading the partition to check whether an earlier attempt has stored the batch"

// endsEpoch reports whether a batch with this refusal cannot be sent again as it is, but only under a new epoch.
func endsEpoch(v client.Verdict) bool {
	return v.SequenceLost || v.Class == client.Poison || v == renewedEpoch || v == disputed
}

// isFor reports whether the search began at the lane's present first batch. r may be nil.
func (r *readBack) isFor(l *lane) bool {
	return r != nil && l.maybeStored > 0 && r.producer == l.producer && r.seq == l.seq
}

// checkStored handles the refusal v of a retry that was sent at that time. It returns the batch's offset if the
// partition has it. Otherwise it returns unknownOffset and the verdict to act on: v once the search has
// ended, and a plain retry until then. The mutex is held.
func (k *Kafka) checkStored(l *lane, v client.Verdict, sent time.Time) (int64, client.Verdict) {
	if r := l.readBack; r != nil && r.producer == l.producer && !r.done.IsZero() {
		offset, found := r.offsets[l.seq]
		switch {
		case found && !sent.Before(r.done):
			return offset, v
		case found:
			return unknownOffset, whileReadingBack(v)
		case r.isFor(l):
			return unknownOffset, v
		}
	}
	if !l.readBack.isFor(l) {
		l.readBack = &readBack{producer: l.producer, seq: l.seq, search: k.batchSearch(l), budget: k.dedup.NewBudget(k.timing.protect.Total), lastFailure: time.Now()}
		k.prechecker.require(l.topic) // a recreated topic can cause the same refusal
		signal(k.readBacks)
	}
	return unknownOffset, whileReadingBack(v)
}

// whileReadingBack turns a refusal into a reason to send the same batch again.
func whileReadingBack(v client.Verdict) client.Verdict {
	return client.Verdict{Class: client.Passing, Reason: v.Reason, MaybeStored: true, ReadingBack: true, Hint: problem.Plain(readBackHint)}
}

// expireReadBack drops the search when the lane fails for another reason, because the partition may
// change before the next refusal. The mutex is held.
func (l *lane) expireReadBack(v client.Verdict) {
	if sameRefusal := l.maybeStored > 0 && (v.ReadingBack || v.Class == client.Poison); !sameRefusal {
		l.readBack = nil
	}
}

// attemptReadBacks reads the partitions of all running searches once, and reports whether another attempt is needed.
func (k *Kafka) attemptReadBacks(ctx context.Context) (again bool) {
	var lanes []*lane
	var running []*readBack
	var searches []dedup.BatchSearch
	k.mu.Lock()
	for _, t := range k.topics {
		for _, l := range t.lanes {
			switch r := l.readBack; {
			case r == nil || !r.done.IsZero():
			case r.isFor(l):
				lanes, running, searches = append(lanes, l), append(running, r), append(searches, r.search)
			default: // the batch was settled meanwhile
				l.readBack = nil
			}
		}
	}
	k.mu.Unlock()
	if len(searches) == 0 {
		return false
	}
	attempt, cancel := context.WithTimeout(ctx, k.timing.protect.Total) // others may have written gigabytes
	defer cancel()
	for i, result := range k.dedup.FindBatches(attempt, searches) {
		if r := running[i]; ctx.Err() != nil || result.IsTransient() && !r.budget.Charge(&r.lastFailure) {
			again = true
		} else {
			k.finishReadBack(lanes[i], r, result)
		}
	}
	return again
}

// batchSearch describes a lane's unsettled batches. The lane's sender calls it with the mutex held.
func (k *Kafka) batchSearch(l *lane) dedup.BatchSearch {
	p := Partition{Topic: l.topic.name, Number: l.partition}
	s := dedup.BatchSearch{
		Partition: p, Producer: codec.Producer{ID: l.producer.id, Epoch: l.producer.epoch}, Sequence: l.seq,
		From: k.progress.registered[p], Sizes: slices.Concat([]int{l.maybeStored}, l.laterBatches),
	}
	hasher, c := dedup.NewHasher(), l.queue.first()
	for range l.recordsInDoubt() {
		_, body := c.next()
		r := Record{Topic: p.Topic}
		r.setBody(body)
		s.Digests = append(s.Digests, hasher.Sum(r.content()))
	}
	return s
}

// finishReadBack stores the result of a search, and makes its lane retry at once.
func (k *Kafka) finishReadBack(l *lane, r *readBack, result dedup.BatchResult) {
	k.mu.Lock()
	defer k.mu.Unlock()
	r.done, r.offsets, r.search = time.Now(), result.Offsets, dedup.BatchSearch{}
	if l.readBack != r || !r.isFor(l) {
		return
	}
	if result.Err != nil {
		k.limiter.log("read back", zapcore.WarnLevel, "cannot check whether the partition has stored a refused batch; events may repeat",
			zap.String("topic", l.topic.name), zap.Int32("partition", l.partition), zap.Int("events", l.recordsInDoubt()), zap.Error(result.Err),
			zap.String("hint", "if access is denied, grant READ on the topic to walpost's principal, or set kafka.max_in_flight to 1"))
	}
	if l.hold != nil {
		k.retries.expedite(l.topic, l.hold.Reason)
	}
}
