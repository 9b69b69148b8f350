package sink

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Unmatched is an event that this relay or a predecessor has delivered, and that did not
// come again: the database may not have it.
type Unmatched struct {
	Partition
	Offset  int64
	Time    time.Time // of the record
	Key     []byte
	Headers []Header
	Digest  [16]byte // what Digest gives for such a record
}

// unmatched is what is remembered for Unmatched.
type unmatched struct {
	own   map[int64]bool     // ids of the producers that are ours
	spans map[Partition]span // the parts of the partitions that were read
	index *dedup.Index       // what has not come again is left there
	full  bool               // not everything was remembered
}

func ownProducers(lists ...[]Producer) map[int64]bool {
	own := make(map[int64]bool)
	for _, list := range lists {
		for _, p := range list {
			own[p.ID] = true
		}
	}
	return own
}

// unmatchedAtOnce bounds what each is given in one call.
const unmatchedAtOnce = 1000

// Unmatched gives the events that were found in the tails and are not matched by what was
// submitted since, in the order of each partition. It is for when Recovery.Compare has
// asked for it, and ready is false until ReplayOver was called and nothing can come any
// more. Until Compared is called, Progress keeps them within a successor's reach.
//
// It leaves out the records of other producers, and may leave out what an older release or a relay
// without a transactional id has written.
func (k *Kafka) Unmatched(ctx context.Context, each func([]Unmatched) error) (ready bool, err error) {
	k.mu.Lock()
	u := k.replay.comparison
	ready = u != nil && k.replay.end > 0 && k.replay.matcher == nil
	k.mu.Unlock()
	if !ready {
		return false, nil
	}
	if u.index.Len() == 0 && !u.full {
		return true, nil
	}
	return true, k.readAgain(ctx, u, u.spans, u.full, nil, each)
}

// EachInTail gives all events that our producers have written in the tails of some topics, whether they come again or not. It gives
// none unless Recovery.Compare has asked for a comparison. Delivery waits for it, so it leaves out what cannot be read in time.
func (k *Kafka) EachInTail(ctx context.Context, wanted func(topic string) bool, each func(Unmatched)) error {
	k.mu.Lock()
	u := k.replay.comparison
	k.mu.Unlock()
	if u == nil {
		return nil
	}
	spans := maps.Clone(u.spans)
	maps.DeleteFunc(spans, func(p Partition, _ span) bool { return !wanted(p.Topic) })
	return k.readAgain(ctx, u, spans, true, k.patience(), func(list []Unmatched) error {
		for i := range list {
			each(list[i])
		}
		return nil
	})
}

// readAgain reads tails once more. It gives all of our events, or those that have not come again. See tail for patience.
func (k *Kafka) readAgain(ctx context.Context, u *unmatched, spans map[Partition]span, all bool, patience *patience, each func([]Unmatched) error) error {
	defer k.disconnect()
	t := &tail{k: k, broken: make(map[Partition]error), patience: patience, unawaited: true} // nothing would end a hold that it shows
	for p, s := range spans {
		r := &finder{unmatched: u, Cursor: client.Cursor{Partition: p, Leader: s.leader}, kafka: k, to: s.to, all: all, hasher: dedup.NewHasher()}
		if err := t.scan(ctx, p, s, r.fetch, func() error { return r.give(each) }); err != nil {
			return err
		}
	}
	return nil
}

// finder reads the tail of one partition once more.
type finder struct {
	*unmatched
	client.Cursor
	kafka  *Kafka
	to     int64
	all    bool // also what has come again
	hasher *dedup.Hasher
	found  []Unmatched
}

func (f *finder) fetch(ctx context.Context, from int64) (next int64, err error) {
	f.found = nil
	return f.kafka.client.Fetch(ctx, &f.Cursor, from, func(r *codec.Record) error {
		rec := scanned(f.Partition, r)
		if r.Transactional || !f.own[r.Producer.ID] || rec.Offset >= f.to || !isFirst(rec) {
			return nil
		}
		c := f.hasher.Sum(rec.content())
		if !f.all && !f.index.Unmatched(c) {
			return nil
		}
		rec = rec.clone()
		f.found = append(f.found, Unmatched{Partition: f.Partition, Offset: rec.Offset, Time: rec.Time, Key: rec.Key, Headers: rec.Headers, Digest: c})
		return nil
	})
}

func (f *finder) give(each func([]Unmatched) error) error {
	for piece := range slices.Chunk(f.found, unmatchedAtOnce) {
		if err := each(piece); err != nil {
			return err
		}
	}
	return nil
}

// Compared ends the comparison: Unmatched will not be called again.
func (k *Kafka) Compared() {
	k.mu.Lock()
	k.replay.comparison = nil
	k.mu.Unlock()
}
