package retention

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

// partitioned makes the table one with a partition for each of the last days.
func (p *place) partitioned(days int) {
	p.t.Helper()
	p.exec("drop table outbox_events")
	p.exec(`create table outbox_events (event_id uuid, aggregate_type text, aggregate_id text, tenant_id text, event_type text, payload jsonb, occurred_at timestamptz, created_at timestamptz) partition by range (created_at)`)
	for day := days; day >= 0; day-- {
		p.exec(fmt.Sprintf(`do $$ begin execute format('create table day_%d partition of outbox_events for values from (%%L) to (%%L)', date_trunc('day', now()) - interval '%d days', date_trunc('day', now()) - interval '%d days'); end $$`, day, day, day-1))
	}
	p.exec("alter publication " + pg.QuoteIdent(p.slot) + " add table outbox_events")
}

// TestPartitionsFirst: partitions are made for times to come also where nothing can be deleted, and where
// another table cannot have any.
func TestPartitionsFirst(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.partitioned(1)
	p.exec(`create table foreign_events (at timestamptz) partition by range (at); create table foreign_1 partition of foreign_events for values from ('2000-01-01') to ('2000-01-02')`)
	p.exec(`create table foreign_events_p200001020000 ()`) // has the name of the next one
	first, err := catalog.FindTable(t.Context(), p.conn, catalog.Table{Schema: "public", Name: "foreign_events"})
	must.OK(t, err)
	must.OK(t, Pause(t.Context(), testkit.Connect(t, p.dsn)))
	// Each role that may connect can hold a lock of any name.
	if _, err := testkit.Connect(t, p.dsn).Exec(t.Context(), "select pg_advisory_lock(hashtextextended('walpost partitions', 0))"); err != nil {
		t.Fatal(err)
	}
	s := p.sweeper(false)
	s.Ahead = 2
	if made, err := s.MakePartitions(t.Context(), []*catalog.Definition{first, p.tables()[0].Def}); err == nil || len(made) != 2 {
		t.Errorf("made %v, %v", made, err)
	}
	s.Ahead = 3
	if _, err := s.Sweep(t.Context(), p.tables()); !errors.Is(err, ErrBusy) {
		t.Error(err)
	}
	p.exec(insertOld, "order", 1, "-3 days") // there is room for it
}

func TestNewPartitionsAreClosedToOpenRoles(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.exec(`alter default privileges in schema public grant all on tables to public, pg_monitor`)
	p.partitioned(0)
	s := p.sweeper(false)
	s.Ahead = 1
	made, err := s.MakePartitions(t.Context(), []*catalog.Definition{p.tables()[0].Def})
	if err != nil || len(made) != 1 {
		t.Fatalf("made %v, %v", made, err)
	}
	var open string
	var kept bool
	must.OK(t, p.conn.QueryRow(t.Context(), `
		select string_agg(relname, ' ') filter (where has_table_privilege('public', oid, 'select, insert')),
		       bool_and(has_table_privilege('pg_monitor', oid, 'select'))
		  from pg_class where relispartition`).Scan(&open, &kept))
	if open != "day_0" || !kept {
		t.Errorf("open to PUBLIC: %s; another role has kept its privileges: %t", open, kept)
	}
}

// TestScanOfDefaultPartitionIsLimited uses an event trigger in place of the rows that would make the scan slow.
func TestScanOfDefaultPartitionIsLimited(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.partitioned(1)
	p.exec(`create table rest partition of outbox_events default;
		create function slow() returns event_trigger language plpgsql as $$ begin perform pg_sleep(10); end $$;
		create event trigger slow on ddl_command_end when tag in ('CREATE TABLE') execute function slow()`)
	s := p.sweeper(false)
	s.Ahead = 1
	if made, err := s.MakePartitions(t.Context(), []*catalog.Definition{p.tables()[0].Def}); pg.SQLState(err) != "57014" {
		t.Errorf("made %v, %v", made, err)
	}
}

// TestPartitions: a partition goes as a whole when all of it may, else row by row. There are
// always some for times to come.
func TestPartitions(t *testing.T) {
	t.Parallel()
	for _, major := range testkit.Majors(t) {
		t.Run(fmt.Sprint(major), func(t *testing.T) {
			t.Parallel()
			p := newPlace(t, major)
			p.partitioned(4)
			p.exec(insertOld, "order", 3, "4 days")
			p.exec(insertOld, "user", 2, "3 days")
			p.exec(insertOld, "order", 3, "3 days")
			p.published()
			if _, err := checkpoint.AddRetentionHold(t.Context(), p.conn, checkpoint.RetentionHold{AggregateType: "user"}); err != nil {
				t.Fatal(err)
			}
			s := p.sweeper(false)
			s.Ahead = 3
			results, err := s.Sweep(t.Context(), p.tables())
			must.OK(t, err)
			r := results[0]
			if diff := cmp.Diff([]string{"public.day_2", "public.day_4"}, r.Dropped); diff != "" || r.Deleted.Rows != 6 || r.Kept[Held].Rows != 2 || len(r.Made) != 3 {
				t.Errorf("%+v\n%s", r, diff)
			}
			p.exec(insertOld, "order", 1, "-2 days") // there is room for it
			if _, err := s.Sweep(t.Context(), p.tables()); err != nil {
				t.Fatal(err)
			}
			var events, partitions int
			if err := p.conn.QueryRow(t.Context(), "select (select sum(events) from walpost.cleaned)::int, (select count(*) from pg_partition_tree('outbox_events') where isleaf)::int").Scan(&events, &partitions); err != nil || events != 6 || partitions != 6 {
				t.Errorf("%d events in the ledger, %d partitions, %v", events, partitions, err)
			}
		})
	}
}

// TestI9AttachedPartitionStays follows an attached partition from before the relay's check to its gap. Cleanup keeps only
// that partition.
func TestI9AttachedPartitionStays(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.partitioned(3)
	p.exec("alter table outbox_events detach partition day_3")
	p.exec(strings.Replace(insertOld, "outbox_events", "day_3", 1), "order", 3, "3 days")
	p.old("order", 2)
	p.published()
	p.exec(`do $$ begin execute format('alter table outbox_events attach partition day_3 for values from (minvalue) to (%L)', date_trunc('day', now()) - interval '2 days'); end $$`)
	want := func(when string, why Kept, plan bool) {
		t.Helper()
		if diff := cmp.Diff(map[Kept]int64{deletable: 2, why: 3}, counts(p.sweep(plan))); diff != "" {
			t.Errorf("%s (-want +got):\n%s", when, diff)
		}
	}
	want("before the relay's check", Unpublished, true)

	mark, err := checkpoint.Publication(t.Context(), p.conn, p.slot)
	must.OK(t, err)
	checked, err := catalog.CheckPublicationSince(t.Context(), p.conn, catalog.ParseMark(mark), []catalog.Table{outboxTable})
	must.OK(t, err)
	p.exec("update walpost.checkpoint set publication = $1", checked.Mark())
	want("during the comparison", Unpublished, true)

	partition := checked.PendingPartitions()[0]
	must.OK(t, checkpoint.NoteGap(t.Context(), p.conn, p.slot, checkpoint.Gap{
		To: 1, Reason: checkpoint.PublicationChanged, Only: true, OfPartition: true, Manual: true,
		Tables: []string{fmt.Sprint(partition.Root, " ", outboxTable), fmt.Sprint(partition.OID, " ", partition.Table)},
	}))
	p.published()
	want("with a gap", InGap, false)
}

// TestCondition: a row that fails the condition, or makes it NULL, stays and keeps its partition. A refused table
// loses nothing, and still gets future partitions.
func TestCondition(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.partitioned(4)
	p.exec(insertOld, "order", 3, "4 days")
	p.exec(insertOld, "order", 3, "3 days")
	p.exec("alter table outbox_events add done boolean default true")
	p.exec("update day_3 set done = case aggregate_id when '1' then true when '2' then false end")
	p.published()
	s, tables := p.sweeper(false), p.tables()
	s.Ahead, tables[0].Refused = 1, &pg.Error{Text: "no condition"}
	results, err := s.Sweep(t.Context(), tables)
	must.OK(t, err)
	if r := results[0]; r.Blocked != "no condition" || r.Deleted.Rows > 0 || len(r.Dropped) > 0 || len(r.Made) != 1 {
		t.Errorf("refused: %+v", r)
	}
	tables[0].Condition, tables[0].Refused = "(t.done)", nil
	results, err = s.Sweep(t.Context(), tables)
	must.OK(t, err)
	if diff := cmp.Diff(map[Kept]int64{deletable: 4, Unfinished: 2}, counts(results[0])); diff != "" {
		t.Errorf("rows (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"public.day_2", "public.day_4"}, results[0].Dropped); diff != "" {
		t.Errorf("dropped partitions (-want +got):\n%s", diff)
	}
}

// TestNewPartitionGetsTheIdentity: without it, updates would fail in a publication that includes them.
func TestNewPartitionGetsTheIdentity(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	for _, identity := range []string{"full", "using index key"} {
		testkit.ExecOn(t, conn, `drop table if exists box; drop publication if exists p; create table box (at date not null) partition by range (at);
			create unique index key on box (at); alter table box replica identity `+identity+`; create publication p for table box`)
		def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: "box"})
		must.OK(t, err)
		must.OK(t, pgx.BeginFunc(t.Context(), conn, func(tx pgx.Tx) error {
			return makePartition(t.Context(), tx, def, "public.next", "2030-01-01", "2030-02-01")
		}))
		testkit.ExecOn(t, conn, `insert into box values ('2030-01-01'); update box set at = at + 1`)
	}
}
