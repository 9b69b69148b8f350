package quarantine

import (
	"errors"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

const aggregateID = "4c55df18-b104-476a-a8ef-fee08ab7a99a"

// reusingKeeper returns a Keeper whose table has no unique ids, and one of its records.
func reusingKeeper(t *testing.T) (*testKeeper, *sink.Record) {
	t.Helper()
	q := newKeeper(t)
	q.ExpectReuse(sink.Reuse{0: sink.ReusedIDs})
	return q, &sink.Record{Topic: "t", Value: []byte("active"), Headers: []sink.Header{{Name: "id", Value: []byte(aggregateID)}}}
}

// TestI11EqualRowsGetOwnEntries checks that equal rows of a backfill are merged neither with each other nor with an entry.
func TestI11EqualRowsGetOwnEntries(t *testing.T) {
	t.Parallel()
	var k keeping
	q, first := reusingKeeper(t)
	*q.opt = Options{Store: &k, MaxEvents: 10, MaxBytes: 1000}
	first.Tag = sink.Tag{Tx: q.tracker.Begin(10, time.Now()), Commit: 10, Ordinal: 1}
	second := *first
	second.Tag.Ordinal = 3
	q.SetTableTransaction(first.Tag.Tx)
	q.setOpenAtStart(map[[16]byte]int64{sink.Digest(first): 7})
	must.OK(t, q.Keep(t.Context(), []sink.Quarantined{{Record: first}, {Record: &second}}))
	if a, b := k.list[0], k.list[1]; a.Ordinal == b.Ordinal || a.There != 0 || b.There != 0 {
		t.Errorf("kept %+v and %+v", a, b)
	}
}

// TestI11KeyWithTheID checks that an event whose key has its id's value is not merged with an equal entry.
func TestI11KeyWithTheID(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]int64{aggregateID: 0, "another": 7} {
		var k keeping
		q, r := reusingKeeper(t)
		q.ExpectReuse(sink.Reuse{0: sink.DistinctIDs})
		*q.opt = Options{Store: &k, MaxEvents: 10, MaxBytes: 1000}
		r.Key = []byte(key)
		r.Tag = sink.Tag{Tx: q.tracker.Begin(10, time.Now()), Commit: 10, Ordinal: 1}
		q.setOpenAtStart(map[[16]byte]int64{sink.Digest(r): 7})
		must.OK(t, q.Keep(t.Context(), []sink.Quarantined{{Record: r}}))
		if got := k.list[0].There; got != want {
			t.Errorf("key %s: merged with entry %d, want %d", key, got, want)
		}
	}
}

// TestI11DiscardOfAnEqualEvent checks that an equal polled row is a new event, and that one from a table is a question.
func TestI11DiscardOfAnEqualEvent(t *testing.T) {
	t.Parallel()
	q, r := reusingKeeper(t)
	q.Index.polls = true
	q.loadDecisions(&checkpoint.InQuarantine{Decided: map[[16]byte]int64{sink.Digest(r): 0}})
	if q.MayBeDecided(r, false) {
		t.Error("the discard applies to a polled row")
	}
	_, _, err := q.ApplyDecision(t.Context(), &decoder.Change{}, r, false)
	if _, asks := errors.AsType[*event.Reject](err); !asks {
		t.Errorf("a row from the table: %v", err)
	}
}

// TestI11ReplacementOfAnotherEvent checks that a backfill does not publish one replacement for all events with its UUID.
func TestI11ReplacementOfAnotherEvent(t *testing.T) {
	t.Parallel()
	q, r := reusingKeeper(t)
	q.opt.Store = replacedEvent{id: aggregateID}
	name := checkpoint.NameOf(eventName(q.Index.translator, r, false).Table, []byte(aggregateID))
	q.loadDecisions(&checkpoint.InQuarantine{Decided: map[[16]byte]int64{{1}: 7}, Named: map[checkpoint.KeyName]int64{name: 7}})
	publish, replaced, err := q.ApplyDecision(t.Context(), &decoder.Change{}, r, false)
	if err != nil || !publish || replaced {
		t.Errorf("publish=%t, replaced=%t, %v", publish, replaced, err)
	}
}
