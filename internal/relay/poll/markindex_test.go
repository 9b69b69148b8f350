package poll_test

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestMarkIndexWarnings runs the statement of each warning until none is left.
func TestMarkIndexWarnings(t *testing.T) {
	t.Parallel()
	db := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	for name, test := range map[string]struct {
		create  string
		missing int
	}{
		"indexed":            {plainTable + unmarkedIndex, 0},
		"no index":           {plainTable, 1},
		"other rows":         {plainTable + unmarkedIndex + " and aggregate_version > 0", 1},
		"partitions":         {partitionedTable, 2},
		"indexed partitions": {partitionedTable + unmarkedIndex, 0},
	} {
		testkit.ExecOn(t, db, "drop table if exists outbox_events; "+test.create)
		for missing := test.missing; missing >= 0; missing-- {
			warnings, err := setup.MarkIndexWarnings(t.Context(), db, table, "published_at")
			must.OK(t, err)
			if len(warnings) != min(missing, 1) {
				t.Fatalf("%s, with %d indexes missing: got %v", name, missing, warnings)
			}
			for _, warning := range warnings {
				statement, _, _ := strings.Cut(warning.Hint(), ";")
				if !strings.HasPrefix(statement, "create index concurrently") {
					t.Errorf("%s: %q blocks writes", name, statement)
				}
				testkit.ExecOn(t, db, statement)
			}
		}
	}
}
