package recipes

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

const (
	writerCount   = 2
	writeInterval = 200 * time.Millisecond // of each writer
	orderCount    = 4                      // the writers change the orders "1" to "4"
)

const changeOrderSQL = `
insert into orders (id, status, total, version) values ($1, 'placed', 1, 1)
on conflict (id) do update set total = orders.total + 1, version = orders.version + 1
returning version`

// insertEventSQL takes the event's id, the order's id, the version or null, and the payload.
const insertEventSQL = `
insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
values ($1, 'order', $2, $3, 'OrderChanged', $4, now())`

// application changes orders and writes their events, as the writers' role.
type application struct {
	shop      *shop
	insertSQL string // insertEventSQL; change it only while the writers are stopped
	stop      func() // stops the writers after their current transactions

	mu        sync.Mutex
	committed []string // event ids
	failures  []error
}

func newApplication(s *shop) *application {
	return &application{shop: s, insertSQL: insertEventSQL, stop: func() {}}
}

// start starts the writers, which reconnect after a failure.
func (a *application) start() {
	t := a.shop.t
	a.stop()
	pool, err := pgxpool.New(t.Context(), a.shop.dsn(writerRole))
	must.OK(t, err)
	stopped := make(chan struct{})
	var writers sync.WaitGroup
	for range writerCount {
		writers.Go(func() { a.keepWriting(t.Context(), pool, stopped) })
	}
	a.stop = sync.OnceFunc(func() {
		close(stopped)
		writers.Wait()
		pool.Close()
	})
	t.Cleanup(a.stop)
}

func (a *application) keepWriting(ctx context.Context, pool *pgxpool.Pool, stopped <-chan struct{}) {
	for n := 0; ; n++ {
		select {
		case <-stopped:
			return
		case <-time.After(writeInterval):
		}
		_, err := a.commit(ctx, pool, strconv.Itoa(1+n%orderCount), `{}`)
		if err != nil {
			a.mu.Lock()
			a.failures = append(a.failures, err)
			a.mu.Unlock()
		}
	}
}

// write changes one order beside the writers, and returns the id of its event.
func (a *application) write(order, payload string) string {
	t := a.shop.t
	t.Helper()
	pool, err := pgxpool.New(t.Context(), a.shop.dsn(writerRole))
	must.OK(t, err)
	defer pool.Close()
	id, err := a.commit(t.Context(), pool, order, payload)
	must.OK(t, err)
	return id
}

func (a *application) commit(ctx context.Context, pool *pgxpool.Pool, order, payload string) (string, error) {
	id := uuid.Must(uuid.NewV7()).String()
	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		var version *int64
		if err := tx.QueryRow(ctx, changeOrderSQL, order).Scan(&version); err != nil {
			return err
		}
		if a.shop.options.unversioned {
			version = nil
		}
		_, err := tx.Exec(ctx, a.insertSQL, id, order, version, payload)
		return err
	})
	if err != nil {
		return "", err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.committed = append(a.committed, id)
	return id, nil
}

// events returns the ids of the committed events.
func (a *application) events() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.committed)
}

// forget exempts events from all checks. It is for those that a page declares lost.
func (a *application) forget(ids ...string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.committed = slices.DeleteFunc(a.committed, func(id string) bool { return slices.Contains(ids, id) })
}

// errors returns the errors of the writers' failed transactions.
func (a *application) errors() []error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.failures)
}

// awaitWrites waits until the writers have committed enough events to change every order.
func (a *application) awaitWrites() {
	t := a.shop.t
	t.Helper()
	want := len(a.events()) + writerCount*orderCount
	tolerated := len(a.errors()) + 50 // connections that a restart has broken fail once each
	testkit.Await(t, "the writers to commit", func() bool {
		if failures := a.errors(); len(failures) > tolerated {
			t.Fatalf("the writers keep failing: %v", failures[tolerated])
		}
		return len(a.events()) >= want
	})
}
