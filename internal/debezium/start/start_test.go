package start

import (
	"context"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

const columns = ` (id uuid primary key, aggregatetype text, aggregateid text, type text, payload json)`

// database has an outbox table "out" and whatever statements make.
func database(t *testing.T, major int, statements ...string) (dsn string) {
	t.Helper()
	dsn = testkit.Postgres(t, major).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create table out" + columns}, statements...)...)
	return dsn
}

// spec is a connector that captures public.out, filtered.
func spec(change func(*connectorconfig.Spec)) *connectorconfig.Spec {
	s := &connectorconfig.Spec{PublicationName: "p", PublicationAutocreate: "filtered", TableInclude: []string{`public\.out`}}
	s.Router.TopicPrefix = "app"
	if change != nil {
		change(s)
	}
	return s
}

func run(t *testing.T, dsn string, s *connectorconfig.Spec, more ...func(*Options)) (tables string, err error) {
	t.Helper()
	opt := Options{Spec: s, Select: selectorOf(s), Slot: testkit.Unique("start"), Log: zap.NewNop()}
	for _, f := range more {
		f(&opt)
	}
	list, err := Run(t.Context(), testkit.Connect(t, dsn), opt)
	var names []string
	for _, table := range list {
		names = append(names, table.String())
	}
	return strings.Join(names, " "), err
}

// inCatalog is the publication as the catalog has it: its tables, then what it
// publishes.
func inCatalog(t *testing.T, dsn string) string {
	t.Helper()
	var text string
	err := testkit.Connect(t, dsn).QueryRow(t.Context(), `
select coalesce((select case when puballtables then 'all' else coalesce((select string_agg(relname, ' ' order by relname desc) from pg_publication_rel join pg_class c on c.oid = prrelid where prpubid = p.oid), '') end
    || concat(case when pubinsert then ' +insert' end, case when pubupdate then ' +update' end, case when pubdelete then ' +delete' end,
              case when pubtruncate then ' +truncate' end, case when pubviaroot then ' via root' end)
  from pg_publication p where pubname = 'p'), 'none')`).Scan(&text)
	must.OK(t, err)
	return text
}

// TestPublication: what each mode makes of each publication that it can find.
func TestPublication(t *testing.T) {
	t.Parallel()
	other := "create table other (n int primary key)"
	withOther := func(s *connectorconfig.Spec) {
		s.TableInclude = append(s.TableInclude, `public\.other`)
		s.Router.Predicate = topicMatches(`app\.public\.out`)
	}
	for name, test := range map[string]struct {
		mode   string
		before []string
		change func(*connectorconfig.Spec)
		want   string // the publication
		fault  string
		hint   string
	}{
		"filtered, none":            {mode: "filtered", want: "out +insert +update"},
		"filtered, complete":        {mode: "filtered", before: []string{"create publication p for table out"}, want: "out +insert +update +delete +truncate"},
		"filtered, without":         {mode: "filtered", before: []string{other, "create publication p for table other with (publish = 'insert')"}, want: "out other +insert"},
		"filtered, empty":           {mode: "filtered", before: []string{"create publication p"}, want: "out +insert +update +delete +truncate"},
		"filtered, all tables":      {mode: "filtered", before: []string{"create publication p for all tables"}, want: "all +insert +update +delete +truncate"},
		"all_tables, none":          {mode: "all_tables", want: "all +insert"},
		"all_tables, via root":      {mode: "all_tables", change: func(s *connectorconfig.Spec) { s.PublishViaRoot = true }, want: "all +insert via root"},
		"all_tables, fatal updates": {mode: "all_tables", change: func(s *connectorconfig.Spec) { s.Router.OpInvalid = "fatal" }, want: "out +insert +update"},
		"all_tables, transactions":  {mode: "all_tables", change: func(s *connectorconfig.Spec) { s.Router.TransactionTopic = "tx" }, want: "out +insert +update +delete"},
		"all_tables, predicate":     {mode: "all_tables", change: func(s *connectorconfig.Spec) { s.Router.Predicate = topicMatches(`app\.public\.out`) }, want: "all +insert"},
		"all_tables, another table": {mode: "all_tables", before: []string{other}, change: withOther, want: "out other +insert +update +delete"},
		"all_tables, a later table": {mode: "all_tables", change: withOther, want: "out +insert +update"},
		"all_tables, all tables":    {mode: "all_tables", before: []string{"create publication p for all tables"}, want: "all +insert +update +delete +truncate"},
		"all_tables, without":       {mode: "all_tables", before: []string{other, "create publication p for table other"}, want: "other +insert +update +delete +truncate"},
		"disabled, none":            {mode: "disabled", fault: `publication "p" does not exist, and publication.autocreate.mode is disabled`, hint: `create publication "p" for table "public"."out"`, want: "none"},
		"disabled, complete":        {mode: "disabled", before: []string{"create publication p for table out"}, want: "out +insert +update +delete +truncate"},
		"no_tables, none":           {mode: "no_tables", fault: "it would publish nothing", hint: "create publication", want: "none"},
		"no_tables, complete":       {mode: "no_tables", before: []string{"create publication p for table out"}, want: "out +insert +update +delete +truncate"},
		"mixed case":                {mode: "filtered", before: []string{`create publication "P"`}, want: "out +insert +update"},
		"updates skipped":           {mode: "filtered", change: func(s *connectorconfig.Spec) { s.HasSkipped, s.SkippedOperations = true, "u, d,t" }, want: "out +insert"},
		"only truncates skipped":    {mode: "filtered", change: func(s *connectorconfig.Spec) { s.HasSkipped, s.SkippedOperations = true, "t" }, want: "out +insert +update"},
		"no replica identity":       {mode: "filtered", before: []string{"alter table out drop constraint out_pkey"}, want: "out +insert"},
		"replica identity nothing":  {mode: "filtered", before: []string{"alter table out replica identity nothing"}, want: "out +insert"},
		"beside": {
			mode: "filtered", before: []string{other},
			change: func(s *connectorconfig.Spec) {
				s.TableInclude, s.Router.Predicate = []string{"public.*"}, topicMatches(`app\.public\.out`)
			}, want: "out other +insert +update +delete",
		},
		"beside, with walpost's own tables": {
			mode: "filtered", before: []string{other, "create schema walpost", "create table walpost.checkpoint (id int primary key)"},
			change: func(s *connectorconfig.Spec) {
				s.TableInclude, s.Router.Predicate = nil, topicMatches(`app\.public\.out`)
			}, want: "out other +insert +update +delete",
		},
		"via root": {mode: "filtered", change: func(s *connectorconfig.Spec) { s.PublishViaRoot = true }, want: "out +insert +update via root"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn := database(t, 18, test.before...)
			s := spec(test.change)
			s.PublicationAutocreate = test.mode
			for range 2 { // the second time it is there
				tables, err := run(t, dsn, s)
				if test.fault != "" {
					e, ok := catalog.Definite(err)
					if !ok || !strings.Contains(e.Error(), test.fault) || !strings.Contains(e.Hint(), test.hint) {
						t.Fatalf("got %v, want %q and %q", err, test.fault, test.hint)
					}
					continue
				}
				must.OK(t, err)
				if tables != "public.out" {
					t.Errorf("tables %q", tables)
				}
			}
			if test.want != "" {
				if diff := cmp.Diff(test.want, inCatalog(t, dsn)); diff != "" {
					t.Error(diff)
				}
			}
		})
	}
}

// TestPublicationOfAnOwner checks that a role which may not publish all tables gets a publication that walpost extends.
func TestPublicationOfAnOwner(t *testing.T) {
	t.Parallel()
	role := testkit.Unique("owner")
	dsn := database(t, 18, "create role "+role+" login replication", "alter table out owner to "+role)
	conn := testkit.Connect(t, dsn)
	testkit.ExecOn(t, conn, "grant create on database "+conn.Config().Database+" to "+role+"; set role "+role)
	s := spec(func(s *connectorconfig.Spec) { s.PublicationAutocreate = "all_tables" })
	for _, name := range []string{role, role, role + "_other"} { // only the slot whose start has created the publication is noted
		_, err := Run(t.Context(), conn, Options{Spec: s, Select: selectorOf(s), Slot: name, Log: zap.NewNop()})
		must.OK(t, err)
		pending, err := catalog.FirstStart{Publication: "p", Slot: name}.IsPending(t.Context(), conn)
		if err != nil || pending != (name == role) {
			t.Errorf("the first start of %s is pending: %t, %v", name, pending, err)
		}
	}
	if narrowed, err := IsNarrowed(t.Context(), conn, s); err != nil || !narrowed {
		t.Errorf("narrowed during the first start: %t, %v", narrowed, err)
	}
	must.OK(t, catalog.FirstStart{Publication: "p", Slot: role}.End(t.Context(), conn))
	narrowed, err := IsNarrowed(t.Context(), conn, s)
	must.OK(t, err)
	if got := inCatalog(t, dsn); got != "out +insert +update" || !narrowed {
		t.Errorf("publication %q, narrowed: %t", got, narrowed)
	}
}

// TestTables: which tables the lists select.
func TestTables(t *testing.T) {
	t.Parallel()
	partitioned := []string{
		`create table part (id uuid, aggregatetype text, aggregateid text, type text, payload json, n int) partition by list (n)`,
		`create table part_1 partition of part for values in (1)`,
		`create table part_2 partition of part default`,
	}
	for name, test := range map[string]struct {
		before []string
		change func(*connectorconfig.Spec)
		want   string
		fault  string
	}{
		"whole name":      {change: func(s *connectorconfig.Spec) { s.TableInclude = []string{"out"} }, fault: "lists select no table"},
		"any case":        {change: func(s *connectorconfig.Spec) { s.TableInclude = []string{`PUBLIC.Ou.`} }, want: "public.out"},
		"schema and case": {change: func(s *connectorconfig.Spec) { s.SchemaInclude, s.TableInclude = []string{"PUBLI."}, nil }, want: "public.out"},
		"another schema":  {change: func(s *connectorconfig.Spec) { s.SchemaInclude = []string{"app"} }, fault: "lists select no table"},
		"excluded":        {change: func(s *connectorconfig.Spec) { s.TableInclude, s.TableExclude = nil, []string{"public.OUT"} }, fault: "lists select no table"},
		"upper case table": {
			before: []string{`create schema "App"`, `create table "App"."Out"` + columns},
			change: func(s *connectorconfig.Spec) { s.TableInclude = []string{`app\.out`} }, want: `"App"."Out"`,
		},
		"no outbox": {
			before: []string{"create table business (id int primary key)"},
			change: func(s *connectorconfig.Spec) { s.TableInclude = []string{"public.*"} }, fault: "captures non-outbox tables: public.business",
		},
		"no outbox, in a publication of all inserts": {
			before: []string{"create publication p for all tables with (publish = 'insert')", "create table business (id int primary key)"},
			change: func(s *connectorconfig.Spec) { s.TableInclude = nil }, want: "public.out",
		},
		"columns missing": {
			before: []string{"alter table out drop column aggregatetype"}, fault: "public.out has no column aggregatetype",
		},
		"renamed columns": {
			before: []string{"alter table out rename aggregatetype to kind"},
			change: func(s *connectorconfig.Spec) { s.Router.RouteByField = "kind" }, want: "public.out",
		},
		"columns whose names Avro does not take": {
			before: []string{`alter table out rename aggregatetype to "aggregate-type"`},
			change: func(s *connectorconfig.Spec) {
				s.Router.RouteByField, s.Router.FieldAdjustment = "aggregate_type", "avro"
			}, want: "public.out",
		},
		"predicate": {change: func(s *connectorconfig.Spec) { s.Router.Predicate = topicMatches(`app\.public\.out`) }, want: "public.out"},
		"predicate leaves it out": {
			change: func(s *connectorconfig.Spec) { s.Router.Predicate = topicMatches(`app\.public\.outbox`) }, want: "public.out",
		},
		"predicate leaves out what is no outbox": {
			before: []string{"alter table out drop column payload"},
			change: func(s *connectorconfig.Spec) { s.Router.Predicate = topicMatches(`app\.public\.outbox`) }, fault: "excludes every table that the connector captures: public.out",
		},
		"predicate leaves another table out": {
			before: []string{"create table business (id int primary key)"},
			change: func(s *connectorconfig.Spec) {
				s.TableInclude, s.Router.Predicate = nil, topicMatches(`app\.public\.out`)
			}, want: "public.out",
		},
		"tables of walpost's own": {
			before: []string{"create schema walpost", "create table walpost.checkpoint (id int primary key)"},
			change: func(s *connectorconfig.Spec) { s.TableInclude = nil }, want: "public.out",
		},
		"a table for heartbeats": {
			before: []string{"create table beats (id int primary key, at timestamptz)"},
			change: func(s *connectorconfig.Spec) {
				s.TableInclude, s.HeartbeatQuery = []string{"public.*"}, "UPDATE public.Beats SET at = now()"
			}, want: "public.out",
		},
		"a table for signals": {
			before: []string{"create table signals (id text, type text, data text)"},
			change: func(s *connectorconfig.Spec) { s.SignalTables = []string{"public.signals"} }, want: "public.out",
		},
		"negated predicate": {
			change: func(s *connectorconfig.Spec) {
				s.Router.Predicate = topicMatches(`.*business`)
				s.Router.Predicate.Negate = true
			}, want: "public.out",
		},
		"partitions without a list": {
			before: append(partitioned, "drop table out"), change: func(s *connectorconfig.Spec) { s.TableInclude = nil }, want: "public.part",
		},
		"a root that is published through its partitions": {
			before: append(partitioned, "create publication p for table part"),
			change: func(s *connectorconfig.Spec) {
				s.TableInclude, s.PublicationAutocreate = []string{`public\.part`}, "disabled"
			}, want: "public.part",
		},
		"partitions that are published through their root": {
			before: append(partitioned, "create publication p for table part with (publish_via_partition_root)"),
			change: func(s *connectorconfig.Spec) {
				s.TableInclude, s.PublicationAutocreate = []string{`public\.part.*`}, "disabled"
			},
			want: "public.part public.part_1 public.part_2",
		},
		"unlogged": {before: []string{"alter table out set unlogged"}, fault: "lists select no table"},
		"a view":   {before: []string{"create view seen as select * from out"}, change: func(s *connectorconfig.Spec) { s.TableInclude = []string{"public.seen"} }, fault: "lists select no table"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tables, err := run(t, database(t, 18, test.before...), spec(test.change))
			switch {
			case test.fault == "" && err != nil:
				t.Fatal(err)
			case test.fault != "" && (err == nil || !strings.Contains(err.Error(), test.fault)):
				t.Fatalf("got %v, want %q", err, test.fault)
			}
			if diff := cmp.Diff(test.want, tables); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestSnapshotOfSomeTables: a list of tables for the snapshot can leave out what is no outbox.
func TestSnapshotOfSomeTables(t *testing.T) {
	t.Parallel()
	s := spec(func(s *connectorconfig.Spec) { s.SnapshotInclude = []string{`PUBLIC\.out.*`} })
	if err := snapshotHasAll(s, []catalog.Table{{Schema: "public", Name: "out"}}); err != nil {
		t.Error(err)
	}
	err := snapshotHasAll(s, []catalog.Table{{Schema: "public", Name: "out"}, {Schema: "public", Name: "events"}})
	if err == nil || !strings.Contains(err.Error(), "excludes public.events") {
		t.Errorf("got %v", err)
	}
}

// TestTogether: instances that start at the same moment do not end each other.
func TestTogether(t *testing.T) {
	t.Parallel()
	dsn := database(t, 18)
	faults := make(chan error)
	const instances = 8
	for range instances {
		go func() {
			_, err := run(t, dsn, spec(nil))
			faults <- err
		}()
	}
	for range instances {
		if err := testkit.Receive(t, "an instance", faults); err != nil && !slot.IsPassing(err) {
			t.Error(err)
		}
	}
	if got := inCatalog(t, dsn); got != "out +insert +update" {
		t.Error(got)
	}
}

// TestSlotBeforePublication: the server would not find a publication that is made
// now in the WAL that the slot holds.
func TestSlotBeforePublication(t *testing.T) {
	t.Parallel()
	name := testkit.Unique("start")
	dsn := database(t, 18, "select pg_create_logical_replication_slot('"+name+"', 'pgoutput')")
	_, err := run(t, dsn, spec(nil), func(o *Options) { o.Slot = name })
	if err == nil || !strings.Contains(err.Error(), "a new publication would not apply to the slot's retained WAL") {
		t.Error(err)
	}
	if got := inCatalog(t, dsn); got != "none" {
		t.Errorf("the publication was made: %s", got)
	}
}

// TestNoRight: a role that may not make the publication gets the statement for it.
func TestNoRight(t *testing.T) {
	t.Parallel()
	dsn := database(t, 18)
	role := testkit.Unique("weak")
	testkit.Exec(t, dsn, "create role "+role+" login replication")
	t.Cleanup(func() {
		conn, err := pgx.Connect(context.Background(), dsn)
		if err == nil {
			_, err = conn.Exec(context.Background(), "drop role "+role)
			_ = conn.Close(context.Background())
		}
		if err != nil {
			t.Error(err)
		}
	})
	config, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	config.User = role
	conn, err := pg.Connect(t.Context(), config, "walpost/test")
	must.OK(t, err)
	defer func() { _ = conn.Close(context.Background()) }()
	_, err = Run(t.Context(), conn, Options{Spec: spec(nil), Select: selectorOf(spec(nil)), Slot: "none", Log: zap.NewNop()})
	e, ok := catalog.Definite(err)
	if !ok || e.Kind != catalog.ErrDenied || !strings.HasSuffix(e.Hint(), `on the database: create publication "p" for table "public"."out" with (publish = 'insert, update')`) {
		t.Errorf("got %v", err)
	}
}

func topicMatches(pattern string) *transform.Predicate {
	return &transform.Predicate{Class: "TopicNameMatches", Options: map[string]string{"pattern": pattern}}
}

func TestListsSkipDrills(t *testing.T) {
	t.Parallel()
	selection, err := Compile(&connectorconfig.Spec{TableInclude: []string{`.*\.outbox_events`}})
	must.OK(t, err)
	for schema, want := range map[string]bool{"acme": true, "walpost_drill_0123456789ab": false} {
		got := selection.Captured(catalog.Table{Schema: schema, Name: "outbox_events"})
		if got != want {
			t.Errorf("%s: captured %t, want %t", schema, got, want)
		}
	}
}
