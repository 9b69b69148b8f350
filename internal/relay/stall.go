package relay

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/relay/health"
)

// pumpWait returns since when the pump has held its message without an acknowledgement from Kafka. The pump takes no
// time stamps, so a wait counts from the first call that sees it.
func (r *Relay) pumpWait(now time.Time) health.PumpWait {
	t := r.current()
	w := t.pump.wait.Load()
	held := t.pump.held.observe(now, t.pump.turns.Load()+t.pump.pieces.Load(), w == forServer || t.starting())
	found := health.PumpWait{Since: later(held, r.status.ackedAt())}
	if w == nil {
		return found
	}
	found.What = w.what
	found.Err = w.err
	found.Reason = w.reason
	if err := r.monitor.Latest().Err; err != nil && w.usesMonitor {
		found.Err = err
	}
	return found
}

// watchPump observes the pump every second, so that a stall is timed however rarely readiness is probed. It logs a
// stall once, unless a more specific reason explains it.
func (r *Relay) watchPump(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	logged := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := r.now()
		stall := r.pumpWait(now).Stall(now)
		if stall == nil {
			logged = false
		} else if !logged && new(r.Snapshot()).Has(stall.Code) {
			r.log.Error("relay stalled", zap.Stringer("reason", stall.Code), zap.String("error", stall.Text), zap.Stringer("hint", stall.Hint))
			logged = true
		}
	}
}
