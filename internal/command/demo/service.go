package demo

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
)

// AggregateType of the events.
const AggregateType = "order"

const (
	orders      = 12 // aggregates
	application = "walpost-demo/orders"
)

// steps are the states of a standing order, which begins again after the last.
var steps = [...]string{"placed", "paid", "packed", "shipped", "delivered"}

// The order's row comes first. It stays locked until the transaction ends, so the next
// version can be written only after this one is committed.
const (
	createOrders = `create table {orders} (
  id      text primary key,
  version bigint not null,
  status  text not null
)`
	moveOrder = `insert into {orders} as o (id, version, status) values ($1, 1, ($2::text[])[1])
on conflict (id) do update set version = o.version + 1, status = ($2::text[])[1 + o.version % 5]
returning version, status`
	writeEvent = `insert into {outbox} (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
values ($1::uuid, $2, $3, $4, $5, $6::jsonb, $7)`
	readEvents = `select event_id::text, aggregate_id, aggregate_version, payload::text from {outbox} order by seq`
	// Without a table the event is a message in the WAL. What the server makes of the payload is what has to arrive.
	emitEvent = `select (e -> 'payload')::text from (select jsonb_build_object('event_id', $1::uuid, 'aggregate_type', $2::text, 'aggregate_id', $3::text,
  'aggregate_version', $4::bigint, 'event_type', $5::text, 'payload', $6::jsonb, 'occurred_at', $7::timestamptz) as e) m
 where pg_logical_emit_message(true, 'outbox', e::text) is not null`
	countEvents = `select coalesce(sum(version), 0)::bigint from {orders}`
)

// Options of a Service.
type Options struct {
	Config *pgx.ConnConfig
	Schema string // of the tables orders and outbox_events
	// Messages writes events into the WAL, and none into outbox_events.
	Messages bool
	// Events is how many to commit; 0 goes on until the context ends.
	Events int
	// Workers write at the same time.
	Workers int
	// Pause between two transactions of a worker.
	Pause time.Duration
}

// Counts is what a Service has done so far.
type Counts struct {
	Events, Transactions, RolledBack int
}

// Service writes orders and their events.
type Service struct {
	opt  Options
	fill *strings.Replacer

	mu     sync.Mutex
	left   int // events that may still be begun, if Events is not 0
	counts Counts
	undone map[string]bool // ids of events that were rolled back
	told   []Event         // committed events that no table has
}

// New makes a service.
func New(opt Options) *Service {
	return &Service{
		opt: opt, left: opt.Events, undone: map[string]bool{},
		fill: strings.NewReplacer(
			"{orders}", pg.QuoteQualified(opt.Schema, "orders"),
			"{outbox}", pg.QuoteQualified(opt.Schema, "outbox_events")),
	}
}

// Prepare creates the table orders. The outbox must be there, if it has a table.
func (s *Service) Prepare(ctx context.Context) error {
	return s.connected(ctx, func(conn *pgx.Conn) error {
		if _, err := conn.Exec(ctx, s.fill.Replace(createOrders)); err != nil {
			return fmt.Errorf("create table orders: %w", err)
		}
		return nil
	})
}

// Run writes until all events are committed, or ctx ends.
func (s *Service) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for range max(s.opt.Workers, 1) {
		group.Go(func() error {
			return s.connected(ctx, func(conn *pgx.Conn) error { return s.work(ctx, conn) })
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("order service: %w", err)
	}
	return nil
}

// Counts are safe to ask for while the service runs.
func (s *Service) Counts() Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts
}

// RolledBack are the ids of the events that must not arrive. Call it when Run
// has returned.
func (s *Service) RolledBack() map[string]bool { return s.undone }

// Committed reads the outbox: every event, in the order of its aggregate, with
// the payload as PostgreSQL gives it. Without a table the service has kept a list; the versions of the orders
// say that it is whole.
func (s *Service) Committed(ctx context.Context) ([]Event, error) {
	if s.opt.Messages {
		return s.remembered(ctx)
	}
	var events []Event
	err := s.connected(ctx, func(conn *pgx.Conn) (err error) {
		// A read of everything takes what it takes.
		if _, err := conn.Exec(ctx, "set statement_timeout = 0"); err != nil {
			return err
		}
		rows, _ := conn.Query(ctx, s.fill.Replace(readEvents))
		events, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Event])
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the outbox: %w", err)
	}
	return events, nil
}

func (s *Service) remembered(ctx context.Context) ([]Event, error) {
	err := s.connected(ctx, func(conn *pgx.Conn) error {
		var versions int
		if err := conn.QueryRow(ctx, s.fill.Replace(countEvents)).Scan(&versions); err != nil {
			return fmt.Errorf("count the versions of the orders: %w", err)
		}
		if versions != len(s.told) {
			return fmt.Errorf("the orders have %d versions, but the service wrote %d events", versions, len(s.told))
		}
		return nil
	})
	slices.SortFunc(s.told, func(a, b Event) int {
		return cmp.Or(strings.Compare(a.Aggregate, b.Aggregate), cmp.Compare(a.Version, b.Version))
	})
	return s.told, err
}

func (s *Service) connected(ctx context.Context, f func(*pgx.Conn) error) error {
	conn, err := pg.Connect(ctx, s.opt.Config, application)
	if err != nil {
		return err
	}
	return errors.Join(f(conn), conn.Close(context.WithoutCancel(ctx)))
}

func (s *Service) work(ctx context.Context, conn *pgx.Conn) error {
	for ctx.Err() == nil {
		n := 1 // half of the transactions have one row
		if rand.N(2) == 0 {
			n += rand.N(6)
		}
		if n = s.take(n); n == 0 {
			return nil
		}
		t := transaction{keep: rand.N(8) != 0, savepoint: rand.N(8) == 0}
		for range n {
			t.orders = append(t.orders, fmt.Sprintf("order-%02d", 1+rand.N(orders)))
		}
		// Always in the same order, or two transactions could wait for each other.
		slices.Sort(t.orders)
		if err := s.write(ctx, conn, &t); err != nil {
			return err
		}
		s.note(&t)
		if s.opt.Pause > 0 {
			_ = retry.Wait(ctx, s.opt.Pause/2+rand.N(s.opt.Pause)) // the loop ends with ctx
		}
	}
	return context.Cause(ctx)
}

// take gives up to n of the events that are left.
func (s *Service) take(n int) int {
	if s.opt.Events == 0 {
		return n
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n = min(n, s.left)
	s.left -= n
	return n
}

func (s *Service) note(t *transaction) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range t.undone {
		s.undone[t.undone[i].ID] = true
	}
	if s.opt.Messages {
		s.told = append(s.told, t.written...)
	}
	s.counts.RolledBack += len(t.undone)
	s.counts.Events += len(t.written)
	if t.keep {
		s.counts.Transactions++
	} else {
		s.left += len(t.orders)
	}
}

type transaction struct {
	orders    []string // one event each
	keep      bool     // commit
	savepoint bool     // write one more event and take it back

	written, undone []Event
}

var errUndo = errors.New("rolled back on purpose")

func (s *Service) write(ctx context.Context, conn *pgx.Conn, t *transaction) error {
	err := pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		for _, order := range t.orders {
			e, err := s.event(ctx, tx, order)
			if err != nil {
				return err
			}
			t.written = append(t.written, e)
		}
		if t.savepoint {
			err := pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
				// The last order is locked already.
				e, err := s.event(ctx, tx, t.orders[len(t.orders)-1])
				if err != nil {
					return err
				}
				t.undone = append(t.undone, e)
				return errUndo
			})
			if !errors.Is(err, errUndo) {
				return err
			}
		}
		if !t.keep {
			return errUndo
		}
		return nil
	})
	if errors.Is(err, errUndo) {
		t.undone, t.written = append(t.undone, t.written...), nil
		return nil
	}
	return err
}

// event moves an order on and writes the event of it.
func (s *Service) event(ctx context.Context, tx pgx.Tx, order string) (e Event, err error) {
	var status string
	e.ID, e.Aggregate = uuid.NewString(), order
	if err := tx.QueryRow(ctx, s.fill.Replace(moveOrder), order, steps[:]).Scan(&e.Version, &status); err != nil {
		return e, fmt.Errorf("update %s: %w", order, err)
	}
	payload, err := json.Marshal(map[string]any{
		"order": order, "version": e.Version, "status": status,
		"customer": "Zoë Müller", "total": fmt.Sprintf("%d.%02d €", 1+rand.N(500), rand.N(100)),
	})
	if err != nil {
		return e, err
	}
	args := []any{e.ID, AggregateType, order, e.Version, "order_" + status, string(payload), time.Now()}
	if s.opt.Messages {
		err = tx.QueryRow(ctx, emitEvent, args...).Scan(&e.Payload)
	} else {
		_, err = tx.Exec(ctx, s.fill.Replace(writeEvent), args...)
	}
	if err != nil {
		return e, fmt.Errorf("write an event of %s: %w", order, err)
	}
	return e, nil
}
