package relay

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// summing is a store whose summary a test decides.
type summing struct {
	keeping
	summary func() *checkpoint.QuarantineSummary
}

func (s *summing) Quarantine(context.Context) (*checkpoint.QuarantineSummary, error) {
	return s.summary(), nil
}

func (*summing) Orphans(context.Context) error { return nil }

// forgetful is a sink that notes which topics it may forget.
type forgetful struct {
	quarantiningSink
	topics []string
}

func (f *forgetful) ForgetMissing(topics []string) { f.topics = append(f.topics, topics...) }

// TestI7TopicsInQuarantine: the quarantine takes events of so many topics, also of those that an earlier relay has left.
// An operator makes room by discarding events, or with a higher limit.
func TestI7TopicsInQuarantine(t *testing.T) {
	t.Parallel()
	names := make([]string, topicsAtLeast)
	for i := range names {
		names[i] = strconv.Itoa(i)
	}
	store := &summing{summary: func() *checkpoint.QuarantineSummary { return &checkpoint.QuarantineSummary{Topics: names} }}
	q, forgotten := withLeft(t, &left{}).relay.quarantine, &forgetful{}
	q.opt.Quarantine, q.sink = QuarantineOptions{Store: store, MaxEvents: 100_000, MaxBytes: 1}, forgotten
	tx := q.tracker.Begin(10, time.Now())
	keep := func(topic string, scope sink.Scope, reason string) error {
		return q.keep(t.Context(), []sink.Quarantined{{Record: &sink.Record{Topic: topic, Tag: sink.Tag{Tx: tx}}, Scope: scope, Reason: reason}})
	}
	noRoom := func(topic string, scope sink.Scope) {
		t.Helper()
		err := keep(topic, scope, "any")
		if full, ok := errors.AsType[*FullError](err); !ok || full.Topics != topicsAtLeast {
			t.Fatalf("topic %s: %v", topic, err)
		}
	}
	must.OK(t, q.look(t.Context(), true))
	noRoom("new", sink.Topic)
	noRoom("new", sink.Refused)
	must.OK(t, keep("7", sink.Topic, "any"))
	must.OK(t, keep("", sink.Refused, "any"))
	must.OK(t, keep("real", sink.Refused, sink.Unavailable))

	names = names[1:]
	must.OK(t, q.look(t.Context(), true))
	store.summary = func() *checkpoint.QuarantineSummary { // the summary is older than this event
		must.OK(t, keep("new", sink.Topic, "any"))
		return &checkpoint.QuarantineSummary{Topics: names}
	}
	must.OK(t, q.look(t.Context(), true))
	if !slices.Equal(forgotten.topics, []string{"0"}) {
		t.Errorf("forgotten: %q", forgotten.topics)
	}
	noRoom("newer", sink.Topic)
	q.opt.Quarantine.MaxEvents += eventsPerTopic
	must.OK(t, keep("newer", sink.Topic, "any"))
}
