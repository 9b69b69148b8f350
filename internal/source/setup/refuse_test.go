package setup

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
)

const outboxTable = "create table outbox_events (event_id uuid primary key, aggregate_type text, aggregate_id text, event_type text, payload jsonb)"

// What does not fit is refused in two lines, and nothing is changed.
func TestRunRefuses(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.exec(t, "postgres", "create role app login", "create role owner login replication", "create role relay login replication")
		denied := "permission denied to start WAL sender"
		if s.srv.Major() < 16 {
			denied = "must be superuser or replication role to start walsender"
		}
		for name, tc := range map[string]struct {
			prepare []string
			user    string
			from    int // the first version that has it
			create  bool
			kind    error
			want    string
		}{
			"no_table": {
				kind: catalog.ErrTable,
				want: "error: table public.outbox_events does not exist\n" +
					"hint: create it with \"walpost init --create-table\", or name the outbox table with --table; names are case sensitive",
			},
			"missing_column": {
				prepare: []string{"create table outbox_events (id int)"}, kind: catalog.ErrTable,
				want: "error: table public.outbox_events: no column payload\nhint: map the columns",
			},
			"unlogged": {
				prepare: []string{outboxTable, "alter table outbox_events set unlogged"}, kind: catalog.ErrTable,
				want: "error: table public.outbox_events is unlogged or temporary: its changes never reach the WAL\n" +
					`hint: alter table "public"."outbox_events" set logged`,
			},
			"wide_publication": {
				prepare: []string{outboxTable, "create publication wide_publication for table outbox_events"}, kind: catalog.ErrPublication,
				want: "error: publication \"wide_publication\" publishes insert, update, delete, truncate: only an insert is an event\n" +
					`hint: alter publication "wide_publication" set (publish = 'insert'), or choose another name with --publication`,
			},
			"all_tables": {
				prepare: []string{outboxTable, "create publication all_tables for all tables with (publish = 'insert')"}, kind: catalog.ErrPublication,
				want: "error: publication \"all_tables\" is for all tables: it publishes more than the outbox\n" +
					"hint: choose another name with --publication: the outbox tables can be in several publications",
			},
			"other_table": {
				prepare: []string{
					outboxTable, "create table orders (id int)", "create table items (id int)",
					"create publication other_table for table outbox_events, orders, items with (publish = 'insert')",
				},
				kind: catalog.ErrPublication,
				want: "error: publication \"other_table\" publishes tables that are not configured as outboxes: public.items, public.orders\n" +
					`hint: alter publication "other_table" drop table "public"."items", name them with --table, or choose another name with --publication`,
			},
			"other_publication": {
				prepare: []string{outboxTable, "create publication other_publication with (publish = 'insert')"}, kind: catalog.ErrPublication,
				want: "error: table public.outbox_events is not in publication \"other_publication\"\n" +
					`hint: alter publication "other_publication" add table "public"."outbox_events"; rows written meanwhile are shown as a gap; grant the relay SELECT on the table first, to publish them before newer events`,
			},
			"publication_of_no_table": {
				prepare: []string{"create publication publication_of_no_table with (publish = 'insert')"}, create: true, kind: catalog.ErrPublication,
				want: "error: publication \"publication_of_no_table\" already exists without table public.outbox_events, which does not exist\n" +
					"hint: choose another name with --publication",
			},
			"publication_of_another": {
				prepare: []string{"create table moved (id int)", "create publication publication_of_another for table moved with (publish = 'insert')"}, create: true, kind: catalog.ErrPublication,
				want: "error: publication \"publication_of_another\" already exists without table public.outbox_events, which does not exist\n" +
					"hint: if public.moved, which it publishes, is the outbox: --table public.moved; if not, choose another name with --publication",
			},
			"row_filter": {
				from:    15,
				prepare: []string{outboxTable, "create publication row_filter for table outbox_events where (event_type <> 'x') with (publish = 'insert')"},
				kind:    catalog.ErrPublication,
				want: "error: publication \"row_filter\" has a row filter on public.outbox_events: events that it hides would be lost\n" +
					`hint: publish the whole table: begin; alter publication "row_filter" drop table "public"."outbox_events"; alter publication "row_filter" add table "public"."outbox_events"; commit`,
			},
			"column_list": {
				from:    15,
				prepare: []string{outboxTable, "create publication column_list for table outbox_events (event_id, event_type) with (publish = 'insert')"},
				kind:    catalog.ErrPublication,
				want: "error: publication \"column_list\" leaves out columns of public.outbox_events: aggregate_type, aggregate_id, payload\n" +
					`hint: publish the whole table: begin; alter publication "column_list" drop table "public"."outbox_events"; alter publication "column_list" add table "public"."outbox_events"; commit; rows written meanwhile are shown as a gap`,
			},
			"other_plugin": {
				prepare: []string{outboxTable, "select pg_create_logical_replication_slot('other_plugin', 'test_decoding')"}, kind: catalog.ErrUnfit,
				want: "error: slot \"other_plugin\" uses plugin \"test_decoding\", not pgoutput: another program may own it\n" +
					"hint: choose another name with --slot; to remove an unused slot, see docs/operator-commands.md#drain-and-drop",
			},
			"no_replication": {
				prepare: []string{outboxTable}, user: "app", kind: catalog.ErrDenied,
				want: "error: connect to PostgreSQL at " + s.srv.Addr() + ": " + denied + " (SQLSTATE 42501)\n" +
					`hint: alter role "app" replication; on a managed service grant the provider's replication role instead; ` +
					`or have an administrator run the output of "walpost init --print"`,
			},
			"not_the_owner": {
				prepare: []string{outboxTable, "grant create on database not_the_owner to relay"}, user: "relay", kind: catalog.ErrDenied,
				want: "error: create publication not_the_owner: ERROR: must be owner of table outbox_events (SQLSTATE 42501)\n" +
					`hint: nothing was changed; run the output of "walpost init --print" as the owner of the tables, with the CREATE privilege on the database`,
			},
			"no_create": {
				prepare: []string{outboxTable, "alter table outbox_events owner to owner"}, user: "owner", kind: catalog.ErrDenied,
				want: "error: create publication no_create: ERROR: permission denied for database no_create (SQLSTATE 42501)\n" +
					`hint: nothing was changed; run the output of "walpost init --print" as the owner of the tables, with the CREATE privilege on the database`,
			},
			"no_create_for_tables": {
				user: "owner", create: true, kind: catalog.ErrDenied,
				want: "error: create table public.outbox_events: ERROR: permission denied for database no_create_for_tables (SQLSTATE 42501)\n" +
					`hint: nothing was changed; run the output of "walpost init --print" as the owner of the tables, with the CREATE privilege on the database`,
			},
		} {
			if s.srv.Major() < tc.from {
				continue
			}
			s.database(t, name, tc.prepare...)
			before := s.contents(t, name)
			opt := options(name)
			opt.CreateTables = tc.create
			if tc.user == "" {
				tc.user = pgserver.Superuser
			}
			_, err := Install(t.Context(), s.config(t, name, tc.user), opt)
			if got := twoLines(err); got != tc.want || !errors.Is(err, tc.kind) {
				t.Errorf("%s:\ngot  %s\nwant %s", name, got, tc.want)
			}
			if after := s.contents(t, name); after != before {
				t.Errorf("%s: something was changed: %s", name, after)
			}
		}
	})
}

// TestRunFailsAfterAChange: the publication is made before the statement that fails, so the hint must not say that nothing was changed.
func TestRunFailsAfterAChange(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.database(t, "late", outboxTable, "create schema walpost")
		s.exec(t, "late", checkpoint.Statements()...)
		testkit.ExecOn(t, testkit.Connect(t, s.srv.DSN("late")), "begin; lock table walpost.checkpoint in share mode")
		before, opt := s.contents(t, "late"), options("late")
		opt.CreateTables, opt.Original = false, true
		_, err := Install(t.Context(), s.config(t, "late", pgserver.Superuser), opt)
		if !pg.IsLocked(err) || s.contents(t, "late") == before {
			t.Fatalf("want a new publication, and then the end of a wait for a lock: %v", err)
		}
		if hint := problem.Hint(err); hint == "" || strings.Contains(hint, "nothing was changed") {
			t.Errorf("hint %q", hint)
		}
	})
}

func TestRunWithoutLogicalWAL(t *testing.T) {
	t.Parallel()
	// The role may not replicate either; what is named is wal_level.
	onServers(t, map[string]string{"wal_level": "minimal", "max_wal_senders": "0"}, func(t *testing.T, s setup) {
		s.database(t, "app", "create role app login")
		_, err := Install(t.Context(), s.config(t, "app", "app"), options("orders"))
		want := "error: wal_level is \"minimal\", and logical replication needs \"logical\"\n" +
			"hint: alter system set wal_level = logical, then restart the server; on a managed service, use the provider's parameter instead"
		if got := twoLines(err); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		if got := s.contents(t, "app"); got != "" {
			t.Errorf("something was changed: %s", got)
		}
	})
}

func TestRunWithoutAFreeSlot(t *testing.T) {
	t.Parallel()
	onServers(t, map[string]string{"max_replication_slots": "1"}, func(t *testing.T, s setup) {
		s.database(t, "app", "select pg_create_physical_replication_slot('backup')")
		_, err := Install(t.Context(), s.config(t, "app", pgserver.Superuser), options("orders"))
		want := "error: no replication slot is free: 1 of 1 are used (max_replication_slots)\n" +
			"hint: raise max_replication_slots and restart the server; to remove an unused slot instead, see docs/operator-commands.md#drain-and-drop"
		if got := twoLines(err); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		if got := s.contents(t, "app"); got != "" {
			t.Errorf("something was changed: %s", got)
		}
	})
}

func TestOptions(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		change func(*Desired)
		want   string
	}{
		"payload": {
			func(o *Desired) { o.Payload = "xml; drop table x" },
			"error: \"xml; drop table x\" is not a supported payload type\nhint: choose one of jsonb, json, text, bytea",
		},
		"slot": {
			func(o *Desired) { o.Slot = "My-Slot" },
			"error: \"My-Slot\" is not a valid slot name\nhint: use at most 63 lowercase letters, digits and underscores",
		},
		"publication": {
			func(o *Desired) { o.Publication = "" },
			"error: \"\" is not a valid publication name\nhint: use a name of 1 to 63 bytes",
		},
		"polled tables": {
			func(o *Desired) { *o = Desired{Source: Window} },
			"error: polling requires exactly one table\nhint: ",
		},
		"tables": {
			func(o *Desired) { o.Tables = nil },
			"error: no outbox table is configured\nhint: name one with --table",
		},
	} {
		opt := options("orders")
		tc.change(&opt)
		_, _, err := Script(opt)
		if got := twoLines(err); got != tc.want {
			t.Errorf("%s:\ngot  %s\nwant %s", name, got, tc.want)
		}
	}
}
