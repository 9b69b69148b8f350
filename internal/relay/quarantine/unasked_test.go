package quarantine

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

func waitingMessages(n int, scope sink.Scope, reason string) (list []sink.Quarantined) {
	for range n {
		list = append(list, sink.Quarantined{Record: &sink.Record{Topic: "t", Key: []byte("k"), Tag: sink.Tag{Tx: 7, Source: sink.Unasked}}, Scope: scope, Reason: reason})
	}
	return list
}

// TestUnaskedMessagesComeBack: messages have filled their part of the quarantine, and were published. Then there is
// room for others, whatever else is left there.
func TestUnaskedMessagesComeBack(t *testing.T) {
	t.Parallel()
	for most, part := range map[int64]int{30: 3, 5: 1} {
		var c counted
		q := newKeeper(t)
		q.sink.Sink = nothingDelivered{}
		*q.opt = Options{Store: &c, MaxEvents: most, MaxBytes: 1000}
		for round := range 2 {
			c.list, c.summary.Events = nil, 1 // which Kafka refuses
			must.OK(t, q.Releaser.census.refresh(t.Context(), false))
			must.OK(t, q.Keep(t.Context(), waitingMessages(9, sink.Topic, "")))
			if len(c.list) != part {
				t.Errorf("round %d: %d messages are kept, want %d of %d", round, len(c.list), part, most)
			}
			q.Releaser.census.invalidate()
		}
	}
}

// TestHeldWithoutEvents: all messages that a topic or a key has had were left out. Nothing in quarantine says that it is
// held, and yet it goes on when the topic takes records again.
func TestHeldWithoutEvents(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		list []sink.Quarantined
		want []sink.Group
	}{
		{waitingMessages(2, sink.Topic, ""), []sink.Group{{Topic: "t", All: true}}},
		{waitingMessages(2, sink.Refused, sink.Unavailable), []sink.Group{{Topic: "t", Key: []byte("k")}}},
		{waitingMessages(2, sink.Refused, "MESSAGE_TOO_LARGE"), nil}, // holds nothing
	} {
		var u usable
		q := newKeeper(t)
		q.sink.Sink = &u
		*q.opt = Options{Store: &counted{summary: checkpoint.QuarantineSummary{Events: 1}}, MaxEvents: 30, MaxBytes: 1000}
		for i := range c.list {
			c.list[i].Value = make([]byte, 101) // more than there is room for
		}
		must.OK(t, q.Keep(t.Context(), c.list))
		for range 2 {
			must.OK(t, q.Releaser.census.refresh(t.Context(), false))
			due, err := q.schedule.dueGroups(t.Context())
			must.OK(t, err)
			for _, groups := range batches(due) {
				if err := q.releaseBatch(t.Context(), t.Context(), groups, time.Time{}); err != nil {
					t.Error(err)
				}
			}
		}
		if diff := cmp.Diff(c.want, u.freed); diff != "" {
			t.Errorf("%s %s (-want +got):\n%s", c.list[0].Scope, c.list[0].Reason, diff)
		}
	}
}

// TestShareOfUnaskedMessages checks that refused and waiting messages together fill only a tenth.
func TestShareOfUnaskedMessages(t *testing.T) {
	t.Parallel()
	var k keeping
	q := newKeeper(t)
	*q.opt = Options{Store: &k, MaxEvents: 30, MaxBytes: 1000}
	of := func(source uint32, scope sink.Scope, n int) (list []sink.Quarantined) {
		for range n {
			list = append(list, sink.Quarantined{Record: &sink.Record{Topic: "t", Tag: sink.Tag{Tx: 7, Source: source}}, Scope: scope})
		}
		return list
	}
	for _, list := range [][]sink.Quarantined{of(sink.Unasked, sink.Refused, 2), of(sink.Unasked, sink.Topic, 9), of(sink.Unasked, sink.Refused, 9), of(0, sink.Refused, 1)} {
		if err := q.Keep(t.Context(), list); err != nil {
			t.Error(err)
		}
	}
	states := make(map[checkpoint.State]int)
	for _, e := range k.list {
		states[e.State]++
	}
	if states[checkpoint.StateTopic] != 1 || states[checkpoint.StateRefused] != 3 {
		t.Errorf("kept: %v", states)
	}
}

// TestOversizedUnaskedBeyondTheShare checks that a message that is too large for Kafka is never dropped: it takes room
// outside of the tenth, and waits once the quarantine is full.
func TestOversizedUnaskedBeyondTheShare(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{sink.MessageTooLarge, sink.RecordListTooLarge, sink.RequestTooLarge} {
		var k keeping
		q := newKeeper(t)
		*q.opt = Options{Store: &k, MaxEvents: 30, MaxBytes: 1000}
		keep := func(ordinal uint32) error {
			record := &sink.Record{Topic: "t", Value: make([]byte, 600), Tag: sink.Tag{Tx: 7, Ordinal: ordinal, Source: sink.Unasked}}
			return q.Keep(t.Context(), []sink.Quarantined{{Record: record, Scope: sink.Refused, Reason: reason}})
		}
		err := errors.Join(keep(1), keep(2))
		if err != nil || len(k.list) != 2 {
			t.Errorf("%s: %d messages are kept, want 2: %v", reason, len(k.list), err)
		}
		err = keep(3)
		if !errors.Is(err, ErrFull) {
			t.Errorf("%s: a full quarantine returns %v", reason, err)
		}
	}
}

// TestShareOfUnaskedParts checks that messages that are stored in parts fill the same tenth.
func TestShareOfUnaskedParts(t *testing.T) {
	t.Parallel()
	q := newKeeper(t)
	*q.opt = Options{Store: &keeping{}, MaxEvents: 30, MaxBytes: 1000}
	got := []bool{q.ReserveUnasked(101), q.ReserveUnasked(60), q.ReserveUnasked(60), q.ReserveUnasked(40)}
	if diff := cmp.Diff([]bool{false, true, false, true}, got); diff != "" {
		t.Error(diff)
	}
}
