package wire

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
)

const (
	// surveyInterval is the time between surveys that find nothing.
	surveyInterval = time.Hour
	// resurveyInterval is the time until a survey whose finding pages, or that got no answer, is repeated.
	resurveyInterval = 30 * time.Second
	// ticketInterval is the time until a survey with milder findings is repeated.
	ticketInterval = 5 * time.Minute
	// surveyDelay is the time from a start, or from a request, to the survey.
	surveyDelay = 10 * time.Second
)

// surveying makes the relays of several shares take turns, so that their surveys need one connection.
var surveying sync.Mutex

// surveyor runs the checks of "walpost status" in the active relay, so that their findings reach the metrics.
type surveyor struct {
	requested atomic.Bool
	found     atomic.Pointer[[]health.Finding]
}

// request schedules a survey, because something that it checks has changed.
func (s *surveyor) request() { s.requested.Store(true) }

// findings returns the result of the last complete survey.
func (s *surveyor) findings() []health.Finding {
	if found := s.found.Load(); found != nil {
		return *found
	}
	return nil
}

// run surveys until ctx ends. An incomplete survey keeps the previous findings.
func (s *surveyor) run(ctx context.Context, log *zap.Logger, snapshot func() relay.Snapshot, survey func(context.Context) ([]health.Finding, bool)) {
	due := time.Now().Add(surveyDelay)
	for retry.Wait(ctx, time.Second) == nil {
		now, soon := snapshot(), time.Now().Add(surveyDelay)
		if now.State == relay.WaitingForSlot {
			s.found.Store(nil)
			due = soon
		}
		if s.requested.Swap(false) && soon.Before(due) {
			due = soon
		}
		if !now.SlotStreaming || time.Now().Before(due) {
			continue
		}
		surveying.Lock()
		began := time.Now()
		found, complete := survey(ctx)
		surveying.Unlock()
		interval := surveyInterval
		if !complete || slices.ContainsFunc(found, func(f health.Finding) bool { return f.Alert() == health.Page }) {
			interval = resurveyInterval
		} else if len(found) > 0 {
			interval = ticketInterval
		}
		due = time.Now().Add(max(interval, 20*time.Since(began))) // slow queries run less often
		if !complete {
			continue
		}
		for _, f := range found {
			if !slices.ContainsFunc(s.findings(), func(old health.Finding) bool { return old.Code == f.Code }) {
				log.Warn("a periodic check has a finding", zap.Stringer("code", f.Code), zap.String("detail", f.Text), zap.String("hint", f.Hint))
			}
		}
		s.found.Store(&found)
	}
}

// survey runs the surveyor of this relay.
func (w *wiring) survey(ctx context.Context) {
	current := func() admin.Status {
		return admin.StatusFrom(w.relay.Snapshot(), func(hint string) string { return hint })
	}
	w.surveyor.run(ctx, w.opt.Log, w.relay.Snapshot, func(ctx context.Context) ([]health.Finding, bool) { return w.opt.Survey(ctx, current) })
}
