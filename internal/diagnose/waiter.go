package diagnose

import (
	"cmp"
	"slices"

	"github.com/walpost/walpost/internal/relay/health"
)

// WaitKind is what a relay's process waits for between two instances. Other releases read its values.
type WaitKind string

// The kinds of waits.
const (
	ForObstacle WaitKind = "obstacle" // something known delays the recovery of a lost slot
	ForNewSlot  WaitKind = "slot"     // this process or another is recreating the slot
	ForRelease  WaitKind = "release"
	ForStart    WaitKind = "start"
	ForOperator WaitKind = "operator"
)

var waitTexts = map[WaitKind]string{
	ForObstacle: "waiting to recreate the slot",
	ForNewSlot:  "waiting for the new slot",
	ForRelease:  "waiting to release retained WAL",
	ForStart:    "waiting to start",
	ForOperator: "waiting for an operator",
}

// Waiter is a relay's process that has announced a wait.
type Waiter struct {
	ID    string
	Kind  WaitKind
	Fault health.Finding
}

func (w *Waiter) activity() string { return cmp.Or(waitTexts[w.Kind], "waiting") }

// recovers reports whether the process will recreate the slot by itself. w may be nil.
func (w *Waiter) recovers() bool { return w != nil && (w.Kind == ForObstacle || w.Kind == ForNewSlot) }

// finding returns the fault, with the wait in its cause.
func (w *Waiter) finding() health.Finding {
	found := w.Fault
	found.Cause += ", and a relay is " + w.activity()
	found.SetImpact(health.Stops)
	return found
}

// waiter returns the waiting process that best explains why no relay is active, or nil.
func (f *Facts) waiter() *Waiter {
	if len(f.Waiters) == 0 || f.active() {
		return nil
	}
	i := slices.IndexFunc(f.Waiters, func(w Waiter) bool { return w.Kind == ForObstacle })
	return &f.Waiters[max(i, 0)]
}

func (f *Facts) isLocal(w Waiter) bool { return f.Relay != nil && f.Relay.Instance == w.ID }

// localAwaitsNewSlot reports whether the local process waits for a new slot, and knows of no obstacle.
func (f *Facts) localAwaitsNewSlot() bool {
	return slices.ContainsFunc(f.Waiters, func(w Waiter) bool { return w.Kind == ForNewSlot && f.isLocal(w) })
}

// awaitsFirstStart reports whether the slot is missing only because a connector's relay, which creates it, cannot start yet.
func (f *Facts) awaitsFirstStart() bool {
	w := f.waiter()
	return w != nil && w.Kind == ForStart && !f.HadSlot && sourceCode(f.SlotErr) == health.SlotMissing
}

// waiterFindings returns what the waiting processes add to the findings that are already reported.
func (f *Facts) waiterFindings(reported list) (found []health.Finding) {
	if w := f.waiter(); w != nil && !reported.has(w.Fault.Code) {
		return []health.Finding{w.finding()}
	}
	for _, w := range f.Waiters {
		if f.active() && !f.isLocal(w) && !w.recovers() { // a recovery ends as soon as it finds the slot
			standby := health.CannotTakeOver(w.Fault, w.Fault.Text)
			standby.Text = "instance " + w.ID + ": " + standby.Text
			standby.Subject = w.ID
			found = append(found, standby)
		}
	}
	return found
}
