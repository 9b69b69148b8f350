package catalog

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/internal/slottest"
)

const outbox = "(event_id uuid primary key, aggregate_type text, aggregate_id text, event_type text, payload jsonb)"

func TestCheckPublication(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn,
			"create table events "+outbox,
			`create schema "My-App"`, `create table "My-App"."Out.Box" `+outbox,
			"create table parts (id int, event_id uuid) partition by range (id)",
			"create table parts_1 partition of parts for values from (0) to (10)",
			"create table empty_parts (id int) partition by range (id)",
			"create unlogged table volatile (id int)",
			"create table mixed (id int) partition by range (id)", "create table mixed_2 partition of mixed for values from (10) to (20)",
			"create unlogged table mixed_1 partition of mixed for values from (0) to (10)",
			"create foreign data wrapper nowhere", "create server nowhere foreign data wrapper nowhere",
			"create table far (id int) partition by range (id)", "create foreign table far_1 partition of far for values from (0) to (10) server nowhere",
			"create view seen as select 1 as id",
			"create table other (id int)",
			`create publication "Pub-1" for table events, "My-App"."Out.Box", parts, empty_parts with (publish = 'insert')`,
			"create publication updates for table events with (publish = 'update')",
			"create publication leaf for table parts_1 with (publish = 'insert')",
			"create publication everything for all tables")
		publication := Table{"public", "events"}
		for name, tc := range map[string]struct {
			publication string
			table       Table
			kind        error
			text, hint  string
		}{
			"fine":              {"Pub-1", publication, nil, "", ""},
			"quoted":            {"Pub-1", Table{"My-App", "Out.Box"}, nil, "", ""},
			"partitioned":       {"Pub-1", Table{"public", "parts"}, nil, "", ""},
			"without partition": {"Pub-1", Table{"public", "empty_parts"}, nil, "", ""},
			"one partition":     {"Pub-1", Table{"public", "parts_1"}, nil, "", ""},
			"all tables":        {"everything", publication, nil, "", ""},
			"all, partitioned":  {"everything", Table{"public", "parts"}, nil, "", ""},
			"missing": {
				"nothing", publication, ErrPublication, `publication "nothing" does not exist`,
				`run "walpost init" to create or recreate the publication; rows written meanwhile are backfilled from the table, so grant the relay SELECT on it first`,
			},
			"wrong case": {
				"pub-1", publication, ErrPublication, `publication "pub-1" does not exist`,
				`run "walpost init" to create or recreate the publication; rows written meanwhile are backfilled from the table, so grant the relay SELECT on it first`,
			},
			"no inserts": {
				"updates", publication, ErrPublication, `publication "updates" does not publish inserts`,
				`alter publication "updates" set (publish = 'insert'); rows written meanwhile are shown as a gap`,
			},
			"not in it": {
				"Pub-1", Table{"public", "other"}, ErrPublication, `table public.other is not in publication "Pub-1"`,
				`alter publication "Pub-1" add table "public"."other"; rows written meanwhile are shown as a gap; grant the relay SELECT on the table first, to publish them before newer events`,
			},
			"only a partition": {
				"leaf", Table{"public", "parts"}, ErrPublication, `table public.parts is not in publication "leaf"`,
				`alter publication "leaf" add table "public"."parts"; rows written meanwhile are shown as a gap; grant the relay SELECT on the table first, to publish them before newer events`,
			},
			"no table": {
				"Pub-1", Table{"public", "Events"}, ErrTable, `table public."Events" does not exist`,
				`create it with "walpost init --create-table", or name the outbox table with --table; names are case sensitive`,
			},
			"unlogged": {
				"everything", Table{"public", "volatile"}, ErrTable, `table public.volatile is unlogged or temporary: its changes never reach the WAL`,
				`alter table "public"."volatile" set logged`,
			},
			"unlogged partition": {
				"everything", Table{"public", "mixed"}, ErrTable, `partition public.mixed_1 of public.mixed is unlogged: rows that are written to it never reach the WAL`,
				`alter table "public"."mixed_1" set logged; rows written meanwhile are shown as a gap`,
			},
			"foreign partition": {
				"everything", Table{"public", "far"}, ErrTable, `partition public.far_1 of public.far is a foreign table: rows that are written to it never reach the WAL`,
				`if it is an archive, detach it: alter table "public"."far" detach partition "public"."far_1"; if events are written to it, replace it with an ordinary partition: ` +
					`begin; alter table "public"."far" detach partition "public"."far_1"; create table "public"."far_1_logged" partition of "public"."far" FOR VALUES FROM (0) TO (10); ` +
					`insert into "public"."far" overriding system value select * from "public"."far_1"; commit`,
			},
			"view": {
				"everything", Table{"public", "seen"}, ErrTable, `public.seen is not a table`,
				"specify the underlying table: views and foreign tables cannot be published",
			},
		} {
			published, err := CheckPublication(t.Context(), conn, tc.publication, []Table{tc.table})
			if tc.kind == nil {
				if err != nil || len(published.Tables) != 1 || published.Tables[0].OID == 0 || !published.Insert {
					t.Errorf("%s: %+v, %v", name, published, err)
				}
				continue
			}
			e, ok := Definite(err)
			if !ok || !errors.Is(err, tc.kind) || e.Error() != tc.text || problem.Hint(e) != tc.hint {
				t.Errorf("%s:\ngot  %s\nwant %s\n     %s", name, slottest.TwoLines(err), tc.text, tc.hint)
			}
		}
		p, err := CheckPublication(t.Context(), conn, "Pub-1", []Table{publication, {"public", "parts"}})
		must.OK(t, err)
		others, err := OtherTables(t.Context(), conn, p)
		if want := []Table{{"My-App", "Out.Box"}}; err != nil || !cmp.Equal(others, want) {
			t.Errorf("other tables %v, %v, want %v", others, err, want)
		}
	})
}

// Row filters, column lists and publications of schemas exist from 15 on.
func TestCheckPublicationFrom15(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		if srv.Major() < 15 {
			return
		}
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn,
			"create table events "+outbox,
			"create table parts (id int, event_id uuid) partition by range (id)",
			"create table parts_1 partition of parts for values from (0) to (10)",
			"create publication filtered for table events where (event_type <> 'x') with (publish = 'insert')",
			"create publication few for table events (payload, event_id) with (publish = 'insert')",
			"create publication of_schema for tables in schema public with (publish = 'insert')",
			"create publication leaf for table parts, parts_1 where (id > 3) with (publish = 'insert')")
		_, err := CheckPublication(t.Context(), conn, "filtered", []Table{{"public", "events"}})
		if want := "error: publication \"filtered\" has a row filter on public.events: events that it hides would be lost\n" +
			`hint: publish the whole table: begin; alter publication "filtered" drop table "public"."events"; alter publication "filtered" add table "public"."events"; commit`; slottest.TwoLines(err) != want {
			t.Errorf("got  %s\nwant %s", slottest.TwoLines(err), want)
		}
		if _, err := CheckPublication(t.Context(), conn, "leaf", []Table{{"public", "parts"}}); !errors.Is(err, ErrPublication) {
			t.Errorf("a filter on a partition: %v", err)
		}
		p, err := CheckPublication(t.Context(), conn, "few", []Table{{"public", "events"}})
		must.OK(t, err)
		if want := []string{"event_id", "payload"}; !cmp.Equal(p.Tables[0].Columns, want) {
			t.Errorf("columns %v, want %v", p.Tables[0].Columns, want)
		}
		if err := CheckComplete(t.Context(), conn, p, nil); !errors.Is(err, ErrPublication) || !strings.Contains(err.Error(), "leaves out columns of public.events: ") {
			t.Errorf("a column list: %v", err)
		}
		if _, err := CheckPublication(t.Context(), conn, "of_schema", []Table{{"public", "events"}, {"public", "parts"}}); err != nil {
			t.Error(slottest.TwoLines(err))
		}
	})
}

func TestPublishedChanged(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		tables := []Table{{"public", "events"}, {"public", "parts"}}
		slottest.Exec(t, conn, "create role heir")
		reset := []string{
			"drop publication if exists p", "drop table if exists events, parts",
			"create table events (id int primary key, t text)", "create table parts (id int, t text) partition by range (id)",
			"create publication p for table events, parts with (publish = 'insert')",
		}
		for name, tc := range map[string]struct {
			change []string
			kind   error
			text   string
		}{
			"nothing":       {nil, nil, ""},
			"new partition": {[]string{"create table parts_1 partition of parts for values from (0) to (10)"}, nil, ""},
			"new column":    {[]string{"alter table events add column x int"}, nil, ""},
			"new member":    {[]string{"create table more (id int)", "alter publication p add table more", "drop table more"}, nil, ""},
			"upkeep":        {upkeep, nil, ""},
			"partition that was unlogged": {
				[]string{"create unlogged table parts_1 partition of parts for values from (0) to (10)", "alter table parts_1 set logged"},
				ErrTable, "partition public.parts_1 of public.parts was rewritten, and may have been unlogged",
			},
			"partition with a column of another type": {
				[]string{"create table parts_1 partition of parts for values from (0) to (10)", "alter table parts alter t type varchar(9)"}, nil, "",
			},
			"new owner of the tables":                   {[]string{"alter table events owner to heir", "vacuum full events", "alter table parts owner to heir"}, nil, ""},
			"new built-in owner of a partitioned table": {[]string{"alter table parts owner to pg_monitor"}, nil, ""},
			"another name after a new owner": {
				[]string{"alter table parts owner to heir", "alter table parts rename to old", "alter table old rename to parts"},
				ErrTable, "table public.parts had another name for a while: rows that were written to another table while that had the name public.parts are not published",
			},
			"new owner of the publication":          {[]string{"alter publication p owner to heir"}, nil, ""},
			"new built-in owner of the publication": {[]string{"alter publication p owner to pg_monitor"}, nil, ""},
			"inserts off and on after a new owner": {
				[]string{"alter publication p owner to heir", "alter publication p set (publish = 'delete')", "alter publication p set (publish = 'insert')"},
				ErrPublication, `publication "p" was altered, and may not have published all inserts in between`,
			},
			"partition that was detached": {
				[]string{"create table parts_1 partition of parts for values from (0) to (10)", "alter table parts detach partition parts_1", "drop table parts_1"}, nil, "",
			},
			"another table in its place": {
				[]string{"alter table events rename to old", "create table events (id int)", "alter table events rename to failed", "alter table old rename to events", "drop table failed"},
				ErrTable, "table public.events had another name for a while: rows that were written to another table while that had the name public.events are not published",
			},
			// Nothing tells whether it was one change or two, with inserts off in between.
			"updates too": {
				[]string{"alter publication p set (publish = 'insert, update')"},
				ErrPublication, `publication "p" was altered, and may not have published all inserts in between`,
			},
			"inserts off and on": {
				[]string{"alter publication p set (publish = 'delete')", "alter publication p set (publish = 'insert')"},
				ErrPublication, `publication "p" was altered, and may not have published all inserts in between`,
			},
			"table made anew in one transaction": {
				[]string{"begin", "drop table events", "create table events (id int)", "alter publication p add table events", "commit"}, nil, "",
			},
			"the same, written later": {
				[]string{
					"begin", "drop table events", "create table events (id int)", "alter publication p add table events", "insert into events values (1)", "commit",
					"insert into events values (2)",
				}, nil, "",
			},
			"the same, written before it was published": {
				[]string{
					"begin", "drop table events", "create table events (id int)", "insert into events values (1)", "alter publication p add table events", "commit",
				},
				ErrTable, "another table has replaced public.events",
			},
			"publication made anew": {
				[]string{"drop publication p", "create publication p for table events, parts with (publish = 'insert')"},
				ErrPublication, `publication "p" was dropped and recreated`,
			},
			"taken out and put back": {
				[]string{"alter publication p drop table events", "alter publication p add table events"},
				ErrPublication, `table public.events was removed from publication "p" and put back`,
			},
			"table made anew": {
				[]string{"drop table events", "create table events (id int)", "alter publication p add table events"},
				ErrTable, "another table has replaced public.events",
			},
			"other partition mode": {
				[]string{"alter publication p set (publish_via_partition_root = true)"},
				ErrPublication, `publish_via_partition_root of publication "p" is now true`,
			},
		} {
			slottest.Exec(t, conn, reset...)
			before, err := CheckPublication(t.Context(), conn, "p", tables)
			if err != nil {
				t.Fatal(slottest.TwoLines(err))
			}
			slottest.Exec(t, conn, tc.change...)
			after, err := CheckPublication(t.Context(), conn, "p", tables)
			if err != nil {
				t.Fatal(slottest.TwoLines(err))
			}
			// A relay compares while it runs, and with what an earlier one left.
			for _, err := range []error{before.Changed(after), after.ChangedSince(before.Mark())} {
				if !errors.Is(err, tc.kind) || (err != nil && err.Error() != tc.text) {
					t.Errorf("%s: got %v, want %s", name, err, tc.text)
				}
			}
		}
	})
}

// TestDroppedTableOfAConnector: its lists may select partitions one by one, of which the oldest are dropped. The relay
// goes on with the others.
func TestDroppedTableOfAConnector(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table january (id int)", "create table february (id int)", "create publication p for table january, february")
		tables := []Table{{"public", "january"}, {"public", "february"}}
		look := func(connector bool) (*Published, error) {
			return Coverage{Publication: "p", Named: tables, Connector: connector}.check(t.Context(), conn)
		}
		before, err := look(true)
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		slottest.Exec(t, conn, "drop table january")
		if _, err := look(false); !errors.Is(err, ErrTable) {
			t.Errorf("a table that is named in our own configuration is gone: %v", err)
		}
		after, err := look(true)
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		if err := errors.Join(before.Changed(after), after.ChangedSince(before.Mark())); err != nil {
			t.Error(slottest.TwoLines(err))
		}
		slottest.Exec(t, conn, "begin", "create table january (id int)", "alter publication p add table january", "commit", "insert into january values (1)")
		again, err := look(true)
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		if err := after.Changed(again); err != nil {
			t.Errorf("a table that was made again, and published from its first row on: %v", err)
		}
		slottest.Exec(t, conn, "drop table january", "create table january (id int)", "insert into january values (1)", "alter publication p add table january")
		if again, err = look(true); err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		if err := after.Changed(again); !errors.Is(err, ErrTable) {
			t.Errorf("a table that was made again, and had a row before it was published: %v", err)
		}
		slottest.Exec(t, conn, "drop table january, february")
		if _, err := look(true); !errors.Is(err, ErrTable) {
			t.Errorf("no table is left: %v", err)
		}
	})
}

// upkeep loses no row.
var upkeep = []string{
	"vacuum full events", "vacuum freeze events", "analyze events", "cluster events using events_pkey", "truncate events", "create index on events (t)",
	"grant select on events to public", "alter table events set (fillfactor = 50)", "alter table events owner to pg_monitor",
}

// TestI9AlteredForAWhile: a publication of all tables, or of a schema, leaves out what was
// written while the table was unlogged, or in another schema.
func TestI9AlteredForAWhile(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create schema elsewhere")
		for _, publication := range []string{"all tables", "tables in schema public"} {
			if strings.Contains(publication, "schema") && srv.Major() < 15 {
				continue
			}
			slottest.Exec(t, conn, "drop publication if exists p", "create publication p for "+publication)
			for name, tc := range map[string]struct {
				change []string
				text   string
			}{
				"upkeep":   {upkeep, ""},
				"unlogged": {[]string{"alter table events set unlogged", "alter table events set logged"}, "table public.events was rewritten, and may have been unlogged"},
				"schema": {
					[]string{"alter table events set schema elsewhere", "alter table elsewhere.events set schema public"},
					map[bool]string{false: "table public.events had another name, or was in another schema, for a while"}[publication == "all tables"],
				},
				"without the schema": {
					[]string{"alter publication p drop tables in schema public", "alter publication p add tables in schema public"},
					`table public.events was removed from publication "p" and put back`,
				},
			} {
				if name == "without the schema" && publication == "all tables" {
					continue
				}
				slottest.Exec(t, conn, "drop table if exists events", "create table events (id int primary key, t text)")
				before, err := CheckPublication(t.Context(), conn, "p", []Table{{"public", "events"}})
				if err != nil {
					t.Fatal(slottest.TwoLines(err))
				}
				slottest.Exec(t, conn, tc.change...)
				after, err := CheckPublication(t.Context(), conn, "p", []Table{{"public", "events"}})
				if err != nil {
					t.Fatal(slottest.TwoLines(err))
				}
				if err := after.ChangedSince(before.Mark()); (err == nil) != (tc.text == "") || err != nil && err.Error() != tc.text {
					t.Errorf("%s, %s: got %v, want %q", publication, name, err, tc.text)
				}
			}
		}
	})
}

// TestSwappedWhileLooking: another table takes the place of the outbox between two statements of a
// look. What is told is of one table, so that nothing seems to have had another name.
func TestSwappedWhileLooking(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int)", "create publication p for table events")
		cfg, err := pgx.ParseConfig(srv.DSN("app"))
		must.OK(t, err)
		swap := &before{statement: alteredSQL}
		cfg.Tracer = swap
		looking, err := pgx.ConnectConfig(t.Context(), cfg)
		must.OK(t, err)
		defer func() { _ = looking.Close(context.WithoutCancel(t.Context())) }()
		look := func() *Published {
			p, err := CheckPublication(t.Context(), looking, "p", []Table{{"public", "events"}})
			if err != nil {
				t.Fatal(slottest.TwoLines(err))
			}
			return p
		}
		first := look()
		swap.do = func() {
			slottest.Exec(t, conn, "alter table events rename to archive; create table events (id int); alter publication p add table events")
		}
		second := look()
		if err := errors.Join(first.Changed(second), second.Changed(look())); err != nil {
			t.Error(err)
		}
	})
}

// TestMadeAgainWhileLooking: a migration drops the publication, and makes it again, between two statements of a look. The table is
// never missing in it.
func TestMadeAgainWhileLooking(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int)", "create publication p for table events")
		cfg, err := pgx.ParseConfig(srv.DSN("app"))
		must.OK(t, err)
		cfg.Tracer = &before{statement: versionSQL, do: func() {
			slottest.Exec(t, conn, "begin; drop publication p; create publication p for table events; commit")
		}}
		looking, err := pgx.ConnectConfig(t.Context(), cfg)
		must.OK(t, err)
		defer func() { _ = looking.Close(context.WithoutCancel(t.Context())) }()
		if _, err := CheckPublication(t.Context(), looking, "p", []Table{{"public", "events"}}); err != nil {
			t.Error(slottest.TwoLines(err))
		}
	})
}

// before does something once before a statement runs.
type before struct {
	statement string
	do        func()
}

func (b *before) TraceQueryStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	if do := b.do; do != nil && data.SQL == b.statement {
		b.do = nil
		do()
	}
	return ctx
}

func (b *before) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// TestAddedSince: a table that is new in the configuration may have rows that were never
// in the stream.
func TestAddedSince(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int)", "create publication p for table events",
			"begin", "create table at_once (id int)", "alter publication p add table at_once", "commit", "insert into at_once values (1)",
			"begin", "create table backfilled (id int)", "insert into backfilled values (1)", "alter publication p add table backfilled", "commit",
			"begin", "create table savepoint (id int)", "savepoint a", "insert into savepoint values (1)", "release a", "alter publication p add table savepoint", "commit",
			"begin", "create table new_parts (id int) partition by range (id)", "create table new_part partition of new_parts for values from (0) to (10)",
			"create table new_part_2 partition of new_parts for values from (10) to (20)",
			"alter publication p add table new_parts", "commit", "insert into new_parts values (1)",
			"begin", "create table old_parts (id int) partition by range (id)", "create table old_part partition of old_parts for values from (0) to (10)",
			"create table old_part_2 partition of old_parts for values from (10) to (20)",
			"insert into old_parts values (11)", "alter publication p add table old_parts", "commit", "insert into old_parts values (1)",
			"create table unwritten (id int)", "alter publication p add table unwritten",
			"create table parts (id int) partition by range (id)", "create table part partition of parts for values from (0) to (10)",
			"insert into parts values (1)", "alter publication p add table parts",
			"create table written (id int)", "insert into written values (1)", "alter publication p add table written")
		first := Table{"public", "events"}
		before, err := CheckPublication(t.Context(), conn, "p", []Table{first})
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		slottest.Exec(t, conn, "alter table events rename to renamed")
		for name, gap := range map[string]bool{"renamed": false, "at_once": false, "unwritten": false, "written": true, "parts": true,
			"backfilled": true, "savepoint": true, "new_parts": false, "old_parts": true} {
			now, err := CheckPublication(t.Context(), conn, "p", []Table{{"public", name}})
			if err != nil {
				t.Fatal(slottest.TwoLines(err))
			}
			if added := now.AddedSince(before.Mark(), nil); (len(added) > 0) != gap {
				t.Errorf("%s: %v", name, added)
			}
		}
		// The stream was that of p, and had none of them.
		slottest.Exec(t, conn, "create publication every for all tables")
		now, err := CheckPublication(t.Context(), conn, "every", []Table{{"public", "at_once"}})
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		if added := now.AddedSince(before.Mark(), nil); len(added) != 1 {
			t.Errorf("another publication: %v", added)
		}
	})
}

// TestAddedToAllTables: tables were made while a relay ran that did not have them in its configuration. It has passed
// over no row of one that has none, nor of a partition of its outbox table.
func TestAddedToAllTables(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int) partition by range (id)", "create publication every for all tables",
			"create publication one for table events")
		for publication, gaps := range map[string]map[string]bool{
			"every": {"unwritten": false, "unwritten_parts": false, "part": false, "written": true},
			"one":   {"part": false},
		} {
			before, err := CheckPublication(t.Context(), conn, publication, []Table{{"public", "events"}})
			if err != nil {
				t.Fatal(slottest.TwoLines(err))
			}
			slottest.Exec(t, conn, "create table unwritten (id int)", "create table written (id int)", "insert into written values (1)",
				"create table unwritten_parts (id int) partition by range (id)", "create table unwritten_part partition of unwritten_parts default",
				"create table part partition of events for values from (0) to (10)", "insert into events values (1)")
			looked := &Looked{}
			must.OK(t, conn.QueryRow(t.Context(), "select pg_snapshot_xmax(pg_current_snapshot())::text").Scan(&looked.NextXID))
			for name, gap := range gaps {
				now, err := CheckPublication(t.Context(), conn, publication, []Table{{"public", name}})
				if err != nil {
					t.Fatal(slottest.TwoLines(err))
				}
				if added := now.AddedSince(before.MarkAt(looked), func(PublishedTable) bool { return false }); (len(added) > 0) != gap {
					t.Errorf("%s in publication %s: %v", name, publication, added)
				}
			}
			slottest.Exec(t, conn, "drop table unwritten, written, unwritten_parts, part")
		}
	})
}

// TestI9MovedIntoThePublishedSchema: a publication of a schema does not have the rows that a table got in another one, nor
// those from before it had the schema, or from when the table was unlogged.
func TestI9MovedIntoThePublishedSchema(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		if srv.Major() < 15 {
			t.Skip("there are no publications of a schema")
		}
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create schema elsewhere", "create publication p for tables in schema public", "create table events (id int)")
		first := Table{"public", "events"}
		before, err := CheckPublication(t.Context(), conn, "p", []Table{first})
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		const moved = "alter table elsewhere.fresh set schema public"
		for name, tc := range map[string]struct {
			statements []string
			gap        bool
		}{
			"made there":               {[]string{"create table fresh (id int primary key, t text)"}, false},
			"with another owner, name": {[]string{"create table former (id int)", "alter table former owner to pg_monitor", "alter table former rename to fresh"}, false},
			"moved":                    {[]string{"create table elsewhere.fresh (id int)", "insert into elsewhere.fresh values (1)", moved}, true},
			"moved, and another owner": {[]string{"create table elsewhere.fresh (id int)", moved, "alter table fresh owner to pg_monitor"}, true},
			"moved at once":            {[]string{"begin", "create table elsewhere.fresh (id int)", "insert into elsewhere.fresh values (1)", moved, "commit"}, true},
			"with a column that grew":  {[]string{"create table fresh (id int, t varchar(9))", "alter table fresh alter t type text, alter id type bigint"}, false},
			"unlogged at first":        {[]string{"create unlogged table fresh (id int, t text)", "insert into fresh values (1)", "alter table fresh set logged"}, true},
		} {
			slottest.Exec(t, conn, append(tc.statements, "insert into fresh values (2)")...)
			now, err := CheckPublication(t.Context(), conn, "p", []Table{first, {"public", "fresh"}})
			if err != nil {
				t.Fatal(slottest.TwoLines(err))
			}
			if added := now.AddedSince(before.Mark(), nil); (len(added) > 0) != tc.gap {
				t.Errorf("%s: new tables %v", name, added)
			}
			slottest.Exec(t, conn, "alter table events rename to archive", "alter table fresh rename to events")
			if now, err = CheckPublication(t.Context(), conn, "p", []Table{first}); err != nil {
				t.Fatal(slottest.TwoLines(err))
			}
			if err := now.ChangedSince(before.Mark()); (err != nil) != tc.gap {
				t.Errorf("%s, in the place of the old table: %v", name, err)
			}
			slottest.Exec(t, conn, "drop table events", "alter table archive rename to events")
			if before, err = CheckPublication(t.Context(), conn, "p", []Table{first}); err != nil {
				t.Fatal(slottest.TwoLines(err))
			}
		}
		slottest.Exec(t, conn, "create table elsewhere.older (id int)", "insert into elsewhere.older values (1)", "alter publication p add tables in schema elsewhere",
			"create table elsewhere.younger (id int)", "insert into elsewhere.younger values (1)")
		now, err := CheckPublication(t.Context(), conn, "p", []Table{first, {"elsewhere", "older"}, {"elsewhere", "younger"}})
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		if added := now.AddedSince(before.Mark(), nil); len(added) != 1 || added[0].Name != "older" {
			t.Errorf("new tables of a schema that was added: %v", added)
		}
	})
}

func TestRoot(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn,
			`create schema "My-App"`, `create table "My-App"."Parts" (id int, sub int) partition by range (id)`,
			`create table mid partition of "My-App"."Parts" for values from (0) to (10) partition by range (sub)`,
			"create table leaf partition of mid for values from (0) to (10)",
			"create table plain (id int)", "create table published (id int)", "create publication wide for table published, mid",
			"create publication rooted for table mid with (publish_via_partition_root = true)")
		oid := func(name string) (oid uint32) {
			must.OK(t, conn.QueryRow(t.Context(), "select $1::text::regclass::oid", name).Scan(&oid))
			return oid
		}
		parts := Table{"My-App", "Parts"}
		for _, tt := range []struct {
			name, publication string
			root              Table
			published         bool
		}{
			{"leaf", "wide", parts, true},
			{"mid", "wide", parts, false}, // rows come from its leaf
			{"mid", "rooted", parts, true},
			{"leaf", "none", parts, false},
			{`"My-App"."Parts"`, "wide", parts, false},
			{"plain", "wide", Table{"public", "plain"}, false},
			{"published", "wide", Table{"public", "published"}, true},
		} {
			root, published, ok, err := Root(t.Context(), conn, tt.publication, oid(tt.name))
			if err != nil || !ok || root != tt.root || published != tt.published {
				t.Errorf("%s in %s: %s %v %v %v", tt.name, tt.publication, root, published, ok, err)
			}
		}
		dropped := oid("leaf")
		slottest.Exec(t, conn, "drop table leaf")
		if _, _, ok, err := Root(t.Context(), conn, "wide", dropped); ok || err != nil {
			t.Errorf("a dropped table: %v %v", ok, err)
		}
	})
}
