package upgrade

import (
	"io/fs"
	"regexp"
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// TestAllowingEmptyHeaders runs the manual's statements on tables that refuse empty headers.
func TestAllowingEmptyHeaders(t *testing.T) {
	t.Parallel()
	page := manual.Read(t, "reference/earlier-builds.md", "Allowing empty headers")
	allowance := regexp.MustCompile(`(new\.)?headers \S+ 'null' or \S+ \S+ '\[\]' or `)
	const partition = `alter table outbox_events rename to archive;
		create table outbox_events (like archive including all excluding indexes) partition by range (created_at);
		create table rest partition of outbox_events default`
	for _, c := range []struct {
		name, change, block string
		byTrigger           bool
	}{
		{name: "constraints", block: "pg_constraint"},
		{name: "partitioned", block: "pg_constraint", change: partition},
		{name: "trigger", block: "pg_get_functiondef", byTrigger: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
			files, err := outbox.FS(outbox.SchemaOptions{Parts: outbox.Writing, CheckByTrigger: c.byTrigger})
			must.OK(t, err)
			for _, name := range []string{"00001_walpost_guard.up.sql", "00002_walpost_outbox.up.sql"} {
				sql, err := fs.ReadFile(files, name)
				must.OK(t, err)
				testkit.ExecOn(t, conn, allowance.ReplaceAllString(string(sql), ""))
			}
			testkit.ExecOn(t, conn, c.change)
			wantState := func(want string, values ...string) {
				t.Helper()
				for _, headers := range values {
					_, err := conn.Exec(t.Context(), `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, headers)
						values (gen_random_uuid(), 'order', '1', 'Placed', '{}', now(), $1::text::jsonb)`, headers)
					if pg.SQLState(err) != want {
						t.Errorf("headers %s: got %v, want SQLSTATE %q", headers, err, want)
					}
				}
			}
			wantState("23514", `null`, `[]`)
			for range 2 {
				testkit.ExecOn(t, conn, page.Block(c.block))
				wantState("", `null`, `[]`, `{"other": "a"}`)
				wantState("23514", `[1]`, `"null"`, `{"tenant": "a"}`, `{"walpost-replay": "a"}`)
			}

			testkit.ExecOn(t, conn, "delete from outbox_events")
			testkit.ExecOn(t, conn, manual.Read(t, "../SECURITY.md", "Outbox writers").Block("add check"))
			wantState("", `null`, `[]`, `{"source": "a"}`)
			wantState("23514", `{"other": "a"}`)
		})
	}
}
