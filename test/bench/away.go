package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/topic"
)

var (
	colHeld      = col("events_in_flight", "events in flight", 0)
	colHeldBytes = col("mb_in_flight", "MB in flight", 1)
)

// benchAway stops the broker, writes rows, waits, starts the broker again and demands
// every row.
func benchAway(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	rows := r.opt.events
	const name = "bench_away"
	if err := r.createSlot(ctx, name); err != nil {
		return nil, nil, err
	}
	if err := r.offsets.create(ctx, topic.Spec{Name: name, Partitions: partitions}); err != nil {
		return nil, nil, err
	}
	w, err := r.startWalpost(ctx, name, name)
	if err != nil {
		return nil, nil, err
	}
	defer w.close()
	warm, err := r.load(ctx, "WarmUp", time.Second, latencyRate)
	if err != nil {
		return nil, nil, err
	}
	if _, err := r.offsets.await(ctx, name, int64(len(warm.inserts)), w.child, 10*time.Millisecond); err != nil {
		return nil, nil, err
	}
	if err := r.cluster.Term(ctx, 0); err != nil {
		return nil, nil, err
	}
	start := time.Now()
	if _, err := r.fill(ctx, rows, rowsPerTx); err != nil {
		return nil, nil, err
	}
	err = testkit.AwaitFor(ctx, patience, 100*time.Millisecond, "as many events in flight as may be", func() (bool, error) {
		s, err := w.status(ctx)
		return err == nil && s.InFlight.Bytes > s.InFlight.LimitBytes*9/10, errors.Join(err, w.ended())
	})
	if err != nil {
		return nil, nil, err
	}
	sheet := newSheet(fmt.Sprintf("Kafka away for %v, while %d rows are written", r.opt.away, rows), colSeconds, colHeld, colHeldBytes, colMemory, colAnonymous)
	record := func(moment string) error {
		s, err := w.status(ctx)
		v := values{colSeconds: time.Since(start).Seconds(), colHeld: float64(s.InFlight.Events), colHeldBytes: float64(s.InFlight.Bytes) / 1e6}
		err = errors.Join(err, v.addMemory(w.PID()), w.ended())
		sheet.add("", moment, v)
		return err
	}
	if err := errors.Join(retry.Wait(ctx, 5*time.Second), record("5 s at the in-flight limit"), retry.Wait(ctx, r.opt.away-time.Since(start)), record("when Kafka returns")); err != nil {
		return nil, nil, err
	}
	// Our own connections went with the broker.
	if err := errors.Join(r.offsets.close(), r.cluster.StartAgain(ctx)); err != nil {
		return nil, nil, err
	}
	if _, err := r.offsets.await(ctx, name, int64(len(warm.inserts)+rows), w.child, 10*time.Millisecond); err != nil {
		return nil, nil, err
	}
	return []*Sheet{sheet}, nil, errors.Join(record("when all is delivered"), w.stop(ctx))
}
