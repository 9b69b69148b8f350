package outboxkafka

import (
	"context"
	"time"

	"github.com/walpost/walpost/outbox"
)

// retryParked applies the parked events that are due, until ctx ends. It occupies no worker,
// because one round can run a thousand slow handlers.
func (r *Runner) retryParked(ctx context.Context) {
	var last lastError
	for running := true; running; running = sleep(ctx, r.retryEvery) {
		report, err := r.processor.retry(ctx)
		for err == nil && report.Applied+report.Settled > 0 { // more may be due than one round takes
			report, err = r.processor.retry(ctx)
		}
		if ctx.Err() == nil && last.update(err) {
			r.log.WarnContext(ctx, "cannot check parked events", errorAttrs(err)...)
		}
	}
}

// storeHandlers keeps the handlers' types stored until ctx ends, also while every handler hangs.
func (r *Runner) storeHandlers(ctx context.Context) {
	var last lastError
	for r.opt.Consumer.Handlers != nil && sleep(ctx, r.storeEvery) {
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		err := r.consumer.StoreHandlers(limited)
		cancel()
		if ctx.Err() == nil && last.update(err) {
			r.log.WarnContext(ctx, "cannot store the handlers' types", errorAttrs(err)...)
		}
	}
}

// sweep applies the sweep policy, if there is one, until ctx ends. The first sweep comes
// early, so that a service which restarts often sweeps too.
func (r *Runner) sweep(ctx context.Context) {
	if r.opt.Sweep == (outbox.SweepPolicy{}) {
		return
	}
	for wait := min(r.retryEvery, r.opt.SweepEvery); sleep(ctx, wait); wait = r.opt.SweepEvery {
		report, err := r.consumer.Sweep(ctx, r.opt.Sweep, false)
		switch {
		case ctx.Err() != nil || report.Busy:
		case err != nil:
			r.log.WarnContext(ctx, "cannot sweep the consumer's tables", errorAttrs(err)...)
		default:
			r.log.InfoContext(ctx, "swept the consumer's tables",
				"processed", report.Processed, "positions", report.Positions, "resolved", report.Resolved)
		}
	}
}
