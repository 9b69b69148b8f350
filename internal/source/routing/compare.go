package routing

import (
	"context"
	"math/bits"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/slot/catalog"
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
		Text: "a takeover by standby instance " + diagnose.InstanceID(w.Application) + " would change " + words.FirstNames(found.changes),
		Fix:  problem.Do("correct that instance's configuration").OrElse(announceHint),
	})}, nil
}

// Unchanged reports whether the last relay has recorded this instance's template, map, tables and routing columns.
// It is false if they cannot be compared.
func (w *Watcher) Unchanged(ctx context.Context, tables []catalog.Table) bool {
	recorded, err := w.Store.Routing(ctx)
	if err != nil {
		return false
	}
	found, err := w.probeRouting(ctx, recorded, tables)
	return err == nil && w.sameTopics(found.current, recorded)
}

// sameTopics reports whether recorded has the outbox's settings and the probed topics of current. A stored routing
// may have only the settings.
func (w *Watcher) sameTopics(current, recorded routing) bool {
	probed := recorded[probedWith] == recorded.settingsDigest()
	compared := routing{}
	for name, value := range current {
		if _, setting := w.Outbox.Routing[name]; setting || probed && value != "" && strings.HasPrefix(name, topicOf) {
			if _, known := recorded[name]; !known {
				return false
			}
			compared[name] = value
		}
	}
	return len(compared.changesFrom(recorded)) == 0
}
