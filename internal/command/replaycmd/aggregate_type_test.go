package replaycmd

import (
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/sink"
)

func TestKeepAggregateType(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ topic, headers, want string }{
		{"outbox.event.order", "id=42", "id=42 aggregate_type=order"},
		{"eu.outbox.event.order", "", "aggregate_type=order"},
		{"orders", "id=42", "id=42 aggregate_type=orders"},
		{"orders", "aggregate_type=order", "aggregate_type=order"},
		{"orders", `aggregateType="order"`, `aggregateType="order"`},
		{"orders", "id=42 aggregate_type=", "id=42 aggregate_type=orders aggregate_type="},
	} {
		rec := &sink.Record{Topic: c.topic}
		for header := range strings.FieldsSeq(c.headers) {
			name, value, _ := strings.Cut(header, "=")
			rec.Headers = append(rec.Headers, sink.Header{Name: name, Value: []byte(value)})
		}
		keepAggregateType(rec)
		var got []string
		for _, h := range rec.Headers {
			got = append(got, h.Name+"="+string(h.Value))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s with %q: got %q, want %q", c.topic, c.headers, got, c.want)
		}
	}
}

func TestKeepAggregateTypeNeedsToTopic(t *testing.T) {
	t.Parallel()
	_, err := (&Options{Topics: []string{"orders"}, KeepAggregateType: true}).selection(time.Now())
	if coded := command.Coded(err); coded == nil || coded.Code != cli.Usage {
		t.Errorf("got %v, want a usage error", err)
	}
}
