package outboxkafka

import (
	"context"
	"slices"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
)

// ignoring stands in for a consumer without a handler for the type Viewed, and notes the size of each transaction.
type ignoring struct {
	processor
	sizes []int
}

func (p *ignoring) process(_ context.Context, ms []outbox.Message) (results []outbox.Result, _ error) {
	p.sizes = append(p.sizes, len(ms))
	for _, m := range ms {
		outcome := outbox.Applied
		if m.Type == "Viewed" {
			outcome = outbox.Ignored
		}
		results = append(results, outbox.Result{Message: m, Outcome: outcome})
	}
	return results, nil
}

func TestIgnoredRecordsShareATransaction(t *testing.T) {
	t.Parallel()
	a, _, _ := scripted(t, Options{}, nil)
	p := &ignoring{}
	a.runner.processor = p
	b := queue(150)
	for i := range b.records {
		if record := &b.records[i]; i != 5 && i != 6 {
			record.Headers = slices.Insert(record.Headers, 0, kafka.Header{Key: "event_type", Value: []byte("Viewed")})
		}
	}
	a.process(t.Context(), t.Context(), b)
	if want := []int{1, 4, 1, 1, 100, 43}; !slices.Equal(p.sizes, want) {
		t.Errorf("the transactions had %v records, want %v", p.sizes, want)
	}
}
