package quarantine

import (
	"context"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/sink"
)

// replacedEvent is a quarantine in which an operator has replaced one event.
type replacedEvent struct {
	Store
	id string
}

func (r replacedEvent) Changed(context.Context, int64) (*checkpoint.Quarantined, error) {
	return &checkpoint.Quarantined{EventID: r.id, Topic: "t", Value: []byte("replacement")}, nil
}

// TestRowWithTheIDOfAReplacedEvent checks that a backfilled row gives way to the replacement, and that a
// polled row does not: it may be a new one, which the application has written as a correction.
func TestRowWithTheIDOfAReplacedEvent(t *testing.T) {
	t.Parallel()
	const id = "4c55df18-b104-476a-a8ef-fee08ab7a99a"
	for polls, want := range map[bool]string{false: "replacement", true: "row"} {
		q := newKeeper(t)
		q.Index.polls, q.opt.Store = polls, replacedEvent{id: id}
		r := &sink.Record{Topic: "t", Value: []byte("row"), Headers: []sink.Header{{Name: "id", Value: []byte(id)}}}
		q.decisions = NewDecisions(&checkpoint.InQuarantine{
			Decided: map[[16]byte]int64{{1}: 7}, Named: map[checkpoint.KeyName]int64{checkpoint.NameOf(eventName(q.Index.translator, r, false).Table, []byte(id)): 7},
		}, q.Index.translator)
		publish, _, err := q.ApplyDecision(t.Context(), &decoder.Change{}, r, false)
		if err != nil || !publish || string(r.Value) != want {
			t.Errorf("polls=%t: publish=%t, value %q, %v; want %q", polls, publish, r.Value, err, want)
		}
	}
}
