package routing

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot/catalog"
)

// announced is set once this process has seen its change of routing announced. It outlasts the window, because a
// rollout may hand over the slot much later, and it outlasts the Watcher, which a restart within the process replaces.
var announced atomic.Bool

// gate is the state of topics.on_change: refuse.
type gate struct {
	passed atomic.Bool // Admit need not compare again

	mu       sync.Mutex
	refusal  error  // the result of the last comparison that could be made
	recorded string // the digest of the settings that this relay has recorded
	matched  bool   // the recorded routing has been this relay's
	// spent is the end of the window that was open when another relay replaced that routing. It announced that change,
	// and not its rollback.
	spent time.Time
}

// Admit returns an error if the relay must not take the slot, because it would change the routing unannounced. Once
// it has passed, it sends no statement until CompareJob or AdmitAndRecord finds a difference.
func (w *Watcher) Admit(ctx context.Context) error {
	if w.gate.passed.Load() {
		return nil
	}
	return w.admit(ctx, false)
}

// MustAdmit reports whether Admit would compare the routing again.
func (w *Watcher) MustAdmit() bool {
	return w.Config.Topics.OnChange == config.ChangeRefuse && !w.gate.passed.Load()
}

// AdmitAndRecord is Admit for a relay that is about to publish. It always checks, because another relay may have
// published meanwhile, and it records the routing, so that a restart needs no announcement.
func (w *Watcher) AdmitAndRecord(ctx context.Context) error { return w.admit(ctx, true) }

func (w *Watcher) admit(ctx context.Context, record bool) error {
	if w.Config.Topics.OnChange != config.ChangeRefuse {
		return nil
	}
	w.gate.mu.Lock()
	defer w.gate.mu.Unlock()
	limited, cancel := context.WithTimeout(ctx, routingTimeout)
	defer cancel()
	if err := w.updateGate(limited, record); err != nil && ctx.Err() == nil {
		w.Log.Warn("cannot compare or record the routing, so topics.on_change may miss a change", zap.Error(err), zap.Stringer("hint", health.RemedyOf(err)))
	}
	w.gate.passed.Store(w.gate.refusal == nil)
	return w.gate.refusal
}

// updateGate compares this relay's routing with the recorded one, and replaces that if record is set and the relay
// is admitted. A failed comparison neither begins nor ends a refusal.
func (w *Watcher) updateGate(ctx context.Context, record bool) error {
	recorded, err := w.Store.Routing(ctx)
	if err != nil {
		return err
	}
	if own := w.gate.recorded; own != "" && own == recorded[probedWith] { // a migration must not stall a running relay
		w.gate.refusal = nil
		return nil
	}
	found, err := w.probeRouting(ctx, recorded, w.Outbox.Adopted())
	if err != nil {
		return err
	}
	needsAnnouncement := len(found.changes) > 0
	w.gate.matched = w.gate.matched || !needsAnnouncement
	if needsAnnouncement && w.gate.refusal == nil {
		if needsAnnouncement, err = w.hasPublished(ctx); err != nil {
			return err
		}
	}
	var window *checkpoint.Maintenance
	if needsAnnouncement {
		if window, err = w.Store.Maintenance(ctx); err != nil {
			return err
		}
		if window != nil && w.gate.matched && recorded[probedWith] != found.current[probedWith] {
			w.gate.spent = window.Until
		}
		w.gate.matched = false
		if window != nil && !window.Until.Equal(w.gate.spent) && !announced.Swap(true) {
			w.Log.Info("the change of routing is announced", zap.Strings("changes", found.changes), zap.String("reason", window.Reason))
		}
		if !announced.Load() {
			w.gate.refusal = w.refusalOf(found.changes)
			return nil
		}
	}
	if w.gate.refusal = nil; !record {
		return nil
	}
	if window == nil || window.Left < routingTimeout { // the store would log the changes as unannounced
		found.changes = nil
	}
	if err := w.logRouting(ctx, recorded, found.current, found.changes); err != nil {
		return err
	}
	w.gate.recorded = recorded[probedWith]
	return nil
}

// refusalOf returns the error for unannounced changes.
func (w *Watcher) refusalOf(changes []string) error {
	err := &pg.Error{
		Err:  relay.ErrRoutingRefused,
		Text: "instance " + diagnose.InstanceID(w.Application) + " refuses to publish (topics.on_change), because it would change " + words.FirstNames(changes),
		Fix:  problem.Do("correct that instance's configuration").OrElse(announceHint),
	}
	if w.InCommand {
		err.Err, err.Fix = catalog.ErrUnfit, problem.Do("run this command with the relay's configuration").OrElse(announceHint)
	}
	return err
}
