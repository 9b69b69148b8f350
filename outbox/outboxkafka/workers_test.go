package outboxkafka

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/internal/testkit"
)

// processorFunc is a processor without a database.
type processorFunc func(outbox.Message) error

func (f processorFunc) process(_ context.Context, ms []outbox.Message) ([]outbox.Result, error) {
	if err := f(ms[0]); err != nil {
		return nil, err
	}
	return make([]outbox.Result, 1), nil
}

func (processorFunc) retry(context.Context) (outbox.ResumeReport, error) {
	return outbox.ResumeReport{}, nil
}

// runPool dispatches one record for each letter of each partition, with the letter as its key.
func runPool(t *testing.T, o Options, handle processorFunc, partitions ...string) (*Runner, *workerPool) {
	template, _, _ := scripted(t, o, nil)
	r := template.runner
	r.processor = handle
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	pool := startWorkerPool(t.Context(), t.Context(), r, len(partitions), &running)
	for partition, keys := range partitions {
		a := newAssignment(&membership{runner: r}, nil, "t", partition)
		a.noteEnd(int64(len(keys)))
		r.assignments = append(r.assignments, a)
		records := make([]kafka.Message, len(keys))
		for i, key := range keys {
			records[i] = event(partition, string(key), 0)
			records[i].Offset = int64(i)
		}
		running.Go(func() { pool.newQueue(a).dispatch(t.Context(), records, int64(len(keys))) })
	}
	return r, pool
}

func TestWorkersKeepOrderAndLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		running := map[string]bool{}
		last := map[string]int64{}
		peak := 0
		r, _ := runPool(t, Options{Workers: 4}, func(m outbox.Message) error {
			mu.Lock()
			if running[m.AggregateID] || m.Offset < last[m.AggregateID] {
				t.Errorf("offset %d of key %s is out of order", m.Offset, m.AggregateID)
			}
			running[m.AggregateID] = true
			last[m.AggregateID] = m.Offset
			peak = max(peak, len(running))
			mu.Unlock()
			time.Sleep(time.Duration(1+m.Offset%7) * time.Second)
			mu.Lock()
			defer mu.Unlock()
			delete(running, m.AggregateID)
			return nil
		}, strings.Repeat("aaabc", 20), strings.Repeat("xyz", 20))
		time.Sleep(time.Hour)
		if p := r.progress(); p != (outbox.Progress{}) || peak != 4 {
			t.Errorf("%d handlers ran at once; %+v", peak, p)
		}
	})
}

// TestFailingKeyBlocksOnlyItself uses a single worker, which the failing event must not occupy while it waits.
func TestFailingKeyBlocksOnlyItself(t *testing.T) {
	const maxBytes = 64 << 10
	for name, c := range map[string]struct {
		keys     string
		overflow bool
	}{
		"others pass":      {"baa" + strings.Repeat("b", 999), false},
		"MaxBytes is full": {strings.Repeat("ba", 1000), true},
	} {
		synctest.Test(t, func(t *testing.T) {
			repaired := time.Now().Add(time.Hour)
			var passed atomic.Int64
			r, pool := runPool(t, Options{Workers: 1, MaxBytes: maxBytes}, func(m outbox.Message) error {
				if m.AggregateID == "a" && time.Now().Before(repaired) {
					return outbox.Outage(errDown)
				}
				if m.AggregateID == "b" {
					passed.Add(1)
				}
				time.Sleep(time.Millisecond)
				return nil
			}, c.keys, strings.Repeat("x", 2000))
			time.Sleep(time.Minute)
			pool.mu.Lock()
			if pool.bytes > maxBytes || c.overflow != (pool.bytes > maxBytes/2) || c.overflow == (passed.Load() == 1000) {
				t.Errorf("%s: %d bytes are queued, and %d events passed", name, pool.bytes, passed.Load())
			}
			pool.mu.Unlock()
			if p := r.Partitions(); p[0].Next != 1 || !errors.Is(p[0].Err, errDown) || p[1].Next != 2000 {
				t.Errorf("%s: %+v", name, p)
			}
			if p := r.progress(); p.Lag != int64(len(c.keys)-1) || p.Blocked.Round(time.Second) != time.Minute {
				t.Errorf("%s: %+v", name, p)
			}
			time.Sleep(time.Hour)
			if p := r.progress(); p != (outbox.Progress{}) {
				t.Errorf("%s, after the repair: %+v", name, p)
			}
		})
	}
}

func TestParkedRetryOccupiesNoWorker(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	var attempts atomic.Int64
	r.publish(event(0, "parked", 1))
	r.start(Options{Workers: 1, Handler: func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
		if m.AggregateID != "parked" {
			return effect(ctx, tx, m)
		}
		if attempts.Add(1) > 1 {
			<-ctx.Done()
		}
		return outbox.Permanent(errDown)
	}}).awaitLog("event parked")
	r.scalar("update parked_events set next_attempt_at = now() returning 1")
	testkit.Await(t, "the retry", func() bool { return attempts.Load() == 2 })
	r.publish(r.some(1, 2)...)
	r.awaitEffects(2)
	r.check(2)
}

func TestRunnerSweeps(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 2)...)
	r.start(Options{
		Workers: 1, Consumer: outbox.ConsumerOptions{Floor: time.Hour},
		Sweep: outbox.SweepPolicy{Processed: 2 * time.Hour}, SweepEvery: 100 * time.Millisecond,
	})
	r.awaitEffects(2)
	r.scalar(`update processed_events set processed_at = now() - interval '1 day'
		where event_id in (select event_id from effects where version = 1) returning 1`)
	testkit.Await(t, "the sweep", func() bool { return r.scalar("select count(*) from processed_events") == 1 })
}
