package changes

import (
	"context"
	"syscall"
)

// secondFaults can strike while a relay recovers from a lost slot. The same fault again is the most frequent.
var secondFaults = []string{"lose-slot", "lose-slot", "drop-publication", "disconnect", "stop", "kill"}

// disturbRecovery applies the step's second fault shortly after the relay has recreated the slot. If the relay exits or
// keeps waiting instead, the fault strikes all the same.
func (r *round) disturbRecovery(ctx context.Context, s step) error {
	await(ctx, r.mayWait(), func() bool { return !r.lacksSlot(ctx) || !r.relay.Running() })
	pause(ctx, 2*s.pause)
	var open int
	if err := r.db.QueryRow(ctx, `select count(*) from walpost.gap where closed_at is null`).Scan(&open); err != nil {
		return err
	}
	r.log.Printf("SECOND FAULT %s, with %d open gaps", s.second, open)
	switch s.second {
	case "lose-slot":
		return r.loseSlot(ctx, s)
	case "drop-publication":
		return r.dropPublication(ctx, s)
	case "disconnect":
		return r.exec(ctx, `select pg_terminate_backend(pid) from pg_stat_activity where starts_with(application_name, 'walpost')`)
	case "stop":
		r.stopRelay(syscall.SIGTERM)
	case "kill":
		r.stopRelay(syscall.SIGKILL)
	}
	return r.startRelay()
}
