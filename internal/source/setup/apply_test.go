package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// catalogSQL lists the objects of a database with their privileges, and the rows that init writes.
const catalogSQL = `
with spaces as (select * from pg_namespace where nspname in ('public', 'walpost')),
relations as (select * from pg_class where relnamespace in (select oid from spaces))
select array(
  select concat_ws(' ', nspname, nspacl) from spaces
  union all select concat_ws(' ', oid::regclass, relowner::regrole, relacl, pg_get_indexdef(oid), obj_description(oid, 'pg_class')) from relations
  union all select concat_ws(' ', relname, attname, atttypid::regtype, attnotnull, attacl, col_description(r.oid, attnum))
    from relations r join pg_attribute on attrelid = r.oid and attnum > 0
  union all select concat_ws(' ', adrelid::regclass, adnum, pg_get_expr(adbin, adrelid)) from pg_attrdef
  union all select conname || pg_get_constraintdef(oid) from pg_constraint where conrelid in (select oid from relations)
  union all select concat_ws(' ', pg_get_triggerdef(oid), tgenabled) from pg_trigger where not tgisinternal
  union all select concat_ws(' ', pg_get_functiondef(oid), proacl) from pg_proc where pronamespace in (select oid from spaces)
  union all select (to_jsonb(p) - 'oid')::text from pg_publication p
  union all select t::text from pg_publication_tables t
  union all select concat_ws(' ', slot_name, plugin) from pg_replication_slots where database = current_database()
  union all select concat_ws(' ', slot, snapshot, published_before is null) from walpost.checkpoint
  union all select reason from walpost.gap)`

const existingOutbox = `create table outbox_events (seq bigserial primary key, payload text, sent_at timestamptz);
insert into outbox_events default values`

// site is a database in which a test installs repeatedly.
type site struct {
	*testing.T
	db     *pgx.Conn
	config *pgx.ConnConfig
}

func newSite(t *testing.T, major int) site {
	dsn := testkit.Postgres(t, major).NewDB(t)
	config, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	return site{t, testkit.Connect(t, dsn), config}
}

func (s site) exec(sql string)   { testkit.ExecOn(s.T, s.db, sql) }
func (s site) catalog() []string { return selectOne[[]string](s.T, s.db, catalogSQL) }

func (s site) newRole() string {
	name := testkit.Unique("Role'$walpost$")
	s.exec("create role " + pg.QuoteIdent(name))
	return name
}

// reset leaves only what d requires beforehand.
func (s site) reset(d Desired) {
	s.exec("select pg_drop_replication_slot(slot_name) from pg_replication_slots where database = current_database()")
	s.exec("drop schema if exists walpost cascade; drop publication if exists p; drop table if exists outbox_events")
	if !d.CreateTables || d.Source == Marks {
		s.exec(existingOutbox)
	}
}

func (s site) install(d Desired) *Report {
	s.Helper()
	report, err := Install(s.Context(), s.config, d)
	must.OK(s.T, err)
	return report
}

func (s site) runScript(d Desired) {
	script, _, err := Script(d)
	must.OK(s.T, err)
	for part := range strings.SplitAfterSeq(script, "\ncommit;\n") {
		s.exec(part)
	}
}

// interrupt fails a run after n steps. It returns false if the plan has no further step.
func (s site) interrupt(d Desired, n int) bool {
	conn, err := Connect(s.Context(), s.config, d)
	must.OK(s.T, err)
	defer conn.Close(s.Context())
	state, err := Observe(s.Context(), conn, d)
	must.OK(s.T, err)
	steps, err := Plan(d, state)
	must.OK(s.T, err)
	if n >= len(steps) {
		return false
	}
	steps[n].run = func(*applier, context.Context) error { return context.Canceled }
	if _, err := Apply(s.Context(), conn, d, steps); !errors.Is(err, context.Canceled) {
		s.Fatalf("after %d steps: %v", n, err)
	}
	return true
}

func (s site) wantCatalog(after string, want []string) {
	s.Helper()
	got := s.catalog()
	for _, line := range slices.Concat(got, want) {
		if slices.Contains(got, line) != slices.Contains(want, line) {
			s.Errorf("after %s, present is %t for: %s", after, slices.Contains(got, line), line)
		}
	}
}

// onSources runs a test for each source, with and without CreateTables.
func onSources(t *testing.T, test func(site, Desired)) {
	for _, major := range testkit.Majors(t) {
		for name, d := range map[string]Desired{
			"slot":           {Source: Slot},
			"slot, create":   {Source: Slot, CreateTables: true, OlderRows: SnapshotFirst},
			"messages":       {Source: Messages},
			"window":         {Source: Window, Deletes: true},
			"window, create": {Source: Window, CreateTables: true},
			"marks":          {Source: Marks, MarkColumn: "sent_at", Shares: 2},
			"marks, create":  {Source: Marks, MarkColumn: "sent_at", CreateTables: true},
		} {
			t.Run(fmt.Sprint(major, " ", name), func(t *testing.T) {
				s := newSite(t, major)
				d.Slot = testkit.Unique("site")
				d.Publication = "p"
				d.Checkpoint = true
				d.Relays = []string{s.newRole()}
				d.Writers = []string{s.newRole()}
				if d.polls() {
					d.Slot += ".poll"
				}
				if d.Source != Messages {
					d.Tables = outboxEvents
				}
				s.reset(d)
				test(s, d)
			})
		}
	}
}

func TestApplyAndPrintAgree(t *testing.T) {
	t.Parallel()
	onSources(t, func(s site, d Desired) {
		s.install(d)
		want := s.catalog()
		for _, item := range s.install(d).Items {
			if item.State != Unchanged {
				s.Errorf("the second run reports %+v", item)
			}
		}
		s.wantCatalog("a second run", want)
		s.reset(d)
		for range 2 {
			s.runScript(d)
			s.wantCatalog("the script", want)
		}
	})
}

func TestInterruptedRunCompletes(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	onSources(t, func(s site, d Desired) {
		d.OlderRows = cmp.Or(d.OlderRows, Ask)
		s.install(d)
		want := s.catalog()
		s.reset(d)
		for n := 1; s.interrupt(d, n); n++ {
			s.install(d)
			s.wantCatalog(fmt.Sprintf("an interruption before step %d", n), want)
			s.reset(d)
		}
	})
}

func connectorOptions() Desired {
	return Desired{Slot: testkit.Unique("site"), Publication: "p", Tables: outboxEvents, Checkpoint: true, Connector: true}
}

func TestConnectorUserGrants(t *testing.T) {
	t.Parallel()
	s := newSite(t, 0)
	d := connectorOptions()
	role := s.newRole()
	for name, run := range map[string]func(Desired){"apply": func(d Desired) { s.install(d) }, "print": s.runScript} {
		runFor := func(user, want string) {
			t.Helper()
			d.ConnectorUser = user
			run(d)
			const sql = "select concat(has_table_privilege(%[1]s, 'walpost.gap', 'insert'), has_table_privilege(%[1]s, 'outbox_events', 'select'))"
			if got := selectOne[string](t, s.db, fmt.Sprintf(sql, pg.QuoteLiteral(role))); got != want {
				t.Errorf("%s: privileges on walpost's tables and the outbox are %s, want %s", name, got, want)
			}
		}
		s.reset(d)
		runFor("missing", "ff")
		runFor(role, "ff") // the tables are not new
		s.reset(d)
		runFor(role, "tf")
	}
}

func TestI9RunningRelayShowsDroppedTables(t *testing.T) {
	t.Parallel()
	s := newSite(t, 0)
	d := connectorOptions()
	s.reset(d)
	s.install(d)
	s.exec("drop schema walpost cascade")
	if report := s.install(d); len(report.Gaps) != 0 || len(report.Warnings) != 1 {
		t.Errorf("without a relay: %+v", report)
	}
	store := checkpoint.NewStore(s.config, d.Slot, "walpost/test")
	defer store.Close(t.Context())
	_, err := store.Claim(t.Context(), checkpoint.Checkpoint{SystemID: "1", Timeline: 1}, "relay")
	must.OK(t, err)
	for _, connection := range []string{"first", "second"} {
		s.exec("drop schema walpost cascade")
		if report := s.install(d); len(report.Gaps) != 1 || report.Gaps[0].Reason != checkpoint.CheckpointMissing {
			t.Errorf("with the relay's %s connection: %+v", connection, report)
		}
		store.Close(t.Context())
		must.OK(t, store.Usable(t.Context()))
	}
}

// TestGapEndsBeforeTheTransaction checks that init does not wait for the flush of its own uncommitted WAL.
func TestGapEndsBeforeTheTransaction(t *testing.T) {
	t.Parallel()
	s := newSite(t, 0)
	d := connectorOptions()
	s.reset(d)
	s.install(d)
	store := checkpoint.NewStore(s.config, d.Slot, "walpost/test")
	defer store.Close(t.Context())
	_, err := store.Claim(t.Context(), checkpoint.Checkpoint{SystemID: "1", Timeline: 1}, "relay")
	must.OK(t, err)
	s.exec("drop schema walpost cascade")
	dropped := selectOne[pglogrepl.LSN](t, s.db, "select pg_current_wal_flush_lsn()::text")
	s.exec(`alter function pg_catalog.pg_current_wal_flush_lsn rename to flushed;
		create function pg_catalog.pg_current_wal_flush_lsn() returns pg_lsn language plpgsql as $$ begin
		  assert pg_current_xact_id_if_assigned() is null, 'called in a transaction that has written';
		  return flushed();
		end $$`)
	if report := s.install(d); len(report.Gaps) != 1 || report.Gaps[0].To < dropped {
		t.Errorf("want one gap that reaches %s: %+v", dropped, report)
	}
}

func TestDeclinedWarningCreatesNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t, 0)
	d := connectorOptions()
	s.reset(d)
	other := testkit.Unique("lake")
	s.exec("create publication everything for all tables")
	s.exec("select pg_create_logical_replication_slot('" + other + "', 'pgoutput')")
	d.Confirm = func(warning *problem.Error) error { return warning }
	_, err := Install(t.Context(), s.config, d)
	if !strings.Contains(fmt.Sprint(err), other) || selectOne[bool](t, s.db, "select to_regnamespace('walpost') is not null") {
		t.Fatalf("got %v, or the schema exists", err)
	}
	d.Confirm = nil
	s.install(d)
	if warning, err := OtherReadersWarning(t.Context(), s.db, other); warning != nil || err != nil {
		t.Errorf("walpost's own slot counts as another reader: %v, %v", warning, err)
	}
}
