package catalog

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestExcepted: a publication of all tables that excludes an outbox is refused. The hint fixes
// that, keeps the other exclusions, and leaves a trace.
func TestExcepted(t *testing.T) {
	t.Parallel()
	if slices.Max(testkit.Majors(t)) < 19 {
		t.Skip("EXCEPT needs PostgreSQL 19: set WALPOST_TEST_PG=19")
	}
	ctx, conn := t.Context(), slottest.Connect(t, testkit.Postgres(t, 19).NewDB(t))
	slottest.Exec(t, conn, "create table events (id int)", `create table "Other" (id int)`, "create table parts (id int) partition by range (id)",
		"create table parts_1 partition of parts for values from (0) to (10)", `create publication p for all tables except (table "Other")`)
	for table, entry := range map[string]string{"events": "events", "parts": "parts", "parts_1": "parts"} {
		tables := []Table{{"public", table}}
		before, err := CheckPublication(ctx, conn, "p", tables)
		must.OK(t, err)
		exclude := `alter publication p set all tables except (table "Other", ` + entry + ")"
		slottest.Exec(t, conn, exclude)
		_, err = CheckPublication(ctx, conn, "p", tables)
		e, ok := Definite(err)
		if !ok || !errors.Is(err, ErrPublication) || !strings.Contains(e.Text, "EXCEPT") {
			t.Fatalf("%s: %s", table, slottest.TwoLines(err))
		}

		slottest.Exec(t, conn, `alter publication p set all tables except (table "Other")`)
		after, err := CheckPublication(ctx, conn, "p", tables)
		must.OK(t, err)
		seen := *before
		seen.Unpublished = []Unpublished{*CauseOf(e).Unpublished}
		if after.ChangedSince(seen.Mark()) == nil {
			t.Errorf("%s: no change after a relay has seen the exclusion", table)
		}

		fix, _, _ := strings.Cut(problem.Hint(e), "; rows written")
		slottest.Exec(t, conn, exclude, fix)
		after, err = CheckPublication(ctx, conn, "p", tables)
		must.OK(t, err)
		if left, err := Excepted(ctx, conn, "p"); err != nil || len(left) != 1 || left[0].Name != "Other" || before.Changed(after) == nil {
			t.Errorf("%s: after %s: excluded %v, change %v, error %v", table, fix, left, before.Changed(after), err)
		}
	}
}
