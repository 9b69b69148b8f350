package backfill

import (
	"slices"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/relay/health"
)

const lateText = "newer events are published before those of a gap, so the order of their aggregates may break"

var olderHint = problem.Do("the backfill starts when the older transactions have ended; %q names the oldest", walpost.Status)

// Late returns the finding that the stream has passed one of the open gaps before its backfill, or nil.
func (s *Scheduler) Late(open []checkpoint.Gap) error {
	late := s.late.Load()
	for _, g := range open {
		switch {
		case late == nil || !awaitsBackfill(g) || !g.Same(*late):
		case g.Requested && s.olderOpen.Load():
			return problem.New(lateText, olderHint)
		case g.Backfill.Ended():
			return problem.New(lateText+": "+gaphint.DescribeBackfill(g), gaphint.Remedy(g))
		default:
			return problem.New(lateText, gaphint.Remedy(g))
		}
	}
	return nil
}

// noteLate starts that finding if a gap is passed. It also logs it, because the finding ends with the backfill.
func (s *Scheduler) noteLate(passed func(checkpoint.Gap) bool) {
	open := s.opt.Gaps.Open()
	if s.Late(open) != nil {
		return
	}
	if i := slices.IndexFunc(open, func(g checkpoint.Gap) bool { return awaitsBackfill(g) && passed(g) }); i >= 0 {
		s.late.Store(&open[i])
		s.opt.Log.Warn(lateText, zap.Stringer("code", health.BackfillLate), zap.Int64("gap", open[i].ID))
	}
}

// isOvertaken reports whether the stream is publishing newer events than a gap's, and no backfill is about to stop it.
func (s *Scheduler) isOvertaken(g checkpoint.Gap) bool {
	return g.ID > 0 && s.opt.Relay.Passed(g) && !s.ComesFirst([]checkpoint.Gap{g})
}

// awaitsBackfill reports whether a gap's events are yet to be published from a table.
func awaitsBackfill(g checkpoint.Gap) bool {
	return !g.Messages && !g.OutOfReach() && !g.Backfill.Published
}
