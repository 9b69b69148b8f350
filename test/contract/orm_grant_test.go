package contract

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestGrantForORMModels runs the inserts of ORM models with the grant that init, its script and the manual give.
func TestGrantForORMModels(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	suggestion := regexp.MustCompile(`(?m)orm-models\): (grant .*)$`)
	plainNames := strings.NewReplacer(`"public".`, "", `"`, "")
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			dsn := testkit.Postgres(t, 0).NewDB(t)
			role := createRole(t, dsn)
			grant := manual.Fill(t, manual.Read(t, "contract.md", "ORM models").Row(source).Inline("grant"), "shop_app", role)
			for _, mode := range []string{"--print=true", "--print=false"} {
				run := startProcess(t, nil, program(t, "./cmd/walpost"), "init", "--dsn", dsn, "--slot", role,
					"--source", source, "--create-table", "--grant-writer", role, mode)
				run.must(0)
				if got := suggestion.FindStringSubmatch(run.output()); got == nil || plainNames.Replace(got[1]) != grant {
					t.Errorf("init %s suggests %q, and the manual %q", mode, got, grant)
				}
			}
			writer := testkit.Connect(t, dsn)
			testkit.ExecOn(t, writer, "set role "+role)
			wantState := func(want, column string) {
				t.Helper()
				_, err := writer.Exec(t.Context(), `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, `+
					column+`) values (gen_random_uuid(), 'order', '1', 'Placed', '{}', now(), default) returning *`)
				if pg.SQLState(err) != want {
					t.Errorf("an insert that names %s: got %v, want SQLSTATE %q", column, err, want)
				}
			}
			const denied = "42501"
			wantState(denied, "created_at")
			testkit.Exec(t, dsn, grant)
			if source == "slot" {
				wantState("", "seq")
				testkit.Exec(t, dsn, manual.Fill(t, manual.Read(t, "polling.md", "The table").Inline("revoke"), "shop_app", role))
			} else {
				wantState(denied, "tx")
			}
			wantState(denied, "seq")
			wantState("", "created_at")
		})
	}
}
