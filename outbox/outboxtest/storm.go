package outboxtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

// Storm delivers events to a consumer as a bad day does, and then calls check,
// which looks at what the handler was to do: every event's effect, once.
//
//   - At first something that the handler needs is away, and its error is an
//     outbox.Outage. No event may be parked for that.
//   - The first time that the handler has done an event, its connection is cut
//     before the commit, as when the process is killed there. The event comes
//     again.
//   - Every event comes twice, and the two copies at the same time.
//   - Of two events of an aggregate that have versions, the later one comes first.
//     The first event of an aggregate and events without a version keep their
//     place: nothing could know about them.
//   - Aggregates are worked on at the same time.
//   - At the end everything comes once more from the start, as when the group's
//     offsets are reset.
//
// The events are in the order in which they happened and complete: a version that
// is missing among them fails the test, as does every event that is parked in the
// end. The consumer's database must be a pool, such as a *pgxpool.Pool or a
// *Database. A consumer of the same name that knows the events already would make
// the storm pointless, and fails it, too. For a consumer with outbox.Handlers, h is their
// method Handle.
func Storm(t testing.TB, c *outbox.Consumer, h outbox.Handler, events []outbox.Message, check func()) {
	t.Helper()
	StormWithOutage(t, 0, c, h, events, check)
}

// StormWithOutage is Storm in which what the handler needs is away for at least so long. It takes that time.
func StormWithOutage(t testing.TB, outage time.Duration, c *outbox.Consumer, h outbox.Handler, events []outbox.Message, check func()) {
	t.Helper()
	s := &storm{consumer: c, back: time.Now().Add(outage)}
	if h != nil {
		handler := disturb(s, h, closeConnection)
		s.process = func(ctx context.Context, m outbox.Message) (outbox.Result, error) { return c.Process(ctx, m, handler) }
	}
	s.run(t, events, check)
}

// StormSQL is Storm for a consumer from outbox.NewSQLConsumer. Open its *sql.DB with Database.DSN.
func StormSQL(t testing.TB, c *outbox.Consumer, h outbox.SQLHandler, events []outbox.Message, check func()) {
	t.Helper()
	s := &storm{consumer: c}
	if h != nil {
		handler := disturb(s, h, terminateSession)
		s.process = func(ctx context.Context, m outbox.Message) (outbox.Result, error) {
			return c.ProcessSQL(ctx, m, handler)
		}
	}
	s.run(t, events, check)
}

func (s *storm) run(t testing.TB, events []outbox.Message, check func()) {
	t.Helper()
	if s.consumer == nil || s.process == nil || check == nil || len(events) == 0 {
		t.Fatalf("outboxtest: Storm needs a consumer, a handler, events and a check")
	}
	s.applied = map[uuid.UUID]int{}
	s.skippable = map[uuid.UUID]bool{}
	s.handled = map[eventKind]bool{}
	s.killed = map[uuid.UUID]bool{}
	// The first one comes alone: a consumer without a pool is found out before
	// anything uses its one connection at the same time.
	s.note(s.deliver(t.Context(), events[0]))
	if s.problem == nil {
		s.wind(t.Context(), events)
	}
	if s.problem == nil {
		s.reset(t.Context(), events)
	}
	if s.problem == nil {
		s.look(t.Context(), events)
	}
	if s.problem != nil {
		t.Fatalf("outboxtest: %v", s.problem)
	}
	t.Logf("storm over %d events: %d deliveries, %d kills before the commit", len(events), s.deliveries, len(s.killed))
	check()
}

type storm struct {
	consumer *outbox.Consumer
	process  func(context.Context, outbox.Message) (outbox.Result, error)
	back     time.Time // the outage does not end before

	mu         sync.Mutex
	calls      int // of the handler
	deliveries int
	applied    map[uuid.UUID]int
	killed     map[uuid.UUID]bool
	skippable  map[uuid.UUID]bool // the events that were ignored, or parked and perhaps ignored later
	handled    map[eventKind]bool // the kinds of events that have reached the handler
	problem    error              // the first one
}

// eventKind is what decides whether outbox.Handlers have a handler for an event.
type eventKind struct{ eventType, aggregateType string }

// lanes is how many aggregates are worked on at the same time.
const lanes = 6

// wind is everything but the reset.
func (s *storm) wind(ctx context.Context, events []outbox.Message) {
	type aggregate struct{ kind, id string }
	var order []aggregate
	of := map[aggregate][]outbox.Message{}
	for _, m := range events {
		a := aggregate{m.AggregateType, m.AggregateID}
		if of[a] == nil {
			order = append(order, a)
		}
		of[a] = append(of[a], m)
	}
	var running sync.WaitGroup
	free := make(chan struct{}, lanes)
	for _, a := range order {
		free <- struct{}{}
		running.Go(func() {
			defer func() { <-free }()
			s.lane(ctx, of[a])
		})
	}
	running.Wait()
}

// lane delivers the events of one aggregate.
func (s *storm) lane(ctx context.Context, ms []outbox.Message) {
	for i := 0; i < len(ms) && !s.failed(); i++ {
		if i > 0 && i+1 < len(ms) && ms[i].Version > 0 && ms[i+1].Version > 0 {
			s.swapped(ctx, ms[i], ms[i+1])
			i++
			continue
		}
		s.note(s.twice(ctx, ms[i]))
	}
}

// headStart is what the later event gets before the earlier one comes. It need
// not be done by then: a consumer that defers gaps waits for the earlier one.
const headStart = 100 * time.Millisecond

func (s *storm) swapped(ctx context.Context, early, late outbox.Message) {
	ahead := make(chan error, 1)
	go func() { ahead <- s.twice(ctx, late) }()
	timer := time.NewTimer(headStart)
	defer timer.Stop()
	var err error
	select {
	case err = <-ahead:
		s.note(s.twice(ctx, early))
	case <-timer.C:
		s.note(s.twice(ctx, early))
		err = <-ahead
	}
	if err != nil && !errors.Is(err, outbox.ErrGap) {
		s.note(err)
		return
	}
	// A consumer that rejects gaps gets the event again, as from Kafka.
	s.note(s.deliver(ctx, late))
}

// twice delivers two copies at the same time.
func (s *storm) twice(ctx context.Context, m outbox.Message) error {
	var both sync.WaitGroup
	var errs [2]error
	for i := range errs {
		both.Go(func() { errs[i] = s.deliver(ctx, m) })
	}
	both.Wait()
	return errors.Join(errs[:]...)
}

// tries is how often a delivery is repeated that failed, which is more than there
// are kills and copies to collide with.
const tries = 12

// deliver repeats a delivery until the offset could be committed. A gap is given
// back: what is missing is the storm's to deliver.
func (s *storm) deliver(ctx context.Context, m outbox.Message) error {
	wait := 5 * time.Millisecond
	for try := 1; ; try++ {
		r, err := s.process(ctx, m)
		s.mu.Lock()
		s.deliveries++
		if err == nil && r.Outcome == outbox.Applied {
			s.applied[m.ID]++
		}
		if r.Outcome == outbox.Ignored || r.Outcome == outbox.Parked || r.Outcome == outbox.Held {
			s.skippable[m.ID] = true
		}
		again := s.applied[m.ID] > 1
		s.mu.Unlock()
		switch {
		case again:
			return fmt.Errorf("%s was applied twice", &m)
		case err == nil || errors.Is(err, outbox.ErrGap):
			return err
		case ctx.Err() == nil && time.Now().Before(s.back):
			try = 0
		case try == tries || ctx.Err() != nil:
			return fmt.Errorf("%s could not be delivered in %d attempts: %w (the consumer needs a pool: connections are cut)", &m, try, err)
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
		}
		wait = min(2*wait, 500*time.Millisecond)
	}
}

// failedCalls is how many calls of the handler fail at first: more than the attempts after which
// an ordinary error parks an event.
const failedCalls = 7

// handlerOf is a handler whose transaction has the type Tx.
type handlerOf[Tx any] = func(context.Context, Tx, outbox.Message) error

// disturb wraps a handler with the outage, and calls kill once for each event, between the work and its commit.
func disturb[Tx any](s *storm, h handlerOf[Tx], kill func(context.Context, Tx) error) handlerOf[Tx] {
	return func(ctx context.Context, tx Tx, m outbox.Message) error {
		s.mu.Lock()
		s.calls++
		s.handled[eventKind{m.Type, m.AggregateType}] = true
		away := s.calls <= failedCalls || time.Now().Before(s.back)
		s.mu.Unlock()
		if away {
			return outbox.Outage(errors.New("outboxtest: simulated outage of a handler dependency"))
		}
		if err := h(ctx, tx, m); err != nil {
			return err
		}
		s.mu.Lock()
		before := s.killed[m.ID]
		s.killed[m.ID] = true
		s.mu.Unlock()
		if before {
			return nil
		}
		return kill(ctx, tx)
	}
}

var errKilled = errors.New("outboxtest: the process is killed before the commit")

// terminateSession has the server end the transaction's own session, since database/sql hides the connection.
func terminateSession(ctx context.Context, tx *sql.Tx) error {
	_, err := tx.ExecContext(ctx, "select pg_terminate_backend(pg_backend_pid())")
	return errors.Join(errKilled, err)
}

func closeConnection(ctx context.Context, tx pgx.Tx) error {
	conn := tx.Conn()
	if conn == nil {
		return outbox.Permanent(errors.New("outboxtest: the transaction exposes no connection to close; use a pgx pool"))
	}
	_ = conn.PgConn().Conn().Close() // the server sees a client that has died
	_ = conn.Close(ctx)              // pgx learns that the connection is gone
	return errKilled
}

// reset delivers everything once more, in order.
func (s *storm) reset(ctx context.Context, events []outbox.Message) {
	for _, m := range events {
		s.note(s.deliver(ctx, m))
	}
}

// look finds what the storm has left behind.
func (s *storm) look(ctx context.Context, events []outbox.Message) {
	ours := map[uuid.UUID]bool{}
	for _, m := range events {
		ours[m.ID] = true
	}
	parked, err := s.consumer.Parked(ctx, outbox.ParkedFilter{Limit: 1 << 20})
	s.note(err)
	for _, p := range parked {
		if ours[p.Message.ID] {
			s.note(fmt.Errorf("%s is still parked at the end (%s): %s", &p.Message, p.Reason, p.Err))
		}
	}
	for _, m := range events {
		ignored := s.skippable[m.ID] && !s.handled[eventKind{m.Type, m.AggregateType}]
		if !s.killed[m.ID] && !ignored {
			s.note(fmt.Errorf("%s was skipped as a duplicate or stale, but the handler never applied it", &m))
		}
	}
}

func (s *storm) note(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.problem == nil && err != nil {
		s.problem = err
	}
}

func (s *storm) failed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem != nil
}
