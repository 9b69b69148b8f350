package replaycmd

import (
	"context"
	"crypto/sha256"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
)

// away is the plan of rows whose schema registry does not answer.
type away struct{}

func (away) Record(*decoder.Change, *sink.Record) (bool, error) {
	return false, &event.Reject{Passing: true}
}

// TestRowWithoutARegistry: the topic of the event is not known, and may be one that is to be published again.
func TestRowWithoutARegistry(t *testing.T) {
	t.Parallel()
	topics, err := route.NewAllow([]string{"shop"})
	if err != nil {
		t.Fatal(err)
	}
	s := Source{topics: topics}
	if err := s.row(t.Context(), &rows.Maker{Plan: away{}}, nil, nil, &Reader{}); err == nil {
		t.Error("the event is left out")
	}
}

// payloads is a quarantine that has discarded records with these payloads, by their entries.
type payloads struct {
	quarantine.DecisionStore
	of map[int64]string
}

func (p payloads) PayloadSum(_ context.Context, id int64) ([]byte, error) {
	sum := sha256.Sum256([]byte(p.of[id]))
	return sum[:], nil
}

// TestDiscardedAndWrittenAgain: replay leaves out a discarded event, and publishes a corrected one with its id, as the relay did.
func TestDiscardedAndWrittenAgain(t *testing.T) {
	t.Parallel()
	name := checkpoint.EventName{Table: "public.outbox", ID: "1"}
	s := Source{
		names:     []string{name.Table},
		Withheld:  &checkpoint.Withheld{Events: map[checkpoint.EventName]string{name: string(checkpoint.StateDiscarded)}},
		Decisions: quarantine.NewDecisions(&checkpoint.InQuarantine{Discarded: map[checkpoint.EventName]int64{name: 7}}, nil),
		Store:     payloads{of: map[int64]string{7: "too large"}},
	}
	for payload, want := range map[string]LeftOut{"too large": LeftDiscarded, "corrected": ""} {
		why, _, err := s.left(t.Context(), &decoder.Change{}, &sink.Record{Topic: "t", Value: []byte(payload)}, name.ID)
		if err != nil || why != want {
			t.Errorf("%s: left out as %q, %v; want %q", payload, why, err, want)
		}
	}
}
