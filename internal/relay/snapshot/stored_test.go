package snapshot

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/slot/catalog"
)

func TestNoDoubtGivesUpNext(t *testing.T) {
	t.Parallel()
	for name, doubt := range sampleDoubts() {
		if next := (backfill.Verdict{Doubt: doubt}).Stored(0).Error.Remedy().Next().String(); next == "" || strings.Contains(next, "--give-up") {
			t.Errorf("%s: the next step is %q", name, next)
		}
	}
}

// sampleDoubts returns the doubts about rows that a backfill cannot read, by name.
func sampleDoubts() map[string]*problem.Error {
	outbox := &catalog.Definition{Table: catalog.Table{Schema: "public", Name: "outbox"}}
	m := &missing{
		tables:  []*catalog.Definition{outbox},
		refused: tables.Set{{Name: outbox.Table, Problem: problem.New("permission denied", "grant usage; grant select")}},
		emptied: map[*catalog.Definition]*problem.Error{outbox: {Text: "3 rows have no payload", Fix: problem.Plain("update these rows")}},
	}
	return map[string]*problem.Error{
		"table_refused": m.Refused(backfill.Selection{}),
		"rows_emptied":  m.Emptied(backfill.Selection{}),
	}
}
