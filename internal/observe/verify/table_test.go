package verify

import (
	"testing"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/sink"
)

// rejecting is a plan by which no row makes an event.
type rejecting struct{ why event.Reject }

func (r rejecting) Record(*decoder.Change, *sink.Record) (bool, error) { return false, &r.why }

// TestRowWithoutARegistry: while the schema registry is away, it is not known what a row makes.
func TestRowWithoutARegistry(t *testing.T) {
	t.Parallel()
	for _, away := range []bool{false, true} {
		f := outboxRow{record: new(sink.Record)}
		row := table{maker: &rows.Maker{Plan: rejecting{event.Reject{Passing: away}}, Change: decoder.Change{Transaction: &decoder.Transaction{}}}}
		if err := row.convert(nil, nil, &f); (err != nil) != away || f.rejected == away {
			t.Errorf("registry away: %t; convert() = %v, and the row makes no event: %t", away, err, f.rejected)
		}
	}
}
