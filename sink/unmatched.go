package sink

import (
	"context"
	"time"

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
	// Stable is Digest without the schema ids that Recovery names.
	Stable [16]byte
}

// Unmatched gives the events that were found in the tails and are not matched by what was
// submitted since, in the order of each partition. It is for when Recovery.Compare has
// asked for it, and ready is false until ReplayOver was called and nothing can come any
// more. Until Compared is called, Progress keeps them within a successor's reach.
//
// It leaves out the records of other producers, and may leave out what an older release or a relay
// without a transactional id has written.
func (k *Kafka) Unmatched(ctx context.Context, each func([]Unmatched) error) (ready bool, err error) {
	k.mu.Lock()
	tail := k.replay.comparison
	ready = tail != nil && k.replay.end > 0 && k.replay.matcher == nil
	k.mu.Unlock()
	if !ready {
		return false, nil
	}
	defer k.disconnect()
	return true, k.dedup.Unmatched(ctx, tail, func(events []dedup.OwnEvent) error {
		list := make([]Unmatched, len(events))
		for i := range events {
			list[i] = exportOwnEvent(&events[i])
		}
		return each(list)
	})
}

// EachInTail gives all events that our producers have written in the tails of some topics, whether they come again or not. It gives
// none unless Recovery.Compare has asked for a comparison. Delivery waits for it, so it leaves out what cannot be read in time.
func (k *Kafka) EachInTail(ctx context.Context, wanted func(topic string) bool, each func(Unmatched)) error {
	k.mu.Lock()
	tail := k.replay.comparison
	k.mu.Unlock()
	if tail == nil {
		return nil
	}
	defer k.disconnect()
	return k.dedup.OwnEvents(ctx, tail, wanted, func(events []dedup.OwnEvent) error {
		for i := range events {
			each(exportOwnEvent(&events[i]))
		}
		return nil
	})
}

func exportOwnEvent(e *dedup.OwnEvent) Unmatched {
	return Unmatched{Partition: e.At, Offset: e.Offset, Time: e.Time, Key: e.Key, Headers: codec.CastHeaders[Header](e.Headers), Digest: e.Digest, Stable: e.Stable}
}

// Compared ends the comparison: Unmatched will not be called again.
func (k *Kafka) Compared() {
	k.mu.Lock()
	k.replay.comparison = nil
	k.mu.Unlock()
}
