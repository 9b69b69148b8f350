package outboxkafka

import (
	"context"
	"errors"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
)

func TestTombstones(t *testing.T) {
	t.Parallel()
	key := []byte("42")
	refuse := func(context.Context, kafka.Message, error) error { return errDown }
	for name, c := range map[string]struct {
		record  kafka.Message
		options Options
		handled int
		want    error
	}{
		"tombstone":             {record: kafka.Message{Key: key}},
		"null id":               {record: kafka.Message{Key: key, Headers: []kafka.Header{{Key: "id"}}}},
		"event without a value": {record: kafka.Message{Key: key, Headers: event(0, "42", 1).Headers}, handled: 1},
		"invalid id":            {record: kafka.Message{Key: key, Headers: []kafka.Header{{Key: "id", Value: key}}}, want: outbox.ErrNotAnEvent},
		"empty value":           {record: kafka.Message{Key: key, Value: []byte{}}, want: outbox.ErrNotAnEvent},
		"no key":                {want: outbox.ErrNotAnEvent},
		"callback":              {record: kafka.Message{Key: key}, options: Options{NotAnEvent: refuse}, want: errDown},
	} {
		a, s, _ := scripted(t, c.options, func(int64) error { return nil })
		finished, err := a.processRecords(t.Context(), []kafka.Message{c.record})
		if !errors.Is(err, c.want) || (finished == 1) != (c.want == nil) || len(s.seen) != c.handled {
			t.Errorf("%s: %d finished, %d handled, %v", name, finished, len(s.seen), err)
		}
	}
}
