package routing

import (
	"context"
	"math/bits"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
)

var announceHint = problem.If("the change is intended", "announce it with %q", walpost.MaintenanceStart)

// CompareJob returns the job that compares a standby's routing with the recorded one, at intervals that double from a
// second while the same relay stays active. The standby stays ready unless Admit refuses the difference.
func (w *Watcher) CompareJob() job.Job {
	var (
		holder int32 // the active relay's WAL sender
		turns  uint  // since it became the holder; each power of two is a comparison
		found  []health.Finding
	)
	run := func(ctx context.Context, turn *job.Turn) (_ []health.Finding, err error) {
		if turn.First {
			turns, found = 0, nil
		}
		s := w.Snapshot()
		if s.Reason != health.SlotInUse { // the holder records no routing
			return found, nil
		}
		if s.Slot != nil && s.Slot.ActivePID != nil && *s.Slot.ActivePID != holder {
			holder, turns = *s.Slot.ActivePID, 0
		}
		if bits.OnesCount(turns+1) == 1 {
			if found, err = w.compareRouting(ctx); err != nil {
				return nil, err
			}
		}
		turns++
		return found, nil
	}
	return job.Job{Name: "compare routing", When: job.Standby, Every: time.Second, Timeout: routingTimeout, Optional: true, Run: run}
}

// compareRouting returns a finding if a takeover by this standby would change the routing.
func (w *Watcher) compareRouting(ctx context.Context) ([]health.Finding, error) {
	active, err := w.Store.Routing(ctx)
	if err != nil {
		return nil, err
	}
	found, err := w.probeRouting(ctx, active, w.Outbox.Adopted())
	if err != nil || len(found.changes) == 0 {
		return nil, err
	}
	w.gate.passed.Store(false)
	return []health.Finding{health.FindingOf(health.RoutingDiffers, &problem.Error{
		Text: "a takeover by standby instance " + health.InstanceID(w.Application) + " would change " + health.FirstNames(found.changes),
		Fix:  problem.Do("correct that instance's configuration").OrElse(announceHint),
	})}, nil
}
