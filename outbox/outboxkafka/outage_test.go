package outboxkafka

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/internal/testkit"
)

// TestOutage: what the handler needs is away for the events of one partition. That
// partition waits, the other one goes on. When the service is back, no operator has to act.
func TestOutage(t *testing.T) {
	t.Parallel()
	r := setup(t, 2)
	var away atomic.Bool
	away.Store(true)
	r.publish(r.some(1, 5)...)
	m := r.start(Options{Handler: func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
		if m.Partition == 0 && away.Load() {
			return outbox.Outage(errors.New("connection refused"))
		}
		return effect(ctx, tx, m)
	}})
	m.awaitLog("partition is blocked")
	r.awaitEffects(5)
	if p := m.Partitions()[0]; p.Next != 0 || p.Err == nil {
		t.Errorf("the partition is at %+v, want 0 and the handler's error", p)
	}
	away.Store(false)
	r.awaitEffects(10)
	m.stop()
	r.check(10)
	if n := r.scalar("select count(*) from parked_events"); n != 0 {
		t.Errorf("%d events were parked for an outage", n)
	}
}

// TestStartRetriesFailedEvents parks an event for a panic, and starts a fixed release long before the event's next attempt.
func TestStartRetriesFailedEvents(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 1)...)
	m := r.start(Options{Handler: func(context.Context, pgx.Tx, outbox.Message) error { panic("bug") }})
	m.awaitLog("event parked")
	m.stop()
	if err := r.db.Exec(t.Context(), "update parked_events set next_attempt_at = now() + interval '1 hour'"); err != nil {
		t.Fatal(err)
	}
	r.start(Options{})
	r.awaitEffects(1)
}

// TestTypesAreStoredWhileHandlersHang checks that a blocked instance keeps the others from ignoring its events.
func TestTypesAreStoredWhileHandlersHang(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	var hangs atomic.Bool
	var handlers outbox.Handlers[pgx.Tx]
	outbox.On(&handlers, "", func(ctx context.Context, _ pgx.Tx, _ outbox.Message, _ struct{}) error {
		hangs.Store(true)
		<-ctx.Done()
		return ctx.Err()
	})
	record := event(0, "a", 1)
	record.Headers = slices.DeleteFunc(record.Headers, func(h kafka.Header) bool { return h.Key == "event_type" })
	r.publish(record)
	r.start(Options{Handlers: &handlers, Drain: time.Millisecond})
	testkit.Await(t, "the handler", hangs.Load)
	if err := r.db.Exec(t.Context(), "update consumer_groups set handlers = '{}'"); err != nil {
		t.Fatal(err)
	}
	testkit.Await(t, "the stored type", func() bool { return r.scalar("select count(*) from consumer_groups where handlers ? ''") == 1 })
}

// TestParkedEventsComeBack: once the handler is mended, what it could not apply is,
// and what waited behind it.
func TestParkedEventsComeBack(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	var broken atomic.Bool
	broken.Store(true)
	r.publish(r.some(1, 3)...)
	m := r.start(Options{Handler: func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
		if m.Version == 1 && broken.Load() {
			return outbox.Permanent(errors.New("unknown currency"))
		}
		return effect(ctx, tx, m)
	}})
	testkit.Await(t, "three parked events", func() bool { return r.scalar("select count(*) from parked_events") == 3 })
	broken.Store(false)
	if err := r.db.Exec(t.Context(), "update parked_events set next_attempt_at = now()"); err != nil {
		t.Fatal(err)
	}
	r.awaitEffects(3)
	m.stop()
	r.check(3)
}

// TestOneCall: a group, a topic and a handler are enough, also in a database without
// tables. A second group does not get the name of the first.
func TestOneCall(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	if err := r.db.Exec(t.Context(), "drop table consumer_groups, processed_events, consumer_positions, parked_events, consumer_floors, consumer_starts cascade"); err != nil {
		t.Fatal(err)
	}
	r.publish(r.some(1, 3)...)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1) // one value, by Run
	o := Options{Brokers: r.brokers, Group: r.group, Topics: []string{r.topic}, Handler: effect}
	go func() { ended <- Run(ctx, r.db, o) }()
	r.awaitEffects(3)
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	r.check(3)

	o.Consumer.Name, o.Group = o.Group, testkit.Unique("mail")
	if err := Run(t.Context(), r.db, o); !errors.Is(err, outbox.ErrNameTaken) {
		t.Errorf("a second group with the name of the first: %v", err)
	}
}

// TestBlockedWhileTheDatabaseHangs covers a start that waits without an error, as for a lock on the consumer's tables.
func TestBlockedWhileTheDatabaseHangs(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	tx, err := r.db.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback(t.Context()) }()
	if _, err := tx.Exec(t.Context(), "lock consumer_groups"); err != nil {
		t.Fatal(err)
	}
	m := r.start(Options{})
	testkit.Await(t, "the member to wait for the lock", func() bool {
		return r.scalar(`select count(*) from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'`) > 0
	})
	if m.progress().Blocked == 0 {
		t.Error("a member that cannot register is not blocked")
	}
}
