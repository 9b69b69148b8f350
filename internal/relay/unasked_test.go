package relay

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/event"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// unaskedMessages is a Translator that can publish only some messages, and that the configuration has not told to.
type unaskedMessages struct{ messages }

func (unaskedMessages) Unasked() bool { return true }

func (u unaskedMessages) Message(c *decoder.Change, rec *sink.Record) (bool, error) {
	if string(c.Message.Content) == "bad" {
		return false, &event.Reject{Text: "cannot be written"}
	}
	return u.messages.Message(c, rec)
}

// TestUnaskedMessages: each role that may connect to the database can write logical messages. One that cannot be published holds
// nothing, and what Kafka refuses does not fill the quarantine.
func TestUnaskedMessages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.relay.opt.Translator = unaskedMessages{messages{b.relay.opt.Translator}}
		b.kafka.auto = true
		b.start()
		b.message("bad")
		b.message("good")
		_, end := b.commit(row{"1", "a", "one"})
		b.awaitConfirmed(end)
		if got := b.kafka.values(); !slices.Equal(got, []string{"good", "one"}) {
			t.Errorf("submitted %q", got)
		}
		b.kafka.mu.Lock()
		for i, want := range []uint32{sink.Unasked, 0} {
			if got := b.kafka.records[i].Tag.Source; got != want {
				t.Errorf("record %d has source %d, want %d", i, got, want)
			}
		}
		b.kafka.mu.Unlock()
		b.stop(nil)
		if err := b.result(); err != nil {
			t.Error(err)
		}

		var k keeping
		q := withLeft(t, &left{}).relay.current().quarantine
		q.opt.Quarantine = QuarantineOptions{Store: &k, MaxEvents: 30, MaxBytes: 1000}
		of := func(source uint32, scope sink.Scope, n int) (list []sink.Quarantined) {
			for range n {
				list = append(list, sink.Quarantined{Record: &sink.Record{Topic: "t", Tag: sink.Tag{Tx: 7, Source: source}}, Scope: scope})
			}
			return list
		}
		for _, list := range [][]sink.Quarantined{of(sink.Unasked, sink.Refused, 9), of(sink.Unasked, sink.Topic, 2), of(sink.Unasked, sink.Topic, 9), of(0, sink.Refused, 1)} {
			if err := q.keep(t.Context(), list); err != nil {
				t.Error(err)
			}
		}
		states := make(map[checkpoint.State]int)
		for _, e := range k.list {
			states[e.State]++
		}
		if states[checkpoint.StateTopic] != 3 || states[checkpoint.StateRefused] != 1 {
			t.Errorf("kept: %v", states)
		}
	})
}

// counted is a quarantine of which the summary is known.
type counted struct {
	keeping
	summary checkpoint.QuarantineSummary
}

func (c *counted) Quarantine(context.Context) (*checkpoint.QuarantineSummary, error) {
	s := c.summary
	return &s, nil
}
func (*counted) Due(context.Context) ([]checkpoint.Group, error) { return nil, nil }
func (*counted) HeldKeys(context.Context, string) ([]checkpoint.Group, error) {
	return nil, nil
}
func (*counted) Release(context.Context, []checkpoint.Group, int) ([]checkpoint.Quarantined, bool, error) {
	return nil, true, nil
}

// usable is a sink whose topics take records again.
type usable struct {
	quarantiningSink
	freed, held []sink.Group
}

func (*usable) Reserve(context.Context)  {}
func (*usable) Unreserve()               {}
func (*usable) TopicUsable(string) bool  { return true }
func (*usable) Settled(sink.Group) bool  { return true }
func (*usable) HoldBack(sink.Group) bool { return true }
func (u *usable) Hold(g sink.Group)      { u.held = append(u.held, g) }
func (u *usable) Free(g sink.Group, held ...sink.Group) bool {
	u.freed, u.held = append(u.freed, g), append(u.held, held...)
	return true
}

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
		q := withLeft(t, &left{}).relay.current().quarantine
		q.sink, q.opt.Quarantine = nothingDelivered{}, QuarantineOptions{Store: &c, MaxEvents: most, MaxBytes: 1000}
		for round := range 2 {
			c.list, c.summary.Events = nil, 1 // which Kafka refuses
			must.OK(t, q.look(t.Context(), false))
			must.OK(t, q.keep(t.Context(), waitingMessages(9, sink.Topic, "")))
			if len(c.list) != part {
				t.Errorf("round %d: %d messages are kept, want %d of %d", round, len(c.list), part, most)
			}
			q.readAt, q.nextRead = time.Time{}, time.Time{}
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
		q := withLeft(t, &left{}).relay.current().quarantine
		q.sink, q.opt.Quarantine = &u, QuarantineOptions{Store: &counted{summary: checkpoint.QuarantineSummary{Events: 1}}, MaxEvents: 30, MaxBytes: 1000}
		for i := range c.list {
			c.list[i].Value = make([]byte, 101) // more than there is room for
		}
		must.OK(t, q.keep(t.Context(), c.list))
		for range 2 {
			due, err := q.due(t.Context(), false)
			must.OK(t, err)
			for _, groups := range batches(due) {
				if err := q.releaseAll(t.Context(), t.Context(), groups, time.Time{}); err != nil {
					t.Error(err)
				}
			}
		}
		if diff := cmp.Diff(c.want, u.freed); diff != "" {
			t.Errorf("%s %s (-want +got):\n%s", c.list[0].Scope, c.list[0].Reason, diff)
		}
	}
}
