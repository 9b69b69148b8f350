package outbox

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// generalCallsSQL counts the session's decisions on the general path.
const generalCallsSQL = `select coalesce(pg_stat_get_xact_function_calls('walpost_decide'::regproc), 0) from set_config('track_functions', 'pl', true)`

var errNotPlain = errors.New("an event is parked or due")

// pathCounter delivers records through receive_batch or receive_one, and counts the committed calls by their path.
type pathCounter struct {
	singleConsumer
	batches        bool
	short, general atomic.Int64
}

// forBothCalls runs the check with receive_one and with receive_batch, and requires that it takes both paths.
func forBothCalls(t *testing.T, check func(*bench, *pathCounter)) {
	t.Parallel()
	for name, batches := range map[string]bool{"receive_one": false, "receive_batch": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := &pathCounter{batches: batches}
			check(setup(t), p)
			if p.short.Load() == 0 || p.general.Load() == 0 {
				t.Errorf("%d calls took the short path, and %d the general one", p.short.Load(), p.general.Load())
			}
		})
	}
}

// deliver gives the consumer consecutive records. As in the packages, a call that fails is repeated one by one.
func (p *pathCounter) deliver(ctx context.Context, ms []Message, h Handler) error {
	if p.batches && p.call(ctx, "receive_batch", p.batchArguments(ms), h) == nil {
		return nil
	}
	for _, m := range ms {
		if !p.batches && p.call(ctx, "receive_one", append([]any{nil}, p.recordArguments(m)...), h) == nil {
			continue
		}
		if _, err := p.receive(ctx, m, h); err != nil && sqlState(err) != "WP002" {
			return err
		}
	}
	return nil
}

func (p *pathCounter) batchArguments(ms []Message) []any {
	var offsets, millis, counts []int64
	var keys, payloads, values [][]byte
	var names []string
	for _, m := range ms {
		offsets = append(offsets, m.Offset)
		millis = append(millis, max(m.Time.UnixMilli(), -1))
		counts = append(counts, int64(len(m.Headers)))
		keys = append(keys, m.Key)
		payloads = append(payloads, m.Value)
		for _, header := range m.Headers {
			names = append(names, header.Key)
			values = append(values, header.Value)
		}
	}
	options := p.recordArguments(ms[0])[8:]
	return append([]any{0, ms[0].Topic, ms[0].Partition, offsets, keys, payloads, counts, names, values, millis}, options...)
}

// call applies the function's rows, and commits unless an event fails, is parked or is due.
func (p *pathCounter) call(ctx context.Context, function string, args []any, h Handler) error {
	var before, after int64
	args = append([]any{p.opt.Name}, args...)
	err := pgx.BeginFunc(ctx, p.db.(pgxDatabase), func(tx pgx.Tx) error {
		if err := tx.QueryRow(ctx, generalCallsSQL).Scan(&before); err != nil {
			return err
		}
		result, _ := tx.Query(ctx, p.sql.fill(selectSQLRows+function+placeholders(args)), args...) // result has the error
		rows, err := pgx.CollectRows(result, scanSQLRow)
		for _, row := range rows {
			if strings.HasPrefix(row.outcome, "gap") || strings.HasPrefix(row.outcome, "due") {
				err = errNotPlain
			} else if err == nil && strings.HasPrefix(row.outcome, "apply") {
				err = h(ctx, tx, row.Message)
			}
		}
		return errors.Join(err, tx.QueryRow(ctx, generalCallsSQL).Scan(&after))
	})
	if err == nil && after == before {
		p.short.Add(1)
	} else if err == nil {
		p.general.Add(1)
	}
	return err
}

// TestDifferentialPaths holds both paths of the SQL to the consumer in Go.
func TestDifferentialPaths(t *testing.T) {
	forBothCalls(t, func(b *bench, p *pathCounter) {
		b.exec(`alter table effects add column message text;` + slowRetriesSQL)
		for n := 0; n*deliveriesPerSeed < *differentialSize; n++ {
			b.exec(`truncate effects, processed_events, consumer_positions, parked_events, consumer_floors`)
			w := newTwins(b, *differentialSeed+uint64(n))
			p.singleConsumer = singleConsumer{w.inSQL}
			w.deliverer = p.singleConsumer
			for range deliveriesPerSeed / 2 {
				ms := make([]Message, 1+w.random.IntN(3))
				for i := range ms {
					ms[i] = w.nextMessage()
					ms[i].Time = ms[i].Time.Truncate(time.Millisecond)
					if _, err := w.inGo.Process(b.ctx, ms[i], w.handler("go")); err != nil && !errors.Is(err, ErrGap) {
						b.Fatal(err)
					}
				}
				must(0, p.deliver(b.ctx, ms, w.handler("sql")))
				switch w.random.IntN(40) {
				case 0:
					w.sweep()
				case 1, 2, 3, 4:
					w.retry()
				}
			}
			w.retry()
		}
	})
}

// TestBothPathsBesideOtherInstances has several instances receive, fail and retry the same events at once.
func TestBothPathsBesideOtherInstances(t *testing.T) {
	forBothCalls(t, func(b *bench, p *pathCounter) {
		const instances, aggregates, versions = 4, 6, 12
		p.Consumer = b.consumer(ConsumerOptions{FirstVersion: FirstOne})
		var events []Message
		for i := range aggregates * versions {
			events = append(events, withHeaders(message(fmt.Sprint(i%aggregates), int64(i/aggregates+1))))
		}
		var failed sync.Map
		failSome := func(ctx context.Context, tx pgx.Tx, m Message) error {
			if calls, _ := failed.LoadOrStore(m.ID, new(atomic.Int32)); m.Version%5 == 3 && calls.(*atomic.Int32).Add(1) < 4 {
				return refuseEvent(ctx, tx, m)
			}
			return effect("billing")(ctx, tx, m)
		}
		const makeDue = `update parked_events set next_attempt_at = now()
			where event_id in (select event_id from parked_events where next_attempt_at > now() for update skip locked)`
		var all sync.WaitGroup
		for partition := range instances { // a shared bookmark would let only one instance work at a time
			b.exec(`select open_partition('billing', 'billing', 'outbox.event.order', $1, null, null, 0)`, partition)
			all.Go(func() {
				random := rand.New(rand.NewPCG(uint64(partition), 0))
				for rest := events; len(rest) > 0; {
					ms := append([]Message(nil), rest[:min(1+random.IntN(8), len(rest))]...)
					ms[0].Partition = int32(partition)
					err := errors.Join(p.deliver(b.ctx, ms, failSome), b.try(makeDue), p.retry(b.ctx, failSome))
					// The general path can deadlock if three instances park one event, or beside a batch, which holds
					// a position while it waits for the next id. As in the packages, the victim gets its records again.
					if err != nil && strings.Contains(err.Error(), "SQLSTATE 40P01") {
						continue
					}
					if err != nil {
						b.Error(err)
					}
					rest = rest[len(ms):]
				}
			})
		}
		all.Wait()
		must(0, errors.Join(b.try(makeDue), p.retry(b.ctx, effect("billing"))))
		for i := range aggregates {
			b.expect("1 2 3 4 5 6 7 8 9 10 11 12", `select string_agg(version::text, ' ' order by n) from effects where aggregate_id = $1`, fmt.Sprint(i))
		}
		b.expect("0", `select count(*)::text from consumer_health`)
	})
}

// TestShortPathSeesWhatWasParkedMeanwhile lets an insert wait for an instance that goes on to park the event.
func TestShortPathSeesWhatWasParkedMeanwhile(t *testing.T) {
	t.Parallel()
	const parkSQL = `select park_record('billing', walpost_hashed_id('orders', 'a', $1::text::bytea), 'why', 'orders', 0, 0, 'a', '{}',
  '{id,aggregate_version}', array[$1::text::bytea, $1::text::bytea], now(), any_id => true)`
	for _, version := range []int{1, 2} {
		for _, batch := range []bool{false, true} {
			b := setup(t)
			b.open(0, opening{groupOffset: -1})
			if version == 2 {
				b.expect("apply 1", receiveVersionSQL, "1")
			}
			var second sync.WaitGroup
			must(0, b.in(func(parker pgx.Tx) error {
				_, err := parker.Exec(b.ctx, parkSQL, fmt.Sprint(version))
				second.Go(func() {
					if batch {
						b.expectState("WP003", receiveBatchSQL, 0, []int{version})
					} else {
						b.expect(fmt.Sprintf("gap %d failed", version), receiveVersionSQL, fmt.Sprint(version))
					}
				})
				b.awaitLockWait()
				return err
			}))
			second.Wait()
			b.expect(fmt.Sprint(version-1), `select count(*)::text from processed_events`)
		}
	}
}

// countLockWaits returns the number of sessions that wait for a lock.
func (b *bench) countLockWaits() string {
	return b.text(`select count(*)::text from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'`)
}

func (b *bench) awaitLockWait() {
	testkit.Await(b, "an instance to wait for a lock", func() bool { return b.countLockWaits() != "0" })
}

// TestShortPathKeepsTheOrderOfLocks parks and locks an event just after its id is recorded. The lock's owner would go on
// to wait for that id, so the delivery must finish without the lock.
func TestShortPathKeepsTheOrderOfLocks(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.exec(`create function pause() returns trigger language plpgsql as $$ begin
  perform pg_advisory_xact_lock(1); set local lock_timeout = '1s'; return new; end $$;
create trigger pause after insert on processed_events for each row execute function pause()`)
	owner := must(b.pool.Begin(b.ctx))
	defer rollback(b.ctx, owner)
	var delivery sync.WaitGroup
	must(0, b.in(func(gate pgx.Tx) error {
		must(gate.Exec(b.ctx, `select pg_advisory_xact_lock(1)`))
		delivery.Go(func() { b.expect("gap 1 failed", receiveVersionSQL, "1") })
		b.awaitLockWait()
		b.exec(`insert into parked_events (consumer, event_id, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version,
  topic, kafka_partition, kafka_offset, reason) values ('billing', walpost_hashed_id('orders', 'a', '1'), 'orders', 'a', 1, '', 1, 'orders', 0, 0, 'failed')`)
		_, err := owner.Exec(b.ctx, `select from parked_events for update`)
		return err
	}))
	delivery.Wait()
}

func TestBatchNeedsEachAggregatesVersionsInOrder(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.open(0, opening{groupOffset: -1})
	for _, versions := range [][]int{{2, 1}, {2, 3}, {1, 3}, {1, 3, 2}} {
		b.expectState("WP003", receiveBatchSQL, 0, versions)
	}
	b.expect("apply 1, apply 2, apply 3", receiveBatchSQL, 0, []int{1, 2, 3})
	b.expect("duplicate 3, apply 4, duplicate 4", receiveBatchSQL, 0, []int{3, 4, 4})
	b.expect("apply 5, apply 6", receiveBatchSQL, 0, []int{5, 6})
	b.expect("6 6", `select version || ' ' || (select count(*) from processed_events) from consumer_positions`)
}
