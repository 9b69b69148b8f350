package tablescan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// snapshotOf opens one of the tables.
func snapshotOf(t *testing.T, dsn string, change func(*SnapshotOptions), tables ...string) (*Snapshot, error) {
	t.Helper()
	cfg, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	opt := SnapshotOptions{Config: cfg, Application: "walpost/test", Slot: "s"}
	conn := slottest.Connect(t, dsn)
	for _, name := range tables {
		def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: name})
		if err != nil || def == nil {
			t.Fatal(name, err)
		}
		opt.Tables = append(opt.Tables, def)
	}
	if change != nil {
		change(&opt)
	}
	s, err := OpenSnapshot(t.Context(), opt)
	if err == nil {
		t.Cleanup(func() { s.Close(context.Background()) })
	}
	return s, err
}

// rows reads the first column.
func (s *Snapshot) rows(t *testing.T, i int) (list []string) {
	t.Helper()
	err := s.Rows(t.Context(), s.opt.Tables[i], func(row [][]byte, _ *Long) error {
		list = append(list, string(row[0]))
		return nil
	})
	must.OK(t, err)
	return list
}

// TestRowsThatCannotBeRead: one that is too large, or that PostgreSQL cannot print, comes without
// its long values, and those after it come.
func TestRowsThatCannotBeRead(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	srv := slottest.StartServer(t, 0, nil) // each look at the last row but one costs a gigabyte
	conn := slottest.Connect(t, srv.DSN("postgres"))
	slottest.Exec(t, conn, "create table out (id text, v jsonb, seq bigint generated always as identity)",
		"insert into out (id, v) select n::text, to_jsonb(n) from generate_series(1, 3) n",
		"insert into out (id, v) values ('long', to_jsonb(repeat('x', 3000000))), ('gone', '1')")
	var got []string
	each := func(row [][]byte, long *Long) error {
		name := string(row[0])
		if long != nil {
			if name += fmt.Sprintf(" %d", long.Bytes); row[1] != nil || !long.LeftOut[1] || long.LeftOut[0] || row[2] == nil {
				t.Errorf("%q, %+v", row, long)
			}
		}
		got = append(got, name)
		return nil
	}
	want := func(names ...string) {
		t.Helper()
		if diff := cmp.Diff(names, got); diff != "" {
			t.Errorf("-want +got:\n%s", diff)
		}
		got = nil
	}
	s, err := snapshotOf(t, srv.DSN("postgres"), func(o *SnapshotOptions) { o.LongRow = 1 << 20 }, "out")
	must.OK(t, err)
	slottest.Exec(t, conn, "delete from out where id = 'gone'",
		"insert into out (id, v) values ('unprintable', ('[' || repeat('1e131071,', 9000) || '1]')::jsonb), ('last', '1')")
	must.OK(t, s.Rows(t.Context(), s.opt.Tables[0], each))
	want("1", "2", "3", "long 3000007", "gone")
	c, err := cursorOf(t, conn, "out", Selection{})
	must.OK(t, err)
	if passed, err := c.Next(t.Context(), 100, each); err != nil || passed != 6 {
		t.Fatal(passed, err)
	}
	want("1", "2", "3", "long", "unprintable 1073741836", "last")

	// In a transaction, as a pooler wants it.
	other := slottest.Connect(t, srv.DSN("postgres"))
	must.OK(t, pg.InTransaction(t.Context(), other, func() error {
		return EachRow(t.Context(), other, c.def, []string{"id", "v", "seq"}, " where seq > 3", each)
	}))
	want("long", "unprintable 1073741836", "last")
	if left := slottest.Value[string](t, other, "select current_setting('enable_seqscan') || count(*) from pg_cursors where is_holdable"); left != "on0" {
		t.Errorf("the session is left with %s", left)
	}
}

// TestSnapshot: it shows what was there, the slot begins exactly there, and
// nothing else is left.
func TestSnapshot(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Connect(t, srv.DSN("postgres"))
		slottest.Exec(t, conn, "create table out (id text, n int)", "create publication p for table out with (publish = 'insert')", "insert into out select n::text, n from generate_series(1, 5) n")
		s, err := snapshotOf(t, srv.DSN("postgres"), func(o *SnapshotOptions) { o.Failover = true }, "out")
		must.OK(t, err)
		slottest.Exec(t, conn, "insert into out values ('later', 6)", "delete from out where n < 3")
		if diff := cmp.Diff([]string{"1", "2", "3", "4", "5"}, s.rows(t, 0)); diff != "" {
			t.Error(diff)
		}
		if n := slottest.Value[int](t, conn, "select count(*) from pg_replication_slots where slot_name = 's'"); n != 0 {
			t.Error("there is a slot before everything is delivered")
		}
		must.OK(t, s.MakeSlot(t.Context()))
		s.Close(t.Context())
		if at := slottest.Value[pglogrepl.LSN](t, conn, "select confirmed_flush_lsn::text from pg_replication_slots where slot_name = 's'"); at != s.Start() || at != s.History().LSN {
			t.Errorf("the slot begins at %s, the snapshot is of %s", at, s.History().LSN)
		}
		if srv.Major() >= 17 && !slottest.Value[bool](t, conn, "select failover from pg_replication_slots where slot_name = 's'") {
			t.Error("no failover")
		}
		for deadline := time.Now().Add(20 * time.Second); slottest.Value[int](t, conn, "select count(*) from pg_replication_slots where temporary") > 0; {
			if time.Now().After(deadline) {
				t.Fatal("the temporary slot is left")
			}
		}
		inserts := slottest.Value[int](t, conn, `select count(*) filter (where get_byte(data, 0) = ascii('I'))
			from pg_logical_slot_peek_binary_changes('s', null, null, 'proto_version', '1', 'publication_names', 'p')`)
		if inserts != 1 {
			t.Errorf("the slot gives %d inserts, want the one behind the snapshot", inserts)
		}
	})
}

// TestSnapshotOrder: rows come as they were written, as far as the table tells,
// also where the heap has them in another order.
func TestSnapshotOrder(t *testing.T) {
	t.Parallel()
	srv := slottest.StartServer(t, 0, nil)
	conn := slottest.Connect(t, srv.DSN("postgres"))
	tests := []struct {
		table, columns, by string
		exact              bool
	}{
		{"identity", "id uuid primary key default gen_random_uuid(), seq bigint generated always as identity", `"seq"`, true},
		{"serials", "id uuid primary key default gen_random_uuid(), seq serial", `"seq"`, true},
		{"clocked", "id uuid primary key default gen_random_uuid(), at timestamptz default clock_timestamp()", `"at"`, true},
		{"cached", "id bigint generated by default as identity (cache 10)", byTransaction + ", ctid", false},
		{"pooled", "id bigint generated by default as identity (increment 50)", byTransaction + ", ctid", false},
		{"random", "id uuid primary key default gen_random_uuid(), at timestamptz default now()", byTransaction + `, "at", ctid`, false},
		{"texts", "id text primary key default gen_random_uuid()", byTransaction + ", ctid", false},
		{"bare", "id int, twice int generated always as (id * 2) stored", byTransaction + ", ctid", false},
	}
	var tables []string
	for _, test := range tests {
		slottest.Exec(t, conn, "create table "+test.table+" (n text, pad text, "+test.columns+")",
			// Room in the first pages, which the next rows take in no order.
			"insert into "+test.table+" (n, pad) select 'old', repeat('x', 700) from generate_series(1, 50)",
			"delete from "+test.table+" where ctid::text like '%2)' or ctid::text like '%5)'", "vacuum "+test.table, "delete from "+test.table)
		for n := range strings.SplitSeq("1 2 3 4 5 6 7 8 9", " ") {
			slottest.Exec(t, conn, "insert into "+test.table+" (n, pad) values ('"+n+"', repeat('x', "+n+"00 % 800))")
		}
		tables = append(tables, test.table)
	}
	slottest.Exec(t, conn, "create table root (n text, id uuid, primary key (n, id)) partition by hash (n)",
		"create table root_1 partition of root for values with (modulus 2, remainder 0)", "create table root_2 partition of root for values with (modulus 2, remainder 1)")
	for n := range strings.SplitSeq("1 2 3 4 5 6 7 8 9", " ") {
		slottest.Exec(t, conn, "insert into root values ('"+n+"', gen_random_uuid())")
	}
	s, err := snapshotOf(t, srv.DSN("postgres"), nil, append(tables, "root")...)
	must.OK(t, err)
	want := strings.Split("123456789", "")
	for i, def := range s.opt.Tables {
		if got := s.rows(t, i); !slices.Equal(got, want) {
			t.Errorf("%s: %v", def, got)
		}
		if i == len(tests) {
			break
		}
		if got, err := s.Order(t.Context(), def); err != nil || got != (Order{By: tests[i].by, Exact: tests[i].exact}) {
			t.Errorf("%s: %+v, %v", def, got, err)
		}
	}
}

// TestOrderOfASequenceThatBeginsAgain: newer rows have lower numbers then, and come after the older ones all
// the same.
func TestOrderOfASequenceThatBeginsAgain(t *testing.T) {
	t.Parallel()
	srv := slottest.StartServer(t, 0, nil)
	conn := slottest.Connect(t, srv.DSN("postgres"))
	const restart = "alter table TABLE alter seq restart with "
	for name, test := range map[string]struct {
		clock bool
		sql   string // between the rows 1 to 6 and 7 to 9
		after string
		since bool // only rows that were written since the fourth
		back  bool // the last three were put back: they have times of before, and the numbers tell the order
	}{
		"restarted": {sql: restart + "1"},
		"overtaken": {sql: restart + "4"},
		"part":      {sql: restart + "1", since: true},
		"clocked":   {sql: restart + "1", clock: true},
		"copied": {sql: `alter table TABLE rename to TABLE_old; create table TABLE (like TABLE_old including all);
			insert into TABLE overriding system value select * from TABLE_old order by n desc`},
		"put_back": {back: true},
		"mended":   {sql: "delete from TABLE where seq < 4; update TABLE set at = at - interval '3 days'; " + restart + "1", after: restart + "20"},
	} {
		do := func(sql string) { slottest.Exec(t, conn, strings.ReplaceAll(sql, "TABLE", name)) }
		clock, order := "now()", Order{By: byTransaction + `, "at", "seq", ctid`}
		if test.clock {
			clock, order = "clock_timestamp()", Order{By: `"at", "seq"`, Exact: true}
		}
		if test.back {
			order = Order{By: `"seq"`, Exact: true}
		}
		do("create table TABLE (n text, seq bigint generated always as identity, at timestamptz default " + clock + ")")
		since := ""
		for n := 1; n <= 9; n++ {
			switch {
			case n == 4 && test.since:
				since = slottest.Value[string](t, conn, "select pg_current_xact_id()::text")
			case n >= 7 && test.back:
				do(fmt.Sprintf("insert into TABLE (n, at) values (%d, now() - interval '3 days')", n))
				continue
			case n == 7:
				do(test.sql)
			case n == 9 && test.after != "":
				do(test.after)
			}
			do(fmt.Sprintf("insert into TABLE (n) values (%d)", n))
		}
		s, err := snapshotOf(t, srv.DSN("postgres"), func(o *SnapshotOptions) { o.WrittenSince = since }, name)
		must.OK(t, err)
		want := "123456789"
		if test.since || test.after != "" {
			want = want[3:]
		}
		if got := strings.Join(s.rows(t, 0), ""); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
		if got, err := s.Order(t.Context(), s.opt.Tables[0]); err != nil || got != order {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
		s.Close(t.Context())
		c, err := cursorOf(t, conn, name, Selection{Any: []map[string]string{{"n": "6"}, {"n": "7"}}})
		must.OK(t, err)
		if got := strings.Join(c.ids(t, 10), ""); got != "67" {
			t.Errorf("%s, two of them: %s", name, got)
		}
	}
}

// TestCopiesOfRows: a row that an older table has, too, is passed over. Where a sequence gives the ids, another
// event can have the same one and say the same: it has another time.
func TestCopiesOfRows(t *testing.T) {
	t.Parallel()
	srv := slottest.StartServer(t, 0, nil)
	conn := slottest.Connect(t, srv.DSN("postgres"))
	for kind, want := range map[string]string{"uuid": "changed new", "bigint": "changed new later"} {
		id := "lpad(n::text, 32, '0')::uuid"
		if kind == "bigint" {
			id = "n"
		}
		older, table := "old_"+kind, "new_"+kind
		slottest.Exec(t, conn, "create table "+older+" (label text, id "+kind+", v json, seq bigint generated always as identity, at timestamptz default now())",
			"create table "+table+" (like "+older+" including all)",
			"insert into "+older+" (label, id, v) select l, "+id+", '{}' from unnest(array['copied', 'changed', 'later']) with ordinality l (l, n)",
			"insert into "+table+" (label, id, v, at) select label, id, case label when 'changed' then '[]' else v end, case label when 'later' then at + interval '1 s' else at end from "+older,
			"insert into "+table+" (label, id, v) select 'new', "+id+", '{}' from generate_series(4, 4) n")
		var defs []*catalog.Definition
		for _, name := range []string{older, table} {
			def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: name})
			must.OK(t, err)
			defs = append(defs, def)
		}
		must.OK(t, PassCopies(t.Context(), conn, defs[1], defs[0], "id"))
		c, err := OpenCursor(t.Context(), conn, defs[1], Selection{})
		must.OK(t, err)
		got := c.ids(t, 10)
		slices.Sort(got)
		expected := strings.Fields(want)
		slices.Sort(expected)
		if !slices.Equal(got, expected) {
			t.Errorf("%s: %v, want %v", kind, got, expected)
		}
	}
}

// TestWraparound: of rows that are older than 2^31 transactions, and of which the ids look like those of
// the future, none comes with the new ones.
func TestWraparound(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	srv := slottest.StartServer(t, 0, nil)
	conn := slottest.Connect(t, srv.DSN("postgres"))
	slottest.Exec(t, conn, "create table out (id text)", "insert into out values ('old')", "insert into out values ('older than the gap')")
	long := slottest.Value[string](t, conn, "select pg_current_xact_id()::text")
	slottest.Exec(t, conn, "insert into out values ('in the gap')")
	for range 2 {
		must.OK(t, srv.PassTransactions(t.Context(), 1_500_000_000))
	}
	conn = slottest.Connect(t, srv.DSN("postgres"))
	now := slottest.Value[string](t, conn, "select pg_current_xact_id()::text")
	slottest.Exec(t, conn, "insert into out values ('new')")
	future := slottest.Value[string](t, conn, "select (pg_current_xact_id()::text::bigint + 1000000000)::text")
	before, since := []string{"old", "older than the gap"}, []string{"in the gap", "new"}
	all := slices.Concat(before, since)
	for _, test := range []struct {
		name, xid string
		want      []string
	}{
		{"begun now", now, since[1:]},
		{"begun before", long, since},
		{"of another database, which was ahead", future, all},
	} {
		s, err := snapshotOf(t, srv.DSN("postgres"), func(o *SnapshotOptions) { o.WrittenSince = test.xid }, "out")
		must.OK(t, err)
		if diff := cmp.Diff(test.want, s.rows(t, 0)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", test.name, diff)
		}
		if anchor, err := s.Anchor(t.Context(), s.opt.Tables[0], nil); err != nil || anchor.Older != (len(test.want) < len(all)) {
			t.Errorf("%s: %+v, %v", test.name, anchor, err)
		}
		c, err := cursorOf(t, slottest.Connect(t, srv.DSN("postgres")), "out", Selection{WrittenBefore: test.xid})
		must.OK(t, err)
		if diff := cmp.Diff(all[:len(all)-len(test.want)], append([]string{}, c.ids(t, 10)...)); diff != "" {
			t.Errorf("%s, the others (-want +got):\n%s", test.name, diff)
		}
		s.Close(t.Context())
	}

	// A transaction counts ages from its first look, and sees what others write later.
	other := slottest.Connect(t, srv.DSN("postgres"))
	slottest.Exec(t, conn, "begin", "select age(xmin) from out")
	slottest.Exec(t, other, "insert into out values ('later')", "insert into out values ('later')")
	if n := slottest.Value[int](t, conn, "select count(*) from out where "+pg.WrittenSince("'"+now+"'::xid8")); n != 3 {
		t.Errorf("%d rows are new in a transaction that began before them, want 3", n)
	}
	slottest.Exec(t, conn, "rollback")
}

// TestSnapshotOrderRestored: a table that came from a dump is in one transaction,
// in the order of the old heap.
func TestSnapshotOrderRestored(t *testing.T) {
	t.Parallel()
	srv := slottest.StartServer(t, 0, nil)
	conn := slottest.Connect(t, srv.DSN("postgres"))
	slottest.Exec(t, conn, "create table out (n text, process_after timestamptz, created_at timestamptz default now(), version int)",
		"insert into out select n, now() - n * interval '1 h', now() + n * interval '1 s', 10 - n from unnest(array[3, 1, 2, 5, 4]) n")
	for order, want := range map[string]string{"": "12345", "version": "54321", "version % 10": "54321"} {
		s, err := snapshotOf(t, srv.DSN("postgres"), func(o *SnapshotOptions) { o.Order = order }, "out")
		must.OK(t, err)
		if got := strings.Join(s.rows(t, 0), ""); got != want {
			t.Errorf("by %q: %s", order, got)
		}
		s.Close(t.Context())
	}
	_, err := snapshotOf(t, srv.DSN("postgres"), func(o *SnapshotOptions) { o.Order = "seq" }, "out")
	if !errors.Is(err, catalog.ErrTable) {
		t.Errorf("a column that is not there: %v", err)
	}
}

// TestSnapshotOrderOfWriters: the versions of an aggregate, which writers give
// under a lock of its row, come in their order, whatever room the heap had. Where
// only transaction ids tell, that holds for writers that lock before they write.
func TestSnapshotOrderOfWriters(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	const rowLock, advisoryLock = "select from aggregate where id = $1 for update", "select pg_advisory_xact_lock($1)"
	for name, test := range map[string]struct {
		column, tracked, lock string
	}{
		"sequence":      {", seq bigserial", "off", rowLock},
		"clock":         {", at timestamptz default clock_timestamp()", "off", rowLock},
		"commit times":  {"", "on", rowLock},
		"transactions":  {"", "off", advisoryLock},
		"start and ids": {", created_at timestamptz default now()", "off", advisoryLock},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			srv := slottest.StartServer(t, 0, map[string]string{"track_commit_timestamp": test.tracked})
			conn := slottest.Connect(t, srv.DSN("postgres"))
			slottest.Exec(t, conn, "create table aggregate (id int primary key, version int)", "insert into aggregate select n, 0 from generate_series(0, 4) n",
				"create table out (label text, id uuid primary key default gen_random_uuid(), pad text"+test.column+")",
				"insert into out (label, pad) select 'old 0', repeat('x', n % 300) from generate_series(1, 5000) n",
				"delete from out where random() < 0.7", "vacuum out")
			var writers sync.WaitGroup
			for writer := range 8 {
				conn := slottest.Connect(t, srv.DSN("postgres"))
				writers.Go(func() {
					for n := range 200 {
						id := (writer*7 + n*n) % 5
						err := pgx.BeginFunc(t.Context(), conn, func(tx pgx.Tx) error {
							if _, err := tx.Exec(t.Context(), test.lock, id); err != nil {
								return err
							}
							_, err := tx.Exec(t.Context(), `with next as (update aggregate set version = version + 1 where id = $1 returning version)
								insert into out (label, pad) select $1::int || ' ' || version, repeat('x', version * 7 % 300) from next`, id)
							return err
						})
						if err != nil {
							t.Error(err)
							return
						}
					}
				})
			}
			writers.Wait()
			s, err := snapshotOf(t, srv.DSN("postgres"), nil, "out")
			must.OK(t, err)
			last, wrong := map[string]int{}, 0
			for _, label := range s.rows(t, 0) {
				aggregate, version, _ := strings.Cut(label, " ")
				n, err := strconv.Atoi(version)
				must.OK(t, err)
				if n < last[aggregate] {
					wrong++
				}
				last[aggregate] = max(n, last[aggregate])
			}
			if wrong > 0 {
				t.Errorf("%d versions out of order", wrong)
			}
		})
	}
}

// TestSnapshotRefused: what stands in the way is found before any row is read,
// and named.
func TestSnapshotRefused(t *testing.T) {
	t.Parallel()
	srv := slottest.StartServer(t, 0, map[string]string{"max_replication_slots": "2"})
	dsn := srv.DSN("postgres")
	conn := slottest.Connect(t, dsn)
	slottest.Exec(t, conn, "create table out (id int)", "insert into out values (1)")
	refused := func(change func(*SnapshotOptions), kind error, text, hint string) {
		t.Helper()
		_, err := snapshotOf(t, dsn, change, "out")
		e, ok := catalog.Definite(err)
		if !ok || !errors.Is(err, kind) || !strings.Contains(e.Error(), text) || !strings.Contains(problem.Hint(e), hint) {
			t.Errorf("got  %s\nwant %s: %s, %s", slottest.TwoLines(err), kind, text, hint)
		}
	}
	open, err := slottest.Connect(t, dsn).Begin(t.Context())
	must.OK(t, err)
	testkit.ExecOn(t, open, "insert into out values (2)")
	short := func(o *SnapshotOptions) { o.Wait = 300 * time.Millisecond }
	refused(short, catalog.ErrInUse, "waited 300ms for open transactions to end; the oldest is the transaction of PID", "wait for the transaction")
	must.OK(t, open.Rollback(t.Context()))
	first, err := snapshotOf(t, dsn, nil, "out")
	must.OK(t, err)
	refused(nil, catalog.ErrInUse, `another instance is taking the snapshot for slot "s": PID `, "wait for that session to finish")
	refused(func(o *SnapshotOptions) { o.Slot = "other" }, catalog.ErrServer, "two free replication slots, one of them temporarily: 1 of 2 are used", "raise max_replication_slots")
	must.OK(t, first.MakeSlot(t.Context()))
	first.Close(t.Context())
	refused(nil, catalog.ErrInUse, `slot "s" was created by another instance`, "waits")
	refused(func(o *SnapshotOptions) { o.Slot = "Nonsense" }, catalog.ErrUnfit, "is not a valid slot name", "lowercase")
}

// TestSnapshotRewrite: a table that is rewritten looks empty to an older
// snapshot. A session that wants to rewrite one waits until it is read.
func TestSnapshotRewrite(t *testing.T) {
	t.Parallel()
	srv := slottest.StartServer(t, 0, nil)
	conn := slottest.Connect(t, srv.DSN("postgres"))
	slottest.Exec(t, conn, "create table first (id int)", "create table second (id int)", "insert into second select generate_series(1, 100)")
	s, err := snapshotOf(t, srv.DSN("postgres"), nil, "first", "second")
	must.OK(t, err)
	slottest.Exec(t, conn, "set lock_timeout = '100ms'")
	for _, statement := range []string{"alter table second alter id type bigint", "truncate second", "cluster second using none"} {
		if _, err := conn.Exec(t.Context(), statement); err == nil {
			t.Errorf("%s went through", statement)
		}
	}
	s.rows(t, 0)
	if n := len(s.rows(t, 1)); n != 100 {
		t.Errorf("%d rows", n)
	}
}

// TestWrittenWithoutAWait: a table that is not read may be large. The stream does not wait until all of it is looked at.
func TestWrittenWithoutAWait(t *testing.T) {
	t.Parallel()
	dsn := slottest.StartServer(t, 0, nil).DSN("postgres")
	conn := slottest.Connect(t, dsn)
	slottest.Exec(t, conn, "create table out (n int); create table retired (n int)",
		"create view limited as select where current_setting('statement_timeout') in ('5s', '5min')")
	s, err := snapshotOf(t, dsn, nil, "out")
	must.OK(t, err)
	other, err := snapshotOf(t, dsn, func(o *SnapshotOptions) { o.Slot = "other" }, "out")
	must.OK(t, err)
	slottest.Exec(t, conn, "begin; lock table retired")
	for asked, s := range map[bool]*Snapshot{false: s, true: other} {
		t.Run(fmt.Sprint(asked), func(t *testing.T) {
			t.Parallel()
			if limited, _, err := s.Written(t.Context(), "0", "public.limited", asked); !limited || err != nil {
				t.Errorf("it may take any time: %v", err)
			}
			if written, known, err := s.Written(t.Context(), "0", "public.retired", asked); known || err != nil {
				t.Errorf("has new rows: %v, %v, %v", written, known, err)
			}
		})
	}
}

// beforeStream is a Begin that calls a function after the slot was found free, and before it is acquired.
type beforeStream func()

func (beforeStream) Before() error { return nil }

func (f beforeStream) At(found slot.Found) (pglogrepl.LSN, bool, error) {
	f()
	return found.Slot, false, nil
}

// TestBackfillBeginsWhileTheSlotIsAcquired checks that two instances which both find the slot free do not both go on.
func TestBackfillBeginsWhileTheSlotIsAcquired(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int)", "create publication p for table events with (publish = 'insert')")
		_, err := slot.Create(t.Context(), conn, slot.CreateOptions{Name: "s"})
		must.OK(t, err)
		cfg, err := pg.ParseDSN(srv.DSN("app"))
		must.OK(t, err)
		s, err := slot.Open(t.Context(), slot.StreamOptions{
			Config: cfg, Slot: "s", Publication: "p", Tables: []catalog.Table{{Schema: "public", Name: "events"}}, Application: "walpost/standby",
			Begin: beforeStream(func() {
				_, err := snapshotOf(t, srv.DSN("app"), func(o *SnapshotOptions) { o.Existing = true }, "events")
				must.OK(t, err)
			}),
		})
		if err == nil {
			s.Abort()
		}
		if !errors.Is(err, catalog.ErrInUse) {
			t.Errorf("got %v, want %v", err, catalog.ErrInUse)
		}
	})
}
