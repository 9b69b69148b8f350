package upgrade

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// kindsDump has version 4 of the relay's tables, with every kind of gap, flag, problem, closing and quarantine reason.
const kindsDump = "49fb9bb5.kinds.sql"

// convertedSQL lists the values that are not defaults in the columns that version 5 has added.
const convertedSQL = `
select string_agg(name || ' ' || facts::text, E'\n' order by name) || E'\n' from (
  select name, (select jsonb_object_agg(key, value) from jsonb_each(whole)
                 where key ~ '^(last_|counted_tables|deletion_|advanced|kafka_[ba]|only_|new_|manual|asked|wanted|backfill|unproven|closed_(as|note)|refusal|obstacle|descr)'
                   and value not in ('null', 'false', '{}')) as facts
    from (select 'checkpoint ' || slot, to_jsonb(c) from walpost.checkpoint c
          union all select format('gap %2s %s', id, reason), to_jsonb(g) from walpost.gap g where slot = 'kinds'
          union all select format('quarantine %2s %s', id, reason), to_jsonb(q) from walpost.quarantine q) r (name, whole)) r`

// keptSQL is a digest of the columns that the migration must leave alone.
const keptSQL = `
select md5(string_agg(kept, '' order by kept)) from (
  select (id, slot, from_lsn, to_lsn, reason, tables, published_before, offsets, requested_at, deleted, counted_in, deletes, parts, dropped, closed_at)::text from walpost.gap
  union all select (id, slot, state, reason, event_id, topic, key, value, headers, attempts, retry_at)::text from walpost.quarantine
  union all select (slot, lsn, epoch, tables, deleted, counted_in, deletes, releasing)::text from walpost.checkpoint) r (kept)`

func queryText(t *testing.T, conn *pgx.Conn, sql string) (text string) {
	t.Helper()
	must.OK(t, conn.QueryRow(t.Context(), sql).Scan(&text))
	return text
}

func TestEveryKindIsConverted(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, restoreDump(t, kindsDump))
	testkit.ExecOn(t, conn, "set timezone = 'UTC'")
	before := queryText(t, conn, keptSQL)
	want, err := os.ReadFile("testdata/49fb9bb5.kinds.txt")
	must.OK(t, err)
	for _, run := range []string{"the migration", "a repair, which repeats all migrations"} {
		testkit.ExecOn(t, conn, checkpoint.Upgrade()[0])
		got := queryText(t, conn, convertedSQL)
		if *update {
			want = []byte(got)
			must.OK(t, os.WriteFile("testdata/49fb9bb5.kinds.txt", want, 0o644))
		}
		if diff := cmp.Diff(string(want), got); diff != "" || queryText(t, conn, keptSQL) != before {
			t.Errorf("%s has changed other columns, or (-want +got):\n%s", run, diff)
		}
		const old = `select count(*)::text from information_schema.columns where table_schema = 'walpost'
			and table_name in ('checkpoint', 'gap', 'quarantine') and column_name in ('recent', 'detail', 'problem', 'closed_because')`
		if n := queryText(t, conn, old); n != "0" {
			t.Errorf("%s has left %s old columns", run, n)
		}
		testkit.ExecOn(t, conn, "drop table walpost.maintenance")
	}
}

func TestMigrationKeepsTheCheckpointsOrigin(t *testing.T) {
	t.Parallel()
	const origin = `select concat_ws(' ', coalesce((written_by::xid = xmin)::text, 'unknown'), coalesce(age(xmin) <= age(published_before::xid), false)::text)
		from walpost.checkpoint where slot = 'kinds'`
	const next = "(pg_current_xact_id()::text::bigint + 1)::text::xid8"
	for _, c := range []struct{ name, set, before, want string }{
		{"original", "written_by = pg_current_xact_id(), published_before = '3'", "", "true true"},
		{"original, after a savepoint", "written_by = pg_current_xact_id(), published_before = '3'", "savepoint s", "true true"},
		{"dump", "written_by = '3', published_before = '3'", "", "false true"},
		{"dump whose ids the server has reached since", "written_by = " + next + ", published_before = " + next, "", "false false"},
		{"unknown", "written_by = null, published_before = '3'", "", "unknown true"},
	} {
		t.Run(c.name, func(t *testing.T) {
			conn := testkit.Connect(t, restoreDump(t, kindsDump))
			testkit.ExecOn(t, conn, "update walpost.checkpoint set "+c.set)
			before := queryText(t, conn, origin)
			testkit.ExecOn(t, conn, "begin; "+c.before+"; "+checkpoint.Upgrade()[0]+"; commit")
			if after := queryText(t, conn, origin); before != c.want || after != c.want {
				t.Errorf("got %q before and %q after the migration, want %q", before, after, c.want)
			}
		})
	}
}

func TestMigrationWaitsForOlderRelays(t *testing.T) {
	t.Parallel()
	dsn := restoreDump(t, kindsDump)
	conn, older := testkit.Connect(t, dsn), testkit.Connect(t, dsn)
	const name = "walpost/kinds/0123456789ab"
	testkit.ExecOn(t, older, "set application_name = '"+name+"'")
	_, err := conn.Exec(t.Context(), checkpoint.Upgrade()[0])
	if pg.SQLState(err) != pgerrcode.ObjectInUse || !strings.Contains(err.Error(), name) {
		t.Errorf("the migration beside an older relay: %v", err)
	}

	store := checkpoint.NewStore(conn.Config(), "kinds", "walpost/kinds/migrate")
	defer store.Close(t.Context())
	if _, after, err := store.Migrate(t.Context()); pg.SQLState(err) != pgerrcode.ObjectInUse || !after.Outdated() {
		t.Errorf("a relay beside an older one: %+v, %v", after, err)
	}
	_, claimed := store.Claim(t.Context(), checkpoint.Checkpoint{}, "instance")
	_, gaps := checkpoint.OpenGaps(t.Context(), conn, "kinds")
	_, events := store.InQuarantine(t.Context(), 0)
	_, publishers := checkpoint.ReadPublishers(t.Context(), conn, "kinds")
	for i, err := range []error{claimed, gaps, events, publishers} {
		if !checkpoint.IsOutdated(err) {
			t.Errorf("call %d on outdated tables: %v", i, err)
		}
	}

	testkit.ExecOn(t, older, "reset application_name")
	_, err = conn.Exec(t.Context(), checkpoint.Upgrade()[0]) // the waiting relay is still connected
	must.OK(t, err)
}
