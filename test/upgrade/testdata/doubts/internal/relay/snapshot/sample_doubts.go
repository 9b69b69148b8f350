package snapshot

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/slot"
)

// SampleDoubts returns the doubts about rows that a backfill cannot read, by name.
func SampleDoubts() map[string]*problem.Error {
	outbox := &slot.Definition{Table: slot.Table{Schema: "public", Name: "outbox"}}
	m := &missing{
		tables:  []*slot.Definition{outbox},
		refused: tables.Set{{Name: outbox.Table, Problem: problem.New("permission denied", "grant usage; grant select")}},
		emptied: map[*slot.Definition]*slot.Error{outbox: {Text: "3 rows have no payload", HintText: "update these rows"}},
	}
	return map[string]*problem.Error{
		"table_refused": m.Refused(backfill.Selection{}),
		"rows_emptied":  m.Emptied(backfill.Selection{}),
	}
}
