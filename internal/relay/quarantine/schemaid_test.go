package quarantine

import (
	"context"
	"errors"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/sink"
)

// discardedPayload is a quarantine with one discarded record.
type discardedPayload struct {
	Store
	value       string
	byReference bool
}

func (d discardedPayload) PayloadSum(context.Context, int64) ([]byte, error) {
	return sumOf([]byte(d.value)), nil
}

func (d discardedPayload) Payload(context.Context, int64) ([]byte, error) {
	if d.byReference {
		return nil, nil
	}
	return []byte(d.value), nil
}

func TestDecisionsWithVaryingSchemaIDs(t *testing.T) {
	t.Parallel()
	const stored, otherID, otherBody = "\x00\x00\x00\x00\x01body", "\x00\x00\x00\x00\x02body", "\x00\x00\x00\x00\x02corrected"
	name := checkpoint.EventName{Table: "public.out", ID: "7"}
	discarded := &checkpoint.InQuarantine{Discarded: map[checkpoint.EventName]int64{name: 1}}
	replaced := &checkpoint.InQuarantine{Named: map[checkpoint.KeyName]int64{checkpoint.NameOf(name.Table, []byte(name.ID)): 1}}
	for title, test := range map[string]struct {
		in               *checkpoint.InQuarantine
		store            DecisionStore
		value            string
		varies, expanded bool // expanded: only the schema names the payload's members
		dropped, doubt   bool
	}{
		"another id":              {in: discarded, store: discardedPayload{value: stored}, value: otherID, varies: true, dropped: true},
		"another id, expanded":    {in: discarded, store: discardedPayload{value: stored}, value: otherID, varies: true, expanded: true, doubt: true},
		"another schema":          {in: discarded, store: discardedPayload{value: stored}, value: otherID},
		"another body":            {in: discarded, store: discardedPayload{value: stored}, value: otherBody, varies: true},
		"a hash and the same id":  {in: discarded, store: discardedPayload{value: stored, byReference: true}, value: stored, varies: true, dropped: true},
		"a hash and another id":   {in: discarded, store: discardedPayload{value: stored, byReference: true}, value: otherID, varies: true, doubt: true},
		"replaced, ids vary":      {in: replaced, store: replacedEvent{id: name.ID}, value: otherID, varies: true, doubt: true},
		"replaced, ids are fixed": {in: replaced, store: replacedEvent{id: name.ID}, value: otherID},
	} {
		d := NewDecisions(test.in, nil)
		if test.varies {
			d.schemaIDs.Varying.Value = codec.SchemaID{Prefix: 5}
		}
		if !test.expanded {
			d.schemaIDs.Redundant = d.schemaIDs.Varying
		}
		r := &sink.Record{Value: []byte(test.value), Headers: []sink.Header{{Name: "id", Value: []byte("4c55df18-b104-476a-a8ef-fee08ab7a99a")}}}
		decision, err := d.Lookup(t.Context(), test.store, d.Row(name, &decoder.Change{}, r))
		_, doubt := errors.AsType[*event.Reject](err)
		if decision.Applies() != test.dropped || doubt != test.doubt {
			t.Errorf("%s: %+v, %v", title, decision, err)
		}
	}
}

// TestDecidedFromTableWithAnotherSchemaID checks that the stream's copy of a backfilled event is looked up, although its digest differs.
func TestDecidedFromTableWithAnotherSchemaID(t *testing.T) {
	t.Parallel()
	r := &sink.Record{Topic: "t", Headers: []sink.Header{{Name: "id", Value: []byte("7")}}}
	for _, varies := range []bool{true, false} {
		x := &newKeeper(t).Index
		if varies {
			x.schemaIDs.Varying.Value = codec.SchemaID{Prefix: 5}
		}
		x.loadDecisions(&checkpoint.InQuarantine{
			FromTable:      map[[16]byte]bool{{1}: true},
			NamedFromTable: map[checkpoint.KeyName]bool{checkpoint.NameOf(eventName(x.translator, r, false).Table, []byte("7")): true},
		})
		if got := x.MayBeDecided(r, false); got != varies {
			t.Errorf("ids vary: %t, looked up: %t", varies, got)
		}
	}
}
