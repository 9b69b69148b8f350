package relay

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// TestSettledWaitsForTheLastAck: a token that is there from before neither ends
// the wait nor hides the one that does. Nothing of it takes time.
func TestSettledWaitsForTheLastAck(t *testing.T) {
	t.Parallel()
	b := setup(t)
	synctest.Test(t, func(t *testing.T) {
		r := b.relay.current()
		r.settled = make(chan struct{}, 1)
		began := time.Now()
		tx := r.tracker.Begin(500, began)
		r.tracker.Add(tx)
		r.tracker.Add(tx)
		r.signalSettled()
		var err error
		done := make(chan struct{})
		go func() {
			defer close(done)
			err = r.settle(t.Context(), t.Context())
		}()
		for range 2 {
			synctest.Wait()
			select {
			case <-done:
				t.Fatalf("settled with events in flight: %v", err)
			default:
			}
			r.acked([]sink.Ack{{Tx: tx, N: 1, Topic: "t"}})
		}
		<-done
		if took := time.Since(began); err != nil || took != 0 {
			t.Errorf("settled: %v after %s", err, took)
		}
	})
}

// TestSettledIsBoundedAfterAStop: what a stop may take, and not longer.
func TestSettledIsBoundedAfterAStop(t *testing.T) {
	t.Parallel()
	b := setup(t)
	synctest.Test(t, func(t *testing.T) {
		r := b.relay.current()
		r.settled = make(chan struct{}, 1)
		r.tracker.Add(r.tracker.Begin(500, time.Now()))
		intake, stop := context.WithCancel(t.Context())
		stop()
		began := time.Now()
		err := r.settle(intake, t.Context())
		if took := time.Since(began); !errors.Is(err, ErrDrainIncomplete) || took != r.opt.DrainTimeout {
			t.Errorf("settled: %v after %s", err, took)
		}
	})
}

// withoutID is a table with a row, and a newer one of the same key that makes no event.
type withoutID struct{ oneRow }

func (w withoutID) Rows(ctx context.Context, table *catalog.Definition, each func([][]byte, *tablescan.Long) error) error {
	if err := w.oneRow.Rows(ctx, table, each); err != nil {
		return err
	}
	return each([][]byte{nil, []byte("order"), []byte("a"), []byte("Created"), []byte("newer")}, nil)
}

// refusing is a sink that counts the rows that are set aside.
type refusing struct {
	nothingDelivered
	rows    atomic.Int64
	settled chan string // takes the topic when nothing is on its way there any more
}

func (r *refusing) SettleTopic(_ context.Context, topic string) error {
	r.settled <- topic
	return nil
}

func (r *refusing) Refuse(context.Context, *sink.Record, *stored.Failure) error {
	r.rows.Add(1)
	return nil
}

// TestI2RowOfTheTableIsSetAsideAfterOlderOnes: Kafka may refuse an older row that is on its way. That comes into
// quarantine first.
func TestI2RowOfTheTableIsSetAsideAfterOlderOnes(t *testing.T) {
	t.Parallel()
	b := setup(t)
	synctest.Test(t, func(t *testing.T) {
		r := b.relay.current()
		r.settled = make(chan struct{}, 1)
		aside := refusing{settled: make(chan string)}
		b.beginQuarantine(quarantine.Options{Store: tenRefused{}}, &aside)
		done := make(chan error, 1)
		go func() {
			_, err := r.pump.snapshot(t.Context(), t.Context(), withoutID{oneRow{noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: 500}}, t, b.relay}}, backfill.Selection{}, backfill.Scan{}, noTimeColumn)
			done <- err
		}()
		synctest.Wait()
		if n := aside.rows.Load(); n != 0 {
			t.Errorf("%d rows set aside before the older one has an answer", n)
		}
		topic := <-aside.settled
		if err := <-done; err != nil || aside.rows.Load() != 1 || topic != b.kafka.records[0].Topic {
			t.Errorf("the rows: %v, %d set aside after those of topic %q", err, aside.rows.Load(), topic)
		}
	})
}
