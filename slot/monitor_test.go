package slot

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// watch runs a Monitor; looked receives after each thing that it did.
func watch(t *testing.T, srv *pgserver.Server, opt MonitorOptions) (m *Monitor, looked <-chan struct{}) {
	t.Helper()
	cfg, err := pg.ParseDSN(srv.DSN("app"))
	must.OK(t, err)
	ticks := make(chan struct{}, 1)
	opt.Config, opt.Slot, opt.Publication, opt.Tables = cfg, "orders", "p", []catalog.Table{{Schema: "public", Name: "events"}}
	opt.Now = func() time.Time {
		select {
		case ticks <- struct{}{}:
		default:
		}
		return time.Now()
	}
	m = NewMonitor(opt)
	ctx, cancel := context.WithCancelCause(t.Context())
	stopped := errors.New("the test is over")
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	t.Cleanup(func() {
		cancel(stopped)
		if err := <-done; !errors.Is(err, stopped) && !errors.Is(err, context.Canceled) {
			t.Errorf("Run returned %v", err)
		}
	})
	return m, ticks
}

// until waits for an observation.
func until(t *testing.T, m *Monitor, looked <-chan struct{}, what string, ok func(Observation) bool) Observation {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for {
		if o := m.Latest(); ok(o) {
			return o
		}
		select {
		case <-looked:
		case <-ctx.Done():
			t.Fatalf("never seen: %s; last %+v", what, m.Latest())
		}
	}
}

func TestMonitor(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int)", "create publication p for table events with (publish = 'insert')")
		if _, err := Create(t.Context(), conn, CreateOptions{Name: "orders"}); err != nil {
			t.Fatal(err)
		}
		broken, shutdown, changed := make(chan error, 100), make(chan struct{}, 100), make(chan PublicationChange, 100)
		m, looked := watch(t, srv, MonitorOptions{Interval: 20 * time.Millisecond, Watcher: Watcher{
			Broken:   func(err error) { broken <- err },
			Changed:  func(c PublicationChange) { changed <- c },
			Shutdown: func() { shutdown <- struct{}{} },
		}})
		o := until(t, m, looked, "a first look", func(o Observation) bool { return o.Info != nil })
		if o.Err != nil || !o.Info.Exists || o.Published == nil || o.PublicationErr != nil || o.Failures != 0 || o.At.IsZero() {
			t.Errorf("first look: %+v", o)
		}
		m.Expect(o.Published, o.Info)

		// The server comes back; the monitor follows, and keeps what it knew.
		must.OK(t, srv.Stop(t.Context(), pgserver.Immediate))
		o = until(t, m, looked, "a failure", func(o Observation) bool { return o.Failures > 0 })
		if o.Err == nil || o.Info == nil || o.Published == nil || !pg.IsPassing(o.Err) {
			t.Errorf("while the server is down: %+v", o)
		}
		must.OK(t, srv.StartAgain(t.Context()))
		until(t, m, looked, "a look after the restart", func(o Observation) bool { return o.Failures == 0 && o.Err == nil })

		conn = slottest.Connect(t, srv.DSN("app"))
		slottest.Exec(t, conn, "drop publication p")
		o = until(t, m, looked, "the missing publication", func(o Observation) bool { return o.PublicationErr != nil })
		if o.Published != nil || !errors.Is(o.PublicationErr, catalog.ErrPublication) {
			t.Errorf("without the publication: %+v", o)
		}
		if err := <-broken; !errors.Is(err, catalog.ErrPublication) {
			t.Errorf("told %v", err)
		}
		slottest.Exec(t, conn, "create publication p for table events with (publish = 'insert')")
		until(t, m, looked, "the new publication", func(o Observation) bool { return o.PublicationErr == nil && o.Err == nil })
		change := <-changed
		for change.Err == nil { // after a crash the server's statistics begin anew, and may tell less of a table
			change = <-changed
		}
		if change.Err.Error() != `publication "p" was dropped and recreated` || change.Before == nil || change.After <= change.Before.CurrentLSN || change.Now == nil {
			t.Errorf("told %+v", change)
		}
		if again := <-changed; !again.Again || again.After < change.After || again.Err.Error() != change.Err.Error() {
			t.Errorf("told when all transactions of that time have ended: %+v", again)
		}
		// What was changed and changed back between two looks is told as well.
		slottest.Exec(t, conn, "alter publication p drop table events", "alter publication p add table events")
		if change := <-changed; change.Err.Error() != `table public.events was removed from publication "p" and put back` {
			t.Errorf("told %v", change.Err)
		}
		if again := <-changed; !again.Again {
			t.Errorf("told %+v", again)
		}
		// A transaction that is newer than the change is waited for, too, though no snapshot lists it as open.
		writer := slottest.Connect(t, srv.DSN("app"))
		slottest.Exec(t, conn, "begin", "alter publication p drop table events", "alter publication p add table events")
		slottest.Exec(t, writer, "begin", "insert into events values (1)")
		slottest.Exec(t, conn, "commit")
		<-changed
		for range 4 {
			last := m.Latest().At
			until(t, m, looked, "another look", func(o Observation) bool { return o.At.After(last) })
		}
		for len(changed) > 0 {
			if change := <-changed; change.Again { // else one look has seen a part of the change, and the next one the rest
				t.Fatalf("told while a transaction of that time is open: %+v", change)
			}
		}
		slottest.Exec(t, writer, "commit")
		if again := <-changed; !again.Again {
			t.Errorf("told %+v", again)
		}
		// Another table in its place loses nothing, and is told: a cleanup asks whether a relay has looked at it.
		was := m.Latest().Published.Tables[0].OID
		slottest.Exec(t, conn, "alter table events rename to archive; create table events (id int); alter publication p add table events")
		if change := <-changed; change.Err != nil || change.Now == nil || change.Now.Tables[0].OID == was {
			t.Errorf("told %+v", change)
		}
		// The address may lead to another database cluster. Its publication is another one.
		there := *m.Latest().Published
		there.SystemID, there.OID = "1", 1
		m.Expect(&there, o.Info)
		slottest.Exec(t, conn, "drop publication p")
		until(t, m, looked, "the missing publication", func(o Observation) bool { return o.PublicationErr != nil })
		slottest.Exec(t, conn, "create publication p for table events with (publish = 'insert')")
		until(t, m, looked, "the new publication", func(o Observation) bool { return o.PublicationErr == nil && o.Err == nil })
		if len(changed) != 0 {
			t.Errorf("told of another cluster's publication: %+v", <-changed)
		}
		if len(broken) != 0 {
			t.Error("told more than once")
		}
	})
}

// A fast shutdown waits for walsenders, which are not told of it. The monitor's
// session is told.
// TestMonitorConnectionIsBounded: connect_timeout counts for each address, and the relay must not look hung
// meanwhile.
func TestMonitorConnectionIsBounded(t *testing.T) {
	t.Parallel()
	cfg, err := pg.ParseDSN("postgres://db1.invalid,db2.invalid/shop?connect_timeout=600&sslmode=prefer")
	must.OK(t, err)
	bounded := make(chan bool, 1)
	m := NewMonitor(MonitorOptions{Config: cfg})
	m.opt.Config.LookupFunc = func(ctx context.Context, _ string) ([]string, error) {
		deadline, ok := ctx.Deadline()
		select {
		case bounded <- ok && time.Until(deadline) <= connectPatience:
		default:
		}
		return nil, errors.New("no such host")
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = m.Run(ctx)
	}()
	if !<-bounded {
		t.Error("a new connection may take longer than the relay counts as live")
	}
	cancel()
	<-ended
}

func TestMonitorSeesAShutdownAtOnce(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		slottest.Database(t, srv, "app")
		shutdown := make(chan struct{}, 100)
		// Nothing but the server's own word can wake it within the hour.
		m, looked := watch(t, srv, MonitorOptions{Interval: time.Hour, Watcher: Watcher{
			Shutdown: func() { shutdown <- struct{}{} },
		}})
		until(t, m, looked, "a first look", func(o Observation) bool { return o.Info != nil })
		must.OK(t, srv.Stop(t.Context(), pgserver.Fast))
		select {
		case <-shutdown:
		case <-t.Context().Done():
			t.Fatal("not told")
		}
		if o := m.Latest(); pg.SQLState(o.Err) != "57P01" && o.Failures < 2 {
			t.Errorf("%+v", o)
		}
	})
}

func TestMonitorRoot(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table parts (id int) partition by range (id)",
			"create table parts_1 partition of parts for values from (0) to (10)")
		var oid uint32
		must.OK(t, conn.QueryRow(t.Context(), "select 'parts_1'::regclass::oid").Scan(&oid))
		// It is asked from the start on, by many, and answers although it has an
		// hour to wait for.
		m, looked := watch(t, srv, MonitorOptions{Interval: time.Hour})
		ask := func() {
			var all sync.WaitGroup
			for range 40 {
				all.Go(func() {
					root, published, ok, err := m.Root(t.Context(), oid)
					if err != nil || !ok || published || root != (catalog.Table{Schema: "public", Name: "parts"}) {
						t.Errorf("%s %v %v %v", root, published, ok, err)
					}
				})
			}
			all.Wait()
		}
		ask()
		until(t, m, looked, "a first look", func(o Observation) bool { return o.Info != nil })
		ask()
		// A session that is ended in between is replaced.
		slottest.Exec(t, conn, "select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'walpost/orders/monitor'")
		ask()

		ended, cancel := context.WithCancel(t.Context())
		cancel()
		must.OK(t, srv.Stop(t.Context(), pgserver.Immediate))
		if _, _, _, err := m.Root(ended, oid); !errors.Is(err, context.Canceled) {
			t.Errorf("with a context that has ended: %v", err)
		}
	})
}

// TestMonitorServesBeforeItsFirstLook checks that a waiting lookup does not depend on a look, which a slow server never
// completes, and that it does not run on a server which the relay has left.
func TestMonitorServesBeforeItsFirstLook(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		m := NewMonitor(MonitorOptions{Config: conn.Config(), Slot: "orders", Publication: "p"})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var seen []Observation
		m.requests <- request{ctx, func(context.Context, *pgx.Conn) error {
			seen = append(seen, m.Latest())
			cancel()
			return nil
		}, make(chan error, 1)}

		m.Move(conn.Config())
		if err := m.session(ctx, conn); !errors.Is(err, errMoved) || len(seen) > 0 {
			t.Fatalf("with a pending move: %v, and %d lookups", err, len(seen))
		}
		if err := m.Run(ctx); !errors.Is(err, context.Canceled) || len(seen) != 1 || !seen[0].At.IsZero() {
			t.Errorf("%v; the lookup saw %+v", err, seen)
		}
	})
}

// TestMonitorForgetsAChangeAtAYield checks that a change is not reported again to a relay that has left it to another.
func TestMonitorForgetsAChangeAtAYield(t *testing.T) {
	t.Parallel()
	cfg, err := pg.ParseDSN("postgres://127.0.0.1/shop")
	must.OK(t, err)
	m := NewMonitor(MonitorOptions{Config: cfg})
	m.Outlast(PublicationChange{newest: 1})
	m.Expect(nil, nil)
	if m.openChange != nil {
		t.Errorf("the monitor would report %+v again", m.openChange)
	}
}
