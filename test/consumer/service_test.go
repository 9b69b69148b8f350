package consumer

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

// native is the name of pgx's own pool among the drivers. The others are those of database/sql.
const native = "pgxpool"

var (
	sqlDrivers = []string{"pgx", "postgres"}
	allDrivers = []string{native, "pgx", "postgres"}
	quiet      = slog.New(slog.DiscardHandler)
)

const appliedTableSQL = `create table applied (n bigint generated always as identity, aggregate text, version bigint, part integer, pos bigint)`

// handler is a handler for any driver. run executes a statement in its transaction.
type handler func(ctx context.Context, run runFunc, m outbox.Message) error

type runFunc func(query string, args ...any) error

func (h handler) onPgx(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
	return h(ctx, func(query string, args ...any) error {
		_, err := tx.Exec(ctx, query, args...)
		return err
	}, m)
}

func (h handler) onSQL(ctx context.Context, tx *sql.Tx, m outbox.Message) error {
	return h(ctx, func(query string, args ...any) error {
		_, err := tx.ExecContext(ctx, query, args...)
		return err
	}, m)
}

var apply handler = func(_ context.Context, run runFunc, m outbox.Message) error {
	return run(`insert into applied (aggregate, version, part, pos) values ($1, $2, $3, $4)`, m.AggregateID, m.Version, m.Partition, m.Offset)
}

func eachDriver(t *testing.T, drivers []string, test func(*testing.T, *service)) {
	for _, driver := range drivers {
		t.Run(driver, func(t *testing.T) { test(t, newService(t, driver)) })
	}
}

// service is a consumer's database, opened with one driver.
type service struct {
	t    *testing.T
	dsn  string
	pool *pgxpool.Pool
	db   *sql.DB // nil for the native driver
}

func newService(t *testing.T, driver string) *service {
	s := openService(t, driver, testkit.Postgres(t, 0).NewDB(t))
	s.exec(appliedTableSQL)
	return s
}

func openService(t *testing.T, driver, dsn string) *service {
	const connections = 18
	s := &service{t: t, dsn: dsn}
	config, err := pgxpool.ParseConfig(dsn)
	must.OK(t, err)
	config.MaxConns = connections
	s.pool, err = pgxpool.NewWithConfig(t.Context(), config)
	must.OK(t, err)
	t.Cleanup(s.pool.Close)
	if driver != native {
		s.db, err = sql.Open(driver, dsn)
		must.OK(t, err)
		s.db.SetMaxIdleConns(connections)
		t.Cleanup(func() { _ = s.db.Close() }) // the tests break connections
	}
	return s
}

// consumer returns a consumer that has joined, and so has created its tables through the driver.
func (s *service) consumer(o outbox.ConsumerOptions) (c *outbox.Consumer) {
	s.t.Helper()
	o.Name = cmp.Or(o.Name, "billing")
	o.BackoffMin = time.Millisecond
	o.Log = quiet
	var err error
	if s.db == nil {
		c, err = outbox.NewConsumer(s.pool, o)
	} else {
		c, err = outbox.NewSQLConsumer(s.db, o)
	}
	must.OK(s.t, err)
	must.OK(s.t, c.Join(s.t.Context(), o.Name))
	return c
}

func (s *service) process(c *outbox.Consumer, m outbox.Message, h handler) (outbox.Result, error) {
	if s.db == nil {
		return c.Process(s.t.Context(), m, h.onPgx)
	}
	return c.ProcessSQL(s.t.Context(), m, h.onSQL)
}

func (s *service) retry(c *outbox.Consumer, h handler) (outbox.ResumeReport, error) {
	s.exec(`update parked_events set next_attempt_at = now()`)
	if s.db == nil {
		return c.Retry(s.t.Context(), h.onPgx)
	}
	return c.RetrySQL(s.t.Context(), h.onSQL)
}

// start runs a group member until stop is called or the test ends.
func (s *service) start(o outboxkafka.Options, h handler) (r *outboxkafka.Runner, stop func()) {
	s.t.Helper()
	var err error
	if s.db == nil {
		o.Handler = h.onPgx
		r, err = outboxkafka.New(s.pool, o)
	} else {
		r, err = outboxkafka.NewSQL(s.db, o, h.onSQL)
	}
	must.OK(s.t, err)
	ctx, cancel := context.WithCancel(s.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		must.OK(s.t, <-ended)
	})
	s.t.Cleanup(stop)
	return r, stop
}

func (s *service) exec(query string) {
	s.t.Helper()
	_, err := s.pool.Exec(s.t.Context(), query)
	must.OK(s.t, err)
}

func (s *service) count(from string, args ...any) (n int) {
	s.t.Helper()
	must.OK(s.t, s.pool.QueryRow(s.t.Context(), "select count(*) from "+from, args...).Scan(&n))
	return n
}

func (s *service) awaitApplied(n int) {
	s.t.Helper()
	testkit.AwaitWithin(s.t, 5*time.Minute, fmt.Sprint(n, " effects"), func() bool { return s.count("applied") >= n })
}

// checkApplied checks O6 and O7: there are so many effects, and each directly follows its aggregate's previous version.
func (s *service) checkApplied(want int) {
	s.t.Helper()
	wrong := s.count(`(select version - lag(version, 1, 0::bigint) over (partition by aggregate order by n) as step from applied) a where step <> 1`)
	if got := s.count("applied"); got != want || wrong != 0 {
		s.t.Errorf("%d effects, of which %d are repeated or out of order; want %d", got, wrong, want)
	}
}
