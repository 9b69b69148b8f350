package slot

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

func streamOptions(t *testing.T, dsn string) StreamOptions {
	t.Helper()
	cfg, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	return StreamOptions{
		Config: cfg, Slot: "orders", Publication: "pub", Application: "walpost/orders/test",
		Tables: []catalog.Table{{Schema: "public", Name: "events"}},
	}
}

// TestRowsWithoutAPublication: rows that the server leaves out, because there was
// no publication when they were written, end the stream. From 18 on it only
// warns, and neither the role nor the DSN can turn that off.
func TestRowsWithoutAPublication(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int)",
			"create role quiet login replication", "alter role quiet set client_min_messages = error",
			"select pg_create_logical_replication_slot('orders', 'pgoutput')",
			"insert into events values (1)",
			"create publication pub for table events with (publish = 'insert')")
		var text string
		must.OK(t, conn.QueryRow(t.Context(), "select pg_current_wal_insert_lsn()::text").Scan(&text))
		end, err := pglogrepl.ParseLSN(text)
		must.OK(t, err)
		code := "42704"
		if srv.Major() >= 18 {
			code = "55000"
		}
		for name, dsn := range map[string]string{
			"role":      srv.DSNAs("app", "quiet", ""),
			"parameter": srv.DSN("app") + "&Client_Min_Messages=error",
			"options":   srv.DSN("app") + "&options=-c%20client_min_messages%3Derror",
		} {
			opt := streamOptions(t, dsn)
			opt.Application += "/" + name
			s, err := Open(t.Context(), opt)
			for errors.Is(err, catalog.ErrInUse) { // the walsender of the case before
				s, err = Open(t.Context(), opt)
			}
			if err != nil {
				t.Fatalf("%s: %s", name, slottest.TwoLines(err))
			}
			for err == nil {
				var m Message
				if m, err = s.Receive(); err == nil && m.Keepalive && m.ServerWALEnd >= end {
					t.Errorf("%s: the server has gone beyond the row, and nobody noticed", name)
					break
				}
			}
			s.Abort()
			if e, ok := catalog.Definite(err); err != nil && (!ok || !errors.Is(e, catalog.ErrPublication) || catalog.SQLState(e) != code || catalog.CauseOf(e).At == 0 || catalog.CauseOf(e).At >= end) {
				t.Errorf("%s: %s", name, slottest.TwoLines(err))
			}
		}
	})
}

// TestOpenWhileInUse: an instance that waits for the slot learns which one has it,
// and takes no walsender to find out.
func TestOpenWhileInUse(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int)",
			"create publication pub for table events with (publish = 'insert')",
			"select pg_create_logical_replication_slot('orders', 'pgoutput')")
		holder, err := Open(t.Context(), streamOptions(t, srv.DSN("app")))
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		t.Cleanup(holder.Abort)
		p, err := proxy.New(srv.Addr())
		must.OK(t, err)
		t.Cleanup(p.Close)
		waiting := streamOptions(t, srv.DSNVia(p.Addr(), "app", pgserver.Superuser, ""))
		waiting.Application = "walpost/orders/waiting"
		_, err = Open(t.Context(), waiting)
		want := fmt.Sprintf("error: slot \"orders\" is active for PID %d (walpost/orders/test from 127.0.0.1)\n"+
			"hint: another instance is active; this instance takes over when it stops", holder.conn.PID())
		if got := slottest.TwoLines(err); got != want || !errors.Is(err, catalog.ErrInUse) || !IsPassing(err) {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		if _, err := Open(t.Context(), streamOptions(t, srv.DSN("app"))); !errors.Is(err, ErrOwnSender) || !IsPassing(err) {
			t.Errorf("under the holder's name: %v", err)
		}
		// A connector's standby previews the slot before it opens a stream.
		_, err = FirstUnconfirmed(t.Context(), slottest.Connect(t, srv.DSN("app")), "orders", waiting.Publication, false)
		if got := slottest.TwoLines(err); got != want || !errors.Is(err, catalog.ErrInUse) {
			t.Errorf("the preview: got  %s\nwant %s", got, want)
		}
		if n := p.Accepted(); n != 1 {
			t.Errorf("%d connections to look at a slot that is in use, want 1", n)
		}
		// An instance that looked a moment too early gets the same refusal.
		s := &Stream{opt: waiting}
		refusal := s.inUse(t.Context(), &pgconn.PgError{Code: "55006", Message: "in use"})
		if got := slottest.TwoLines(refusal); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		// What is wrong besides is not kept until it is our turn.
		waiting.Publication = "none"
		if _, err := Open(t.Context(), waiting); !errors.Is(err, catalog.ErrPublication) {
			t.Errorf("without the publication: %v", err)
		}
		unfit := errors.New("no column for the payload")
		waiting.Publication, waiting.Fits = "pub", func(*catalog.Definition) error { return unfit }
		if _, err := Open(t.Context(), waiting); !errors.Is(err, catalog.ErrTable) || !strings.Contains(err.Error(), unfit.Error()) {
			t.Errorf("with a table that does not fit: %v", err)
		}
	})
}

// TestOpenKeepsHistoryOfLastMark deletes a table's first row, after which only the mark can know that it was published.
func TestOpenKeepsHistoryOfLastMark(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create publication pub with (publish = 'insert')",
			"begin; create table events (id int); alter publication pub add table events; commit", "insert into events values (1), (2)",
			"select pg_create_logical_replication_slot('orders', 'pgoutput')")
		open := func(mark string, refusal error) (*catalog.Published, error) {
			opt := streamOptions(t, srv.DSN("app"))
			opt.LastMark = func(context.Context, *pgx.Conn) (string, error) { return mark, refusal }
			s, err := Open(t.Context(), opt)
			for errors.Is(err, catalog.ErrInUse) { // the walsender of the call before
				s, err = Open(t.Context(), opt)
			}
			if err != nil {
				return nil, err
			}
			s.Abort()
			return s.Published(), nil
		}
		wantAlways := func(name, mark string, want bool) *catalog.Published {
			t.Helper()
			published, err := open(mark, nil)
			must.OK(t, err)
			if got := published.Tables[0].Always; got != want {
				t.Errorf("%s: Always is %t, want %t", name, got, want)
			}
			return published
		}
		mark := wantAlways("with its first row", "", true).Mark()
		slottest.Exec(t, conn, "delete from events where id = 1")
		wantAlways("without a mark", "", false)
		wantAlways("with the mark", mark, true)
		slottest.Exec(t, conn, "drop table events", "begin; create table events (id int); insert into events values (1); alter publication pub add table events; commit")
		wantAlways("another table with an unpublished row", mark, false)
		if _, err := open(mark, catalog.ErrUnfit); !errors.Is(err, catalog.ErrUnfit) {
			t.Errorf("got %v, want the error of LastMark", err)
		}
	})
}

// TestSettle: what a predecessor was sent before the slot became ours lies below
// WALEnd, however long after our first look that was.
func TestSettle(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "select pg_create_logical_replication_slot('orders', 'pgoutput')")
		before, err := Inspect(t.Context(), conn, "orders")
		must.OK(t, err)
		s := &Stream{opt: StreamOptions{Slot: "orders"}, walEnd: before.CurrentLSN, slotAt: *before.ConfirmedFlushLSN}
		slottest.Exec(t, conn, "select pg_logical_emit_message(true, 'x', repeat('x', 10000))",
			"select pg_replication_slot_advance('orders', pg_current_wal_flush_lsn())")
		now, err := Inspect(t.Context(), conn, "orders")
		must.OK(t, err)
		// What was decided of the position before does not hold for the new one.
		if err := s.recheckSlot(context.Background(), conn); !errors.Is(err, catalog.ErrInUse) {
			t.Errorf("the slot moved meanwhile: %v", err)
		}
		s.slotAt = *now.ConfirmedFlushLSN
		must.OK(t, s.recheckSlot(context.Background(), conn))
		if s.WALEnd() < *now.ConfirmedFlushLSN || s.WALEnd() < before.CurrentLSN+10000 {
			t.Errorf("the WAL ended at %s, and what is delivered at %s; settled at %s", before.CurrentLSN, now.ConfirmedFlushLSN, s.WALEnd())
		}
		// Another server of the DSN may lag.
		end := now.CurrentLSN + 1<<40
		s.walEnd = end
		if err := s.recheckSlot(t.Context(), conn); err != nil || s.WALEnd() != end {
			t.Errorf("the end of the WAL went back to %s, %v", s.WALEnd(), err)
		}
	})
}

// TestTimeoutsOfTheRole: limits that are meant for people's sessions end neither the stream, in which the server
// replays a large transaction inside one of its own, nor a connection that waits.
func TestTimeoutsOfTheRole(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (t text)", "create publication pub for table events with (publish = 'insert')",
			"select pg_create_logical_replication_slot('orders', 'pgoutput')", "create role impatient superuser login")
		for _, name := range []string{"statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout", "idle_session_timeout", "transaction_timeout"} {
			if name != "transaction_timeout" || srv.Major() >= 17 {
				slottest.Exec(t, conn, "alter role impatient set "+name+" = '500ms'")
			}
		}
		dsn := srv.DSNAs("app", "impatient", "")
		idle := slottest.Connect(t, dsn)
		s, err := Open(t.Context(), streamOptions(t, dsn))
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		defer s.Abort()
		slottest.Exec(t, conn, "insert into events select repeat('x', 1000) from generate_series(1, 50000)")
		testkit.Await(t, "a server that waits until we read", func() bool {
			return slottest.Value[bool](t, conn, "select exists (select from pg_stat_activity where wait_event = 'WalSenderWriteData')")
		})
		slottest.Exec(t, conn, "select pg_sleep(1)")
		for committed := false; !committed; {
			m, err := s.Receive()
			if err != nil {
				t.Fatal(slottest.TwoLines(err))
			}
			committed = !m.Keepalive && m.Data[0] == 'C'
		}
		slottest.Exec(t, idle, "select 1")
	})
}
