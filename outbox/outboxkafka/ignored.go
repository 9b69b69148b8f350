package outboxkafka

import (
	"sync"

	"github.com/walpost/walpost/outbox"
)

const (
	// longestIgnoredRun is how many consecutive records without a handler share a transaction, whatever Batch is.
	longestIgnoredRun = 100
	// maxIgnoredKinds bounds the memory, because a producer may put anything into the headers.
	maxIgnoredKinds = 1000
)

type eventKind struct{ eventType, aggregateType string }

// ignoredKinds are the kinds of events that the consumer has ignored, and for which it therefore has no handler.
type ignoredKinds struct {
	mu    sync.Mutex
	kinds map[eventKind]bool
}

func (k *ignoredKinds) has(m *outbox.Message) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.kinds[eventKind{m.Type, m.AggregateType}]
}

func (k *ignoredKinds) add(results []outbox.Result) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.kinds == nil {
		k.kinds = map[eventKind]bool{}
	}
	for i := range results {
		if m := &results[i].Message; results[i].Outcome == outbox.Ignored && len(k.kinds) < maxIgnoredKinds {
			k.kinds[eventKind{m.Type, m.AggregateType}] = true
		}
	}
}
