package outbox

import (
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
)

// restart returns a new process's consumer for workers, which has opened the tests' partition and must not sleep.
func (b *bench) restart(o ConsumerOptions) *Consumer {
	o.Concurrent = true
	o.CrashGuard = true
	c := b.consumer(o)
	c.sleep = func(context.Context, time.Duration) error {
		b.Error("Process waited, and so occupied a worker")
		return nil
	}
	must(c.OpenPartition(b.ctx, "outbox.event.order", 0, 1<<40))
	return c
}

func failEvent(context.Context, pgx.Tx, Message) error { return Outage(io.EOF) }

func TestWorkerGuardBlamesOnlyTheCrash(t *testing.T) {
	t.Parallel()
	b := setup(t)
	failing := message("a", 1)
	crashing := message("b", 1)
	crashing.Offset = 1_000_000
	runs := 0
	for range 6 {
		c := b.restart(ConsumerOptions{})
		if _, err := c.Process(b.ctx, failing, failEvent); !errors.Is(err, io.EOF) {
			t.Errorf("the failing event: %v", err)
		}
		crashes(func() {
			_, _ = c.Process(b.ctx, crashing, func(context.Context, pgx.Tx, Message) error {
				runs++
				runtime.Goexit()
				return nil
			})
		})
	}
	b.expect("b crash", `select string_agg(aggregate_id || ' ' || reason, ', ') from parked_events`)
	if runs != 1+maxCrashes {
		t.Errorf("%d crashes", runs)
	}
}

func TestWorkerGuardSuspectsOnlyAfterACrash(t *testing.T) {
	t.Parallel()
	b := setup(t)
	m := message("a", 1)
	for i, life := range []struct{ alone, closes bool }{{false, true}, {false, false}, {true, true}, {true, true}} {
		c := b.restart(ConsumerOptions{})
		c.gate.maxHold = 0 // a slow database must not end the hold
		var alone []bool
		for range failuresToAcquit + 1 {
			_, _ = c.Process(b.ctx, m, func(context.Context, pgx.Tx, Message) error {
				alone = append(alone, c.gate.suspects > 0)
				return Outage(io.EOF)
			})
		}
		if !slices.Equal(alone, []bool{life.alone, life.alone, false}) {
			t.Errorf("start %d: the attempts ran alone: %v", i, alone)
		}
		if life.closes {
			must(0, c.ClosePartition(b.ctx, Bookmark{Topic: m.Topic}))
		}
	}
}

// TestConcurrentLimitsSpanCalls checks the limits that one call of Process otherwise counts.
func TestConcurrentLimitsSpanCalls(t *testing.T) {
	t.Parallel()
	b := setup(t)
	later := func() time.Time { return time.Now().Add(5 * time.Hour) }
	now := time.Now()
	expectParked := func(c *Consumer, m Message, h Handler, wantCalls int) {
		t.Helper()
		if r, calls := b.deliver(c, m, h); r.Outcome != Parked || calls != wantCalls {
			t.Errorf("%s: %s after %d calls, want it parked after %d", &m, r.Outcome, calls, wantCalls)
		}
	}
	c := b.restart(ConsumerOptions{Versions: DeferGaps, FirstVersion: FirstOne})
	c.now = func() time.Time { return now }
	expectParked(c, message("invalid", 1), func(ctx context.Context, tx pgx.Tx, _ Message) error {
		_, err := tx.Exec(ctx, "select 1/0")
		return err
	}, maxAttempts)
	gap := message("gap", 2)
	if r, err := c.Process(b.ctx, gap, failEvent); err == nil {
		t.Errorf("%s at once", r.Outcome)
	}
	c.now = later
	expectParked(c, gap, failEvent, 1)
}

func TestGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g gate
		began := time.Now()
		var all sync.WaitGroup
		// Each caller holds the gate for a minute, and never releases it: its context ends.
		for i, caller := range []struct {
			alone  bool
			minute time.Duration
		}{{false, 0}, {false, 0}, {true, 1}, {false, 2}, {false, 2}} {
			all.Go(func() {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				must(g.enter(ctx, caller.alone))
				if waited := time.Since(began); waited != caller.minute*time.Minute {
					t.Errorf("caller %d entered after %v", i, waited)
				}
				time.Sleep(time.Minute)
			})
			synctest.Wait()
		}
		all.Wait()
	})
}

func TestGateHoldExpires(t *testing.T) {
	for name, c := range map[string]struct {
		concurrent, alone bool
		crashes           int
		want              time.Duration
	}{
		"a suspect hangs":                  {concurrent: true, alone: true, want: maxConcurrentHold},
		"a suspect waits for a hung event": {concurrent: true, want: maxConcurrentHold},
		"a suspect of two crashes hangs":   {concurrent: true, alone: true, crashes: 2, want: 2 * holdPerCrash},
		"no limit without workers":         {alone: true, crashes: 2, want: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &must(newConsumer(nil, nil, ConsumerOptions{Name: "billing", Concurrent: c.concurrent})).gate
			began := time.Now()
			hung := must(g.enter(t.Context(), c.alone))
			hung.extend(c.crashes)
			time.AfterFunc(time.Hour, hung.release)
			must(g.enter(t.Context(), !c.alone)).release()
			if waited := time.Since(began); waited != c.want {
				t.Errorf("%s: the next event waited %v, want %v", name, waited, c.want)
			}
			hung.release()
			if g.inside != 0 || g.suspects != 0 {
				t.Errorf("%s: %d holds and %d suspects remain", name, g.inside, g.suspects)
			}
		})
	}
}
