package pg

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestInquire: a refusal yields null and leaves the transaction usable, whatever its SQLSTATE. Other errors stay errors.
func TestInquire(t *testing.T) {
	t.Parallel()
	for _, major := range testkit.Majors(t) {
		ctx, dsn := t.Context(), testkit.Postgres(t, major).NewDB(t)
		admin := testkit.Connect(t, dsn)
		for _, s := range sources {
			if answers, err := Answers(ctx, admin, s.probe); !answers {
				t.Errorf("an ordinary server refuses the probe of %s: %v", s.name, err)
			}
		}
		const sql = "select pg_last_xact_replay_timestamp() is null, (select count(*) from pg_stat_activity a where a.pid = pg_backend_pid())"
		testkit.ExecOn(t, admin, "alter function pg_catalog.pg_last_xact_replay_timestamp rename to renamed")
		for _, state := range []string{"42883", "0A000", "42501", "55000", "XX000", "57014"} {
			if state != "42883" {
				testkit.ExecOn(t, admin, `create or replace function pg_catalog.pg_last_xact_replay_timestamp() returns timestamptz language plpgsql
					as $$ begin raise exception using errcode = '`+state+`'; end $$`)
			}
			conn := testkit.Connect(t, dsn)
			testkit.ExecOn(t, conn, "begin")
			for _, wantRuns := range []int{2, 1} { // the connection remembers the refusal
				var unknown bool
				var sessions, runs int
				complete, err := Inquire(ctx, conn, sql, func(sql string) error {
					runs++
					return conn.QueryRow(ctx, sql).Scan(&unknown, &sessions)
				})
				if state == "57014" { // a timeout is no refusal
					if SQLState(err) != state {
						t.Errorf("%s: error %v", state, err)
					}
					continue
				}
				if err != nil || complete || !unknown || sessions != 1 || runs != wantRuns {
					t.Errorf("%s: complete %t, unknown %t, %d sessions, %d runs, error %v", state, complete, unknown, sessions, runs, err)
				}
			}
			if err := InquireRow(ctx, conn, "select 1 from missing, pg_stat_archiver").Scan(nil); !IsMissingTable(err) {
				t.Errorf("%s: a missing table gives %v", state, err)
			}
			_, err := conn.Exec(ctx, "select 1")
			must.OK(t, err)
			testkit.ExecOn(t, conn, "rollback")
		}
	}
}
