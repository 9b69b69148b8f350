package snapshot

import (
	"flag"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// TestDoubtsGolden records this package's doubts as they are stored, for test/upgrade.
func TestDoubtsGolden(t *testing.T) {
	t.Parallel()
	var got string
	doubts := sampleDoubts()
	for _, name := range slices.Sorted(maps.Keys(doubts)) {
		verdict := backfill.Verdict{Summary: stored.Summary{Events: 5, Rows: 9}, Doubt: doubts[name]}
		got += name + ": " + verdict.Stored(0) + "\n"
	}
	const file = "testdata/doubts.golden"
	if *update {
		must.OK(t, os.WriteFile(file, []byte(got), 0o644))
	}
	want, err := os.ReadFile(file)
	must.OK(t, err)
	if got != string(want) {
		t.Errorf("run this test with -update, and then the shard upgrade; got:\n%s", got)
	}
}

// sampleDoubts returns the doubts about rows that a backfill cannot read, by name.
func sampleDoubts() map[string]*problem.Error {
	outbox := &catalog.Definition{Table: catalog.Table{Schema: "public", Name: "outbox"}}
	m := &missing{
		tables:  []*catalog.Definition{outbox},
		refused: tables.Set{{Name: outbox.Table, Problem: problem.New("permission denied", "grant usage; grant select")}},
		emptied: map[*catalog.Definition]*catalog.Error{outbox: {Text: "3 rows have no payload", Fix: problem.Plain("update these rows")}},
	}
	return map[string]*problem.Error{
		"table_refused": m.Refused(backfill.Selection{}),
		"rows_emptied":  m.Emptied(backfill.Selection{}),
	}
}
