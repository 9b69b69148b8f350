package progress

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/health"
)

const (
	// Patience is how long delivery waits for a checkpoint that cannot be written.
	Patience = 30 * time.Second
	// regainInterval is how often the relay checks whether a disabled checkpoint is usable again.
	regainInterval = 5 * time.Second
	// notWritten is the hint for a checkpoint that cannot be written.
	notWritten = "check what blocks writes to walpost.checkpoint and walpost.checkpoint_offset, such as a lock or a full disk"
)

var errNotOurs = errors.New("checkpoint: not yet claimed by this relay")

// availability says whether the checkpoint can be used. It is safe for concurrent use.
type availability struct {
	log *zap.Logger
	now func() time.Time

	mu            sync.Mutex
	off           error     // why no checkpoint is written, or nil
	unlogged      error     // why the checkpoint was disabled, until WarnIfDisabled has logged it
	checkedAt     time.Time // when isRegainDue last returned true
	failingSince  time.Time // zero unless writes fail
	withoutReason string    // why delivery no longer waits for the checkpoint, or empty
}

// Disable stops the writes, because walpost's tables cannot be used.
func (a *availability) Disable(err error) {
	a.disableQuietly(err)
	a.WarnIfDisabled()
}

// disableQuietly stops the writes, and leaves the warning to WarnIfDisabled.
func (a *availability) disableQuietly(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.off == nil {
		a.unlogged = err
	}
	a.off = err
}

// WarnIfDisabled logs once that the checkpoint is disabled. A starting relay calls it when it has found its slot:
// before "walpost init", the missing slot is the only error worth reading.
func (a *availability) WarnIfDisabled() {
	a.mu.Lock()
	err := a.unlogged
	a.unlogged = nil
	a.mu.Unlock()
	if err != nil {
		a.log.Warn("running without a checkpoint: a crash duplicates in-flight events, a recreated or advanced slot goes undetected, and gaps are forgotten on restart",
			zap.Error(err), zap.Stringer("hint", health.RemedyOf(err)))
	}
}

// Enable ends what Disable or a failed write has begun.
func (a *availability) Enable() {
	a.mu.Lock()
	wasOff := a.withoutReason != "" || a.off != nil
	a.failingSince = time.Time{}
	a.withoutReason = ""
	a.off = nil
	a.unlogged = nil
	a.mu.Unlock()
	if wasOff {
		a.log.Info("checkpoint writes resumed")
	}
}

// Disabled reports whether the relay runs without a checkpoint.
func (a *availability) Disabled() bool { return a.DisabledBy() != nil }

// DisabledBy returns the error that has disabled the checkpoint, or nil.
func (a *availability) DisabledBy() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.off
}

// WhyOff returns why no checkpoint is written and what to do, or nil if one is written.
func (a *availability) WhyOff() *problem.Remedy {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.off != nil:
		return problem.Plain(a.off.Error()).Append(problem.RemedyOf(a.off))
	case a.withoutReason != "":
		return problem.Do("%s; %s", a.withoutReason, notWritten)
	}
	return nil
}

// isRegainDue reports, once in each interval, that a disabled checkpoint is to be checked.
func (a *availability) isRegainDue() bool {
	now := a.now()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.off == nil || now.Sub(a.checkedAt) < regainInterval {
		return false
	}
	a.checkedAt = now
	return true
}

// GoOnWithout takes the error of a failed write, and reports whether delivery goes on all the same (I10). The next
// write includes what could not be written.
func (a *availability) GoOnWithout(err error) bool {
	if _, takenOver := errors.AsType[*TakenOverError](err); takenOver || errors.Is(err, context.Canceled) {
		return false
	}
	now := a.now()
	a.mu.Lock()
	if a.failingSince.IsZero() {
		a.failingSince = now
	}
	over := now.Sub(a.failingSince) >= Patience
	first := over && a.withoutReason == ""
	if over && !errors.Is(err, errNotOurs) { // errNotOurs has a reason that is known already
		a.withoutReason = err.Error()
	}
	a.mu.Unlock()
	if first {
		a.log.Warn("continuing without the checkpoint: a crash may duplicate in-flight events, and PostgreSQL retains WAL until the checkpoint is written",
			zap.Error(err), zap.String("hint", notWritten))
	}
	return over
}
