package sink

import (
	"context"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Unmatched gives the events that were found in the tails and are not matched by what was
// submitted since, in the order of each partition. It is for when Recovery.Compare has
// asked for it, and ready is false until ReplayOver was called and nothing can come any
// more. Until Compared is called, Progress keeps them within a successor's reach.
//
// It leaves out the records of other producers, and may leave out those whose producer the checkpoint
// does not list, such as a relay without a transactional id.
func (k *Kafka) Unmatched(ctx context.Context, each func([]dedup.OwnEvent) error) (ready bool, err error) {
	k.mu.Lock()
	tail := k.replay.comparison
	ready = tail != nil && k.replay.end > 0 && k.replay.matcher == nil
	k.mu.Unlock()
	if !ready {
		return false, nil
	}
	defer k.disconnect()
	return true, k.dedup.Unmatched(ctx, tail, each)
}

// EachInTail gives all events that our producers have written in the tails of some topics, whether they come again or not. It gives
// none unless Recovery.Compare has asked for a comparison. Delivery waits for it, so it leaves out what cannot be read in time.
func (k *Kafka) EachInTail(ctx context.Context, wanted func(topic string) bool, each func(dedup.OwnEvent)) error {
	k.mu.Lock()
	tail := k.replay.comparison
	k.mu.Unlock()
	if tail == nil {
		return nil
	}
	defer k.disconnect()
	return k.dedup.OwnEvents(ctx, tail, wanted, func(events []dedup.OwnEvent) error {
		for i := range events {
			each(events[i])
		}
		return nil
	})
}

// Compared ends the comparison: Unmatched will not be called again.
func (k *Kafka) Compared() {
	k.mu.Lock()
	k.replay.comparison = nil
	k.mu.Unlock()
}
