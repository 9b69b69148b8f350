package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// setup is a server with a database for each test.
type setup struct {
	srv *pgserver.Server
}

func onServers(t *testing.T, settings map[string]string, f func(t *testing.T, s setup)) {
	for _, major := range testkit.Majors(t) {
		t.Run(strconv.Itoa(major), func(t *testing.T) {
			t.Parallel()
			f(t, setup{testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true, Settings: settings})})
		})
	}
}

func (s setup) config(t *testing.T, database, user string) *pgx.ConnConfig {
	t.Helper()
	cfg, err := pg.ParseDSN(s.srv.DSNAs(database, user, ""))
	must.OK(t, err)
	return cfg
}

func (s setup) exec(t *testing.T, database string, statements ...string) {
	t.Helper()
	conn, err := pgx.ConnectConfig(t.Context(), s.config(t, database, pgserver.Superuser))
	must.OK(t, err)
	defer func() { _ = conn.Close(context.Background()) }()
	for _, statement := range statements {
		testkit.ExecOn(t, conn, statement)
	}
}

// database makes a database.
func (s setup) database(t *testing.T, name string, statements ...string) {
	t.Helper()
	s.exec(t, "postgres", "create database "+name+s.srv.CopyStrategy())
	s.exec(t, name, statements...)
}

const contentsSQL = `
select string_agg(what, ', ' order by what) from (
  select 'table ' || n.nspname || '.' || c.relname as what from pg_class c join pg_namespace n on n.oid = c.relnamespace
   where c.relkind in ('r', 'p') and n.nspname not in ('pg_catalog', 'information_schema')
  union all select 'trigger ' || tgname || ' ' || tgenabled::text from pg_trigger where not tgisinternal
  union all select 'publication ' || pubname || ' ' || pubinsert::text || ' ' || pubupdate::text || ' ' || pubviaroot::text from pg_publication
  union all select 'function ' || p.proname from pg_proc p join pg_namespace n on n.oid = p.pronamespace where n.nspname = 'walpost'
  union all select 'slot ' || slot_name || ' ' || plugin from pg_replication_slots where database = current_database()) as contents`

// contents says what there is in a database.
func (s setup) contents(t *testing.T, database string) string {
	t.Helper()
	conn, err := pg.Connect(t.Context(), s.config(t, database, pgserver.Superuser), "walpost/test")
	must.OK(t, err)
	defer func() { _ = conn.Close(context.Background()) }()
	var contents *string
	must.OK(t, conn.QueryRow(t.Context(), contentsSQL).Scan(&contents))
	if contents == nil {
		return ""
	}
	return *contents
}

var outboxEvents = []catalog.Table{{Schema: "public", Name: "outbox_events"}}

// needsPayload stands for the mapping of columns.
func needsPayload(def *catalog.Definition) error {
	if slices.ContainsFunc(def.Columns, func(c catalog.Column) bool { return c.Name == "payload" }) {
		return nil
	}
	return &pg.Error{Text: "table " + def.String() + ": no column payload", Fix: problem.Plain("map the columns")}
}

func options(name string) Desired {
	return Desired{Slot: name, Publication: name, Tables: outboxEvents, CreateTables: true, Failover: true, CheckTable: needsPayload}
}

func pollOptions(name string) Desired {
	d := options(name)
	d.Source = Window
	return d
}

func states(r *Report) (list []string) {
	for _, s := range r.Items {
		list = append(list, fmt.Sprintf("%s %s %s", s.Name, s.Object, s.State))
	}
	return list
}

func TestRunTwice(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.database(t, "app")
		cfg := s.config(t, "app", pgserver.Superuser)
		r, err := Install(t.Context(), cfg, options("orders"))
		if err != nil {
			t.Fatal(twoLines(err))
		}
		if want := []string{"table public.outbox_events created", "publication orders created", "slot orders created"}; !cmp.Equal(states(r), want) {
			t.Error(cmp.Diff(states(r), want))
		}
		if r.StartLSN == "" {
			t.Error("the position where the slot begins is not said")
		}
		const want = "function append_only, publication orders true false true, slot orders pgoutput, table public.outbox_events, " +
			"trigger walpost_append_only A, trigger walpost_append_only_truncate A"
		if got := s.contents(t, "app"); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		r, err = Install(t.Context(), cfg, options("orders"))
		if err != nil {
			t.Fatal(twoLines(err))
		}
		if want := []string{"table public.outbox_events unchanged", "publication orders unchanged", "slot orders unchanged"}; !cmp.Equal(states(r), want) {
			t.Error(cmp.Diff(states(r), want))
		}
		if got := s.contents(t, "app"); got != want || r.StartLSN != "" {
			t.Errorf("the second run changed something: %s", got)
		}

		conn, err := pg.Connect(t.Context(), cfg, "walpost/test")
		must.OK(t, err)
		defer func() { _ = conn.Close(context.Background()) }()
		info, err := slot.Inspect(t.Context(), conn, "orders")
		must.OK(t, err)
		if got := info.Failover != nil && *info.Failover; got != (s.srv.Major() >= 17) {
			t.Errorf("failover is %v", info.Failover)
		}
	})
}

// The guard holds, also for a session that skips ordinary triggers, and lets
// the cleaner delete.
func TestAppendOnly(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		for _, payload := range Payloads {
			name := "app_" + payload
			s.database(t, name)
			opt := options(name)
			opt.Payload = payload
			cfg := s.config(t, name, pgserver.Superuser)
			if _, err := Install(t.Context(), cfg, opt); err != nil {
				t.Fatal(twoLines(err))
			}
			conn, err := pgx.ConnectConfig(t.Context(), cfg)
			must.OK(t, err)
			defer func() { _ = conn.Close(context.Background()) }()
			const insert = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
				values (gen_random_uuid(), 'order', 'o-1', 'order_placed', '{}', now())`
			for _, try := range []struct{ statement, state string }{
				{insert, ""},
				{"update outbox_events set event_type = 'x'", "23001"},
				{"truncate outbox_events", "23001"},
				{"set session_replication_role = replica", ""},
				{"update outbox_events set event_type = 'x'", "23001"},
				{"truncate outbox_events", "23001"},
				{"set session_replication_role = origin", ""},
				{strings.Replace(insert, "'o-1'", "''", 1), "23514"},
				{strings.Replace(insert, "'order',", "repeat('x', 201),", 1), "23514"},
				{strings.NewReplacer("occurred_at)", "occurred_at, created_at)", "now())", "now(), 'infinity')").Replace(insert), "23514"},
				{"delete from outbox_events", ""},
			} {
				_, err := conn.Exec(t.Context(), try.statement)
				if got := pg.SQLState(err); got != try.state {
					t.Errorf("%s: %s: got %v, want SQLSTATE %q", payload, try.statement, err, try.state)
				}
			}
		}
	})
}

// What SQL prints does what Run does.
func TestSQLFits(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.database(t, "app")
		opt := options("orders")
		opt.Tables = []catalog.Table{{Schema: "public", Name: "outbox_events"}, {Schema: "public", Name: "Out Box"}}
		opt.Failover = s.srv.Major() >= 17
		sql, _, err := Script(opt)
		must.OK(t, err)
		transaction, slotSQL, ok := strings.Cut(sql, "\ncommit;\n")
		if !ok {
			t.Fatalf("no commit in %s", sql)
		}
		conn, err := pg.ConnectReplication(t.Context(), &s.config(t, "app", pgserver.Superuser).Config)
		must.OK(t, err)
		defer func() { _ = conn.Close(context.Background()) }()
		for _, part := range []string{transaction + "\ncommit;", slotSQL} {
			if _, err := conn.Exec(t.Context(), part).ReadAll(); err != nil {
				t.Fatalf("%s: %v", part, err)
			}
		}
		r, err := Install(t.Context(), s.config(t, "app", pgserver.Superuser), opt)
		if err != nil {
			t.Fatal(twoLines(err))
		}
		for _, step := range r.Items {
			if step.State != Unchanged || step.Note != "" {
				t.Errorf("%+v", step)
			}
		}
	})
}

// What is printed is the text that applications have, too.
func TestSQLIsThatOfTheLibrary(t *testing.T) {
	t.Parallel()
	text, _, err := Script(options("orders"))
	must.OK(t, err)
	list, err := outbox.Statements(outbox.SchemaOptions{Parts: outbox.Guard | outbox.Table, Table: "public.outbox_events"})
	must.OK(t, err)
	for _, s := range list {
		if !strings.Contains(text, s+";\n") {
			t.Errorf("walpost init does not have\n%s", s)
		}
	}
}

// TestConsumerSQLUpgrades: what is printed for a consumer brings the functions, also into a
// database that has those of an older version, or none.
func TestConsumerSQLUpgrades(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.database(t, "billing")
		sql, err := ConsumerScript("")
		must.OK(t, err)
		conn, err := pgx.ConnectConfig(t.Context(), s.config(t, "billing", pgserver.Superuser))
		must.OK(t, err)
		defer func() { _ = conn.Close(context.Background()) }()
		for _, text := range []string{sql, "drop function receive_record, walpost_key", sql, "drop function receive_record, walpost_key"} {
			if _, err := conn.PgConn().Exec(t.Context(), text).ReadAll(); err != nil {
				t.Errorf("%.40s: %v", text, err)
			}
		}
	})
}

// TestSQLInAnyOrder: the printed statements work before or after a service that migrates and
// writes, and any number of times. When they fail, no unused slot is left that would hold WAL.
func TestSQLInAnyOrder(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		print := func(database string, opt Desired) error {
			t.Helper()
			opt.Failover, opt.Checkpoint = s.srv.Major() >= 17, true
			sql, _, err := Script(opt)
			must.OK(t, err)
			conn, err := pgx.ConnectConfig(t.Context(), s.config(t, database, pgserver.Superuser))
			must.OK(t, err)
			defer func() { _ = conn.Close(context.Background()) }()
			// psql goes on after an error.
			transaction, slotSQL, _ := strings.Cut(sql, "\ncommit;\n")
			_, failed := conn.PgConn().Exec(t.Context(), transaction+"\ncommit;").ReadAll()
			_, _ = conn.PgConn().Exec(t.Context(), "rollback").ReadAll()
			_, err = conn.PgConn().Exec(t.Context(), slotSQL).ReadAll()
			return errors.Join(failed, err)
		}
		write := func(database string) {
			t.Helper()
			conn, err := pgx.ConnectConfig(t.Context(), s.config(t, database, pgserver.Superuser))
			must.OK(t, err)
			defer func() { _ = conn.Close(context.Background()) }()
			if _, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{}); err != nil {
				t.Fatal(err)
			}
			must.OK(t, pgx.BeginFunc(t.Context(), conn, func(tx pgx.Tx) error {
				return outbox.Write(t.Context(), tx, &outbox.Event{AggregateType: "order", AggregateID: database, Type: "placed", Payload: struct{}{}})
			}))
		}
		for name, steps := range map[string][]func(string) error{
			"service_first": {func(d string) error { write(d); return nil }, func(d string) error { return print(d, options(d)) }},
			"dba_first":     {func(d string) error { return print(d, options(d)) }, func(d string) error { write(d); return nil }},
		} {
			s.database(t, name)
			steps = append(steps, steps...)
			for i, step := range steps {
				if err := step(name); err != nil {
					t.Errorf("%s, step %d: %v", name, i, err)
				}
			}
			if got := s.contents(t, name); !strings.Contains(got, "publication "+name) || !strings.Contains(got, "slot "+name) {
				t.Errorf("%s: %s", name, got)
			}
		}
		s.database(t, "nothing")
		opt := options("nothing")
		opt.CreateTables = false
		if err := print("nothing", opt); err == nil {
			t.Error("there is no table, and no error")
		}
		if got := s.contents(t, "nothing"); strings.Contains(got, "slot") {
			t.Errorf("after an error there is %s", got)
		}
	})
}

func twoLines(err error) string {
	if err == nil {
		return "no error"
	}
	return fmt.Sprintf("error: %s\nhint: %s", err, problem.Hint(err))
}

// TestCreatedTableMatchesTheConfiguration: what is made must do for the relay.
func TestCreatedTableMatchesTheConfiguration(t *testing.T) {
	t.Parallel()
	opt := Desired{
		Slot: "orders", Publication: "orders", Tables: []catalog.Table{{Schema: "public", Name: "events"}}, CreateTables: true,
		CheckTable: func(def *catalog.Definition) error {
			for _, c := range def.Columns {
				if c.Name == "uid" {
					return nil
				}
			}
			return errors.New("no column uid")
		},
	}
	if _, _, err := Script(opt); err == nil || !strings.Contains(err.Error(), "no column uid") {
		t.Errorf("got %v", err)
	}
}
