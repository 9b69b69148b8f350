package retention

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot/catalog"
)

var outboxTable = catalog.Table{Schema: "public", Name: "outbox_events"}

// place is a database with an outbox, whose relay is the test.
type place struct {
	t    *testing.T
	dsn  string
	conn *pgx.Conn
	slot string
	noID bool // see Table.NoID
}

func newPlace(t *testing.T, major int) *place {
	t.Helper()
	return placeIn(t, testkit.Postgres(t, major).NewDB(t))
}

func placeIn(t *testing.T, dsn string) *place {
	t.Helper()
	p := &place{t: t, dsn: dsn, slot: testkit.Unique("retention")}
	cfg, err := pg.ParseDSN(p.dsn)
	must.OK(t, err)
	if _, err := setup.Install(t.Context(), cfg, setup.Desired{Slot: p.slot, Publication: p.slot, Tables: []catalog.Table{outboxTable}, CreateTables: true, Checkpoint: true}); err != nil {
		t.Fatal(err)
	}
	p.conn = testkit.Connect(t, p.dsn)
	return p
}

func (p *place) exec(sql string, args ...any) {
	p.t.Helper()
	testkit.ExecOn(p.t, p.conn, sql, args...)
}

const insertOld = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at, tenant_id)
	select gen_random_uuid(), $1, n::text, 'Created', '{}', now() - $3::interval, now() - $3::interval, 'acme' from generate_series(1, $2::int) n`

// old writes rows that are two days old.
func (p *place) old(aggregateType string, rows int) {
	p.t.Helper()
	p.exec(insertOld, aggregateType, rows, "2 days")
}

// published says what a relay says when it has published everything there is.
func (p *place) published() {
	p.t.Helper()
	last := p.next()
	testkit.Await(p.t, "the end of older transactions, of other tests too", func() bool {
		var ended bool
		err := p.conn.QueryRow(p.t.Context(), "select pg_snapshot_xmin(pg_current_snapshot()) > $1::text::xid8", last).Scan(&ended)
		return err == nil && ended
	})
	p.mark(last)
}

// next is a new transaction's id.
func (p *place) next() (xid string) {
	p.t.Helper()
	must.OK(p.t, p.conn.QueryRow(p.t.Context(), "select pg_current_xact_id()::text").Scan(&xid))
	return xid
}

// note says what a relay says when it has published everything that has ended.
func (p *place) note() {
	p.t.Helper()
	p.mark(p.next())
}

// mark also says which transaction was published last.
func (p *place) mark(last string) {
	p.t.Helper()
	now, err := catalog.CheckPublication(p.t.Context(), p.conn, p.slot, []catalog.Table{outboxTable})
	must.OK(p.t, err)
	p.exec(`update walpost.checkpoint set lsn = pg_current_wal_lsn(), published_before = pg_snapshot_xmin(pg_current_snapshot()), publication = $2,
		tables = array[$3], kafka_cluster = 'k', last_transactions = jsonb_build_object('public.outbox_events', $4::text) where slot = $1`,
		p.slot, now.Mark(), fmt.Sprintf("%d public.outbox_events", now.Tables[0].OID), last)
}

func (p *place) sweeper(plan bool) *Sweeper {
	return &Sweeper{
		Conn: p.conn, Slot: p.slot, Keep: 24 * time.Hour, Plan: plan,
		pause: func(ctx context.Context, _ time.Duration) error { return ctx.Err() },
	}
}

func (p *place) tables() []Table {
	p.t.Helper()
	def, err := catalog.FindTable(p.t.Context(), p.conn, outboxTable)
	if err != nil || def == nil {
		p.t.Fatal(def, err)
	}
	return []Table{{Def: def, ID: "event_id", AggregateType: "aggregate_type", AggregateID: "aggregate_id", Tenant: "tenant_id", Written: "created_at", NoID: p.noID}}
}

func (p *place) sweep(plan bool) *Result {
	p.t.Helper()
	results, err := p.sweeper(plan).Sweep(p.t.Context(), p.tables())
	must.OK(p.t, err)
	return results[0]
}

// counts are what a result says.
func counts(r *Result) map[Kept]int64 {
	all := map[Kept]int64{deletable: r.Deleted.Rows}
	for why, c := range r.Kept {
		all[why] = c.Rows
	}
	maps.DeleteFunc(all, func(_ Kept, n int64) bool { return n == 0 })
	return all
}

// TestRule: what may go, and why the rest stays. The plan says what is done then, and exactly
// the other rows are left.
func TestRule(t *testing.T) {
	t.Parallel()
	aside := func(t *testing.T, p *place, state, aggregateID string) {
		p.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
			select $1, $2, '0/0', 1, gen_random_uuid(), '', null, event_id::text, '', '', 0, false, '[]', now() from outbox_events where aggregate_id = $3`, p.slot, state, aggregateID)
	}
	hold := func(t *testing.T, p *place, h checkpoint.RetentionHold) {
		if _, err := checkpoint.AddRetentionHold(t.Context(), p.conn, h); err != nil {
			t.Fatal(err)
		}
	}
	for name, test := range map[string]struct {
		do   func(*testing.T, *place)
		want map[Kept]int64
	}{
		"published": {func(t *testing.T, p *place) {
			p.old("order", int(checkedStep.rows)+500)
			p.exec(insertOld, "order", 3, "1 hour")
			p.published()
		}, map[Kept]int64{deletable: checkedStep.rows + 500, Young: 3}},
		"nobody has decided on the older rows": {func(t *testing.T, p *place) {
			p.old("order", 5)
			must.OK(t, checkpoint.NoteUndecided(t.Context(), p.conn, p.slot))
			p.published()
		}, map[Kept]int64{Unpublished: 5}},
		"no relay was there": {func(t *testing.T, p *place) { p.old("order", 5) }, map[Kept]int64{Unpublished: 5}},
		"written since": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			p.old("order", 4)
		}, map[Kept]int64{deletable: 5, Unpublished: 4}},
		"a long transaction": {func(t *testing.T, p *place) {
			other := testkit.Connect(t, p.dsn)
			tx, err := other.Begin(t.Context())
			must.OK(t, err)
			testkit.ExecOn(t, tx, insertOld, "order", 3, "2 days")
			savepoint, err := tx.Begin(t.Context())
			must.OK(t, err)
			testkit.ExecOn(t, savepoint, insertOld, "order", 4, "2 days")
			p.old("order", 5) // committed, but after the one that is open
			p.note()
			must.OK(t, errors.Join(savepoint.Commit(t.Context()), tx.Commit(t.Context())))
		}, map[Kept]int64{Unpublished: 12}},
		"published last": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.old("order", 2)
			p.published()
			p.exec("update walpost.checkpoint set last_transactions = '{}', last_rows = '{}'") // it has published from other tables since
		}, map[Kept]int64{deletable: 5, Last: 2}},
		"a gap": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.old("order", 1)
			p.published()
			must.OK(t, checkpoint.NoteGap(t.Context(), p.conn, p.slot, checkpoint.Gap{From: 1, Reason: checkpoint.SlotMissing, PublishedBefore: p.oldest()}))
			p.old("order", 4)
			p.published()
		}, map[Kept]int64{deletable: 6, InGap: 4}},
		"a gap without a beginning": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			must.OK(t, checkpoint.NoteGap(t.Context(), p.conn, "another", checkpoint.Gap{From: 1, Reason: checkpoint.AnotherCluster}))
		}, map[Kept]int64{Unpublished: 5}},
		"a gap of another table": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			must.OK(t, checkpoint.NoteGap(t.Context(), p.conn, p.slot, checkpoint.Gap{Reason: checkpoint.TableUnknown, Tables: []string{"7 public.other"}}))
		}, map[Kept]int64{deletable: 5}},
		"quarantine": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			for i, state := range []string{"refused", "behind", "topic", "published", "discarded"} {
				aside(t, p, state, fmt.Sprint(i+1))
			}
		}, map[Kept]int64{deletable: 2, Quarantined: 3}},
		"holds": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.old("user", 5)
			p.published()
			hold(t, p, checkpoint.RetentionHold{AggregateType: "order", Aggregate: "3"})
			hold(t, p, checkpoint.RetentionHold{AggregateType: "user", Tenant: "other"})
			hold(t, p, checkpoint.RetentionHold{AggregateType: "user", Until: time.Now().Add(-time.Hour)})
		}, map[Kept]int64{deletable: 9, Held: 1}},
		"a tenant's hold": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			hold(t, p, checkpoint.RetentionHold{Tenant: "acme", Until: time.Now().Add(time.Hour)})
		}, map[Kept]int64{Held: 5}},
		"the publication was altered": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			name := pg.QuoteIdent(p.slot)
			p.exec("alter publication " + name + " set (publish = '')")
			p.exec("alter publication " + name + " set (publish = 'insert')")
		}, map[Kept]int64{Unpublished: 5}},
		"a copy, perhaps": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			p.exec("update walpost.checkpoint set in_doubt = 'another relay runs'")
		}, map[Kept]int64{Unpublished: 5}},
		"a snapshot was begun": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			p.exec("update walpost.checkpoint set snapshot = 'begun'")
		}, map[Kept]int64{Unpublished: 5}},
		"another relay is behind": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			p.exec("insert into walpost.checkpoint select r.* from walpost.checkpoint c, jsonb_populate_record(c, '{\"slot\": \"second\", \"kafka_cluster\": \"k2\"}') r")
			p.old("order", 4)
			p.published()
			p.exec("update walpost.checkpoint set published_before = '3' where slot = 'second'")
		}, map[Kept]int64{Unpublished: 9}},
		"a relay that is gone": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			p.exec("insert into walpost.checkpoint select r.* from walpost.checkpoint c, jsonb_populate_record(c, '{\"slot\": \"second\", \"published_before\": \"3\"}') r")
		}, map[Kept]int64{deletable: 5}},
		"a relay that has yet to make its slot": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			p.exec("insert into walpost.checkpoint select r.* from walpost.checkpoint c, jsonb_populate_record(c, '{\"slot\": \"second\", \"snapshot\": \"begun\", \"tables\": []}') r")
		}, map[Kept]int64{Unpublished: 5}},
		"replay": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			p.exec("insert into walpost.replay values ('r', $1, '{}', 0, '', '')", p.slot)
			if _, err := testkit.Connect(t, p.dsn).Exec(t.Context(), "select pg_advisory_lock(hashtextextended('walpost replay r', 0))"); err != nil {
				t.Fatal(err)
			}
		}, nil},
		"a replay that has failed": {func(t *testing.T, p *place) {
			p.old("order", 5)
			p.published()
			p.exec("insert into walpost.replay values ('r', $1, '{}', 0, '', '')", p.slot)
		}, map[Kept]int64{deletable: 5}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPlace(t, 0)
			test.do(t, p)
			before := p.rows()
			planned := p.sweep(true)
			if diff := cmp.Diff(test.want, counts(planned), cmpEmpty); diff != "" {
				t.Errorf("plan (-want +got):\n%s", diff)
			}
			if n := p.rows(); n != before {
				t.Errorf("the plan has deleted %d rows", before-n)
			}
			done := p.sweep(false)
			if diff := cmp.Diff(counts(planned), counts(done)); diff != "" {
				t.Errorf("what was done (-planned +done):\n%s", diff)
			}
			if n := before - p.rows(); n != test.want[deletable] {
				t.Errorf("%d rows deleted, want %d", n, test.want[deletable])
			}
			waits := name == "a long transaction" || name == "another relay is behind"
			if blocked := test.want[deletable] == 0 && test.want[Held] == 0 && !waits; blocked != (done.Blocked != "" && done.Fix.String() != "") {
				t.Errorf("blocked %q, %q", done.Blocked, done.Fix.String())
			}
			var ledger int64
			if err := p.conn.QueryRow(t.Context(), "select coalesce(sum(events), 0)::bigint from walpost.cleaned").Scan(&ledger); err != nil || ledger != test.want[deletable] {
				t.Errorf("the ledger has %d events, %v", ledger, err)
			}
		})
	}
}

var cmpEmpty = cmp.Transformer("empty", func(m map[Kept]int64) map[Kept]int64 {
	if m == nil {
		return map[Kept]int64{}
	}
	return m
})

func (p *place) rows() (n int64) {
	p.t.Helper()
	must.OK(p.t, p.conn.QueryRow(p.t.Context(), "select count(*) from outbox_events").Scan(&n))
	return n
}

func (p *place) oldest() (xid string) {
	p.t.Helper()
	must.OK(p.t, p.conn.QueryRow(p.t.Context(), "select pg_snapshot_xmin(pg_current_snapshot())::text").Scan(&xid))
	return xid
}

// TestWraparound: published rows may go also when so many transactions have passed that their ids
// look like those of the future, and the others stay.
func TestWraparound(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	srv := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true})
	p := placeIn(t, srv.DSN("postgres"))
	p.exec("select pg_drop_replication_slot($1)", p.slot)
	p.old("order", 5)
	p.published()
	for range 2 {
		must.OK(t, srv.PassTransactions(t.Context(), 1_500_000_000))
	}
	p.conn = testkit.Connect(t, p.dsn)
	p.old("order", 4)
	// The relay has not run since: what it says is as old.
	if diff := cmp.Diff(map[Kept]int64{deletable: 5, Unpublished: 4}, counts(p.sweep(true))); diff != "" {
		t.Errorf("before the relay has run (-want +got):\n%s", diff)
	}
	p.published()
	p.exec("update walpost.checkpoint set last_transactions = '{}', last_rows = '{}'") // the newest row is looked for when nothing is recent
	p.old("order", 3)
	if diff := cmp.Diff(map[Kept]int64{deletable: 5, Last: 4, Unpublished: 3}, counts(p.sweep(false))); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

// TestInfiniteTimes: an application can give a row an infinite time, or none. Then only that row stays, and the reason is named.
func TestInfiniteTimes(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.exec(`do $$ declare c text; begin -- a table of an older release, or of the user
		for c in select conname from pg_constraint where conrelid = 'outbox_events'::regclass and contype = 'c' loop
			execute format('alter table outbox_events drop constraint %I', c);
		end loop; end $$`)
	p.exec("alter table outbox_events alter created_at drop not null")
	p.old("order", 5)
	p.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		select gen_random_uuid(), 'order', 'a', 'Created', '{}', now(), at from unnest('{infinity,-infinity,null}'::timestamptz[]) at`)
	p.old("order", 1)
	p.published()
	for _, plan := range []bool{true, false} {
		if r := p.sweep(plan); r.Deleted.Rows != 6 || r.Kept[Undated] == nil || r.Kept[Undated].Rows != 3 {
			t.Errorf("plan %t: %d rows deleted, kept %v", plan, r.Deleted.Rows, r.Kept)
		}
	}
}

// TestO9: where the table is polled, its cursor says what is published, and not the age of the rows. A cursor of another
// relay counts, too. One that no relay has used, and one that came from a dump, say nothing.
func TestO9(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	cfg, err := pg.ParseDSN(p.dsn)
	must.OK(t, err)
	own, other := p.slot+".poll", p.slot+"_2.poll"
	for _, name := range []string{own, other} {
		if _, err := setup.Install(t.Context(), cfg, setup.Desired{Source: setup.Window, Slot: name, Tables: []catalog.Table{outboxTable}}); err != nil {
			t.Fatal(err)
		}
	}
	published := func(name string) {
		t.Helper()
		last := p.next()
		testkit.Await(t, "the end of older transactions, of other tests too", func() bool {
			p.exec("update walpost.poll_cursor set epoch = 1, done_snapshot = pg_current_snapshot() where source = $1", name)
			var ended bool
			err := p.conn.QueryRow(t.Context(), "select pg_snapshot_xmin(done_snapshot) >= $2::text::xid8 from walpost.poll_cursor where source = $1", name, last).Scan(&ended)
			return err == nil && ended
		})
	}
	p.exec("select pg_drop_replication_slot($1)", p.slot)
	p.exec("delete from walpost.checkpoint where slot = $1", p.slot)
	p.slot = own
	p.old("order", 5)
	p.old("order", 2)
	published(own)
	late, err := testkit.Connect(t, p.dsn).Begin(t.Context())
	must.OK(t, err)
	testkit.ExecOn(t, late, insertOld, "order", 1, "2 days")
	p.old("order", 3)
	must.OK(t, late.Commit(t.Context()))
	if r := p.sweep(false); r.Deleted.Rows != 0 || r.Kept[Unpublished] == nil || r.Kept[Unpublished].Rows != 11 {
		t.Errorf("the other relay has published nothing: %+v, kept %v", r, counts(r))
	}
	published(other)
	p.exec("update walpost.poll_cursor set epoch = 0 where source = $1", own)
	if r := p.sweep(false); r.Deleted.Rows != 0 || r.Blocked == "" {
		t.Errorf("no relay has polled, and the first one may publish all rows: %+v", r)
	}
	p.exec("update walpost.poll_cursor set epoch = 1 where source = $1", own)
	r := p.sweep(false)
	if diff := cmp.Diff(map[Kept]int64{deletable: 5, Unpublished: 4, Last: 2}, counts(r)); r.Deleted.Rows != 5 || diff != "" {
		t.Errorf("%d rows deleted; kept (-want +got):\n%s", r.Deleted.Rows, diff)
	}
	p.exec("update walpost.poll_cursor set done_snapshot = '4000000:4000000:' where source = $1", other)
	if r := p.sweep(false); r.Deleted.Rows != 0 || r.Blocked == "" {
		t.Errorf("the ids are those of another database: %+v", r)
	}
}

// TestI9DeletedWithoutARelay: what a relay whose slot is gone had not published counts for it as deleted by
// another program, row by row and with a partition.
func TestI9DeletedWithoutARelay(t *testing.T) {
	t.Parallel()
	for _, partitioned := range []bool{false, true} {
		p := newPlace(t, 0)
		if partitioned {
			p.partitioned(4)
		}
		p.old("order", 5)
		p.published()
		p.exec("insert into walpost.checkpoint select r.* from walpost.checkpoint c, jsonb_populate_record(c, '{\"slot\": \"second\", \"deleted\": 100}') r")
		p.old("order", 3)
		p.published()
		if r := p.sweep(false); r.Deleted.Rows != 8 || partitioned != (len(r.Dropped) > 0) {
			t.Fatalf("%+v", r)
		}
		var second, own *int64
		var deletes bool
		must.OK(t, p.conn.QueryRow(t.Context(), `select s.deleted, s.deletes, o.deleted from walpost.checkpoint s, walpost.checkpoint o where s.slot = 'second' and o.slot = $1`, p.slot).Scan(&second, &deletes, &own))
		if *second != 97 || !deletes || own != nil {
			t.Errorf("partitioned %t: the number from before the gap is %d, want 97; deletes %t; that of the other relay %v", partitioned, *second, deletes, own)
		}
	}
}

// TestI9GapMeanwhile: a gap that begins during a sweep keeps the rows that are left, and so does a command that asks
// for a pause.
func TestI9GapMeanwhile(t *testing.T) {
	t.Parallel()
	gap := func(p *place) {
		p.exec(`insert into walpost.gap (slot, from_lsn, reason, description) values ('another', '0/1', 'kafka_lost', '')`)
	}
	for name, meanwhile := range map[string]func(*place){
		"gap": gap,
		"pause": func(p *place) {
			other := testkit.Connect(t, p.dsn)
			ended := make(chan error, 1)
			go func() {
				ended <- Pause(t.Context(), other)
			}()
			t.Cleanup(func() {
				if err := <-ended; err != nil {
					t.Error(err)
				}
			})
			testkit.Await(t, "somebody who waits", func() bool {
				var waits bool
				err := p.conn.QueryRow(t.Context(), "select exists (select from pg_locks where locktype = 'advisory' and not granted and database = (select oid from pg_database where datname = current_database()))").Scan(&waits)
				return err == nil && waits
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPlace(t, 0)
			p.old("order", 2*int(checkedStep.rows))
			p.old("order", 1)
			p.published()
			s, pauses := p.sweeper(false), 0
			s.pause = func(ctx context.Context, _ time.Duration) error {
				if pauses++; pauses == 1 {
					meanwhile(p)
				}
				return ctx.Err()
			}
			results, err := s.Sweep(t.Context(), p.tables())
			must.OK(t, err)
			if r := results[0]; r.Deleted.Rows == 0 || r.Deleted.Rows > checkedStep.rows || r.Blocked == "" || r.Fix.String() == "" {
				t.Errorf("%+v", r)
			}
		})
	}
	t.Run("partition", func(t *testing.T) {
		t.Parallel()
		p := newPlace(t, 0)
		p.partitioned(4)
		p.old("order", 5)
		p.published()
		p.exec(`create function note() returns event_trigger language plpgsql as $$ begin
			insert into walpost.gap (slot, from_lsn, reason, description) values ('another', '0/1', 'kafka_lost', ''); end $$`)
		p.exec(`create event trigger note on sql_drop execute function note()`)
		before := p.rows()
		if r := p.sweep(false); len(r.Dropped) > 0 || r.Blocked == "" || p.rows() != before {
			t.Errorf("%+v", r)
		}
	})
}

// TestOneSweeper: a second one does nothing, and a row that another session has locked is left.
func TestOneSweeper(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.old("order", 5)
	p.published()
	other := testkit.Connect(t, p.dsn)
	testkit.ExecOn(t, other, sweepLock)
	holder := fmt.Sprintf("PID %d (role ", other.PgConn().PID())
	if _, err := p.sweeper(false).Sweep(t.Context(), p.tables()); !errors.Is(err, ErrBusy) || !strings.Contains(err.Error(), holder) {
		t.Errorf("beside another one: %v", err)
	}
	waits := testkit.Connect(t, p.dsn)
	if _, err := waits.Exec(t.Context(), "set statement_timeout = '1s'"); err != nil { // which ends no pause
		t.Fatal(err)
	}
	if err := pause(t.Context(), waits, 2*time.Second); !errors.Is(err, ErrBusy) || !strings.Contains(err.Error(), holder) || problem.Hint(err) == "" {
		t.Errorf("a pause beside another one: %v", err)
	}
	for _, statement := range []string{"select pg_advisory_unlock_all()", "begin", "select from outbox_events limit 1 for update"} {
		testkit.ExecOn(t, other, statement)
	}
	if r := p.sweep(false); r.Deleted.Rows != 0 || r.Locked != 1 {
		t.Errorf("a locked row: %+v", r)
	}
	testkit.ExecOn(t, other, "rollback")
	if r := p.sweep(false); r.Deleted.Rows != 5 {
		t.Errorf("afterwards: %+v", r)
	}
}

// TestRefusedRights: whatever right is lacking, the hint is what gives it, and nothing else is needed.
func TestRefusedRights(t *testing.T) {
	t.Parallel()
	for name, lacking := range map[string]string{
		"the table":       "revoke all on outbox_events, day_1, day_2 from ROLE",
		"walpost's table": "revoke all on walpost.hold from ROLE",
		"row security":    "alter table day_2 enable row level security",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPlace(t, 0)
			role := testkit.Unique("cleaner")
			p.exec("drop table outbox_events")
			p.exec(`create table outbox_events (event_id uuid, aggregate_type text, aggregate_id text, tenant_id text, event_type text, payload jsonb, occurred_at timestamptz, created_at timestamptz) partition by range (created_at)`)
			p.exec(`create table day_1 partition of outbox_events for values from ('2000-01-01') to ('2000-01-02'); create table day_2 partition of outbox_events default`)
			p.exec("alter publication " + pg.QuoteIdent(p.slot) + " add table outbox_events")
			p.exec("create role " + role + "; grant select, delete on outbox_events, day_1, day_2 to " + role + "; " + strings.Join(checkpoint.Grants(role), "; "))
			t.Cleanup(func() {
				ctx := context.WithoutCancel(t.Context())
				conn, err := pgx.Connect(ctx, p.dsn)
				if err == nil {
					_, err = conn.Exec(ctx, "drop owned by "+role+"; drop role "+role)
					err = errors.Join(err, conn.Close(ctx))
				}
				if err != nil {
					t.Error(err)
				}
			})
			p.old("order", 5)
			p.published()
			p.exec(strings.ReplaceAll(lacking, "ROLE", role))
			s := p.sweeper(false)
			s.Conn = testkit.Connect(t, p.dsn)
			testkit.ExecOn(t, s.Conn, "set role "+role)
			_, err := s.Sweep(t.Context(), p.tables())
			denied, ok := catalog.Definite(err)
			if !ok || denied.Hint() == "" {
				t.Fatalf("%v: nothing says what to do", err)
			}
			p.exec(denied.Hint())
			if results, err := s.Sweep(t.Context(), p.tables()); err != nil || results[0].Deleted.Rows != 5 {
				t.Errorf("after %s: %v, %v", denied.Hint(), err, counts(results[0]))
			}
		})
	}
}

// TestChangedEvents: an event that an operator has changed is forgotten with its row, and not before.
func TestChangedEvents(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.old("order", 2)
	p.exec(insertOld, "order", 1, "1 hour")
	p.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, value, is_row, headers, record_time, resolved_by)
		select $1, 'published', '0/1', row_number() over (), gen_random_uuid(), '', null, event_id, 'public.outbox_events', 'order', -1, 'changed', false, '[{"name": "id"}]', now(), 'anna' from outbox_events`, p.slot)
	p.published()
	if r := p.sweep(false); r.Deleted.Rows != 2 {
		t.Fatalf("%+v", r)
	}
	var kept, right int
	must.OK(t, p.conn.QueryRow(t.Context(), `select count(*) filter (where value is not null), count(*) filter (where (value is not null) = exists (select from outbox_events where event_id::text = q.event_id)) from walpost.quarantine q`).Scan(&kept, &right))
	if kept != 1 || right != 3 {
		t.Errorf("%d payloads are kept, and %d of 3 are as their rows", kept, right)
	}
}

// TestLedger: ids tell their hour, and sums of the same ids are the same.
func TestLedger(t *testing.T) {
	t.Parallel()
	id := []byte("019b0000-1234-7abc-8def-0123456789ab")
	if got := TimeOf(id); got.UnixMilli() != 0x019b00001234 {
		t.Errorf("the id is from %s", got)
	}
	for _, other := range []string{"", "17", "019b0000-1234-4abc-8def-0123456789ab", "019b000x-1234-7abc-8def-0123456789ab"} {
		if got := TimeOf([]byte(other)); !got.IsZero() {
			t.Errorf("%q is from %s", other, got)
		}
	}
	if Hash([]byte("a")) != 0xd24ec4f1a98c6e5b { // ledgers have it
		t.Errorf("the hash is another one: %x", Hash([]byte("a")))
	}
}
