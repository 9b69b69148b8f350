package relay

import (
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/slot"
)

// isAhead says whether the server, or its primary, had written WAL at the monitor's last look that has
// not come yet. There may be events in it.
func isAhead(seen slot.Observation, received pglogrepl.LSN) bool {
	return seen.Info != nil && seen.Info.Ahead(received)
}

// backlog knows how old the oldest event is that is not published.
type backlog struct {
	*env
	monitor   Monitor
	status    *status
	confirmer *progress.Confirmer
}

// caughtUp notes that nothing is unpublished, if the server has nothing more to send: while it
// decodes a large transaction, it may tell of a position that lags far. received is
// where we are; zero: what the stream says.
func (b *backlog) caughtUp(received pglogrepl.LSN) {
	stream, _ := b.confirmer.Current()
	if stream == nil {
		return
	}
	if received == 0 {
		received, _, _ = stream.Positions()
	}
	if received >= stream.WALEnd() && !isAhead(b.monitor.Latest(), received) {
		b.status.caughtUp(b.now())
	}
}

// eventsWait says that events have come and are not published.
func (b *backlog) eventsWait() bool {
	_, events, _ := b.current().tracker.Pending()
	return events > 0 || b.status.poisoned.Load()
}

// unpublished is how old the oldest event may be that is not published, for the next relay; nil: not known.
func (b *backlog) unpublished() *time.Duration {
	s := health.Snapshot{At: b.now()}
	_, s.PendingEvents, s.OldestPending = b.current().tracker.Pending()
	undated := b.undated()
	b.status.mu.Lock()
	defer b.status.mu.Unlock()
	if b.status.setAge(&s, undated, true); !s.AgeKnown || s.AgeAtLeast {
		return nil
	}
	return &s.Age
}

// undated says that the source does not know when rows were written, but since when they are known to wait.
func (b *backlog) undated() bool {
	return b.opt.Source.Undated != nil && b.opt.Source.Undated()
}

// setAge sets the age of the oldest unpublished event, by the server's clock. undated is backlog.undated, and ahead
// says that the server has WAL that has not arrived. The mutex is held.
//
// The age is zero if nothing is pending, the server was heard from recently, and it is not ahead. Otherwise it can only
// be bounded: by the time since it was last zero, or since the commit of the newest event that has arrived. The server
// may reread much WAL before it sends anything to a new relay, so the predecessor's checkpoint counts too.
func (s *status) setAge(to *health.Snapshot, undated, ahead bool) {
	now := to.At
	to.ClockSkew, to.SkewKnown = s.clockSkew()
	if s.poison != nil && to.PendingEvents == 0 { // the sink never got it, but it is the oldest unpublished event
		to.PendingEvents, to.OldestPending = 1, s.poison.Committed
	}
	bound := later(s.zeroAt, s.leftAt)
	if !s.came.IsZero() && !undated {
		bound = later(bound, s.came.Add(-to.ClockSkew))
	}
	switch {
	case to.PendingEvents > 0:
		to.AgeKnown, to.AgeExact, to.AgeAtLeast = true, !undated, undated
		to.Age = max(now.Add(to.ClockSkew).Sub(to.OldestPending), 0)
	case !ahead && to.SlotStreaming && !s.lastHeard.IsZero() && s.zeroAt.After(s.lastHeard.Add(-time.Second)) && now.Sub(s.lastHeard) < health.Silence:
		to.AgeKnown, to.AgeExact = true, true
	case !bound.IsZero():
		to.AgeKnown = true
		to.Age = max(now.Sub(bound), 0)
	case !s.firstAt.IsZero():
		to.AgeKnown, to.AgeAtLeast = true, true
		to.Age = now.Sub(s.firstAt)
	case to.Reason == health.OnlyPrinted: // no other instance reports it
		to.AgeKnown = true
		to.Age = now.Sub(to.Since)
	}
}

func later(times ...time.Time) time.Time {
	return slices.MaxFunc(times, time.Time.Compare)
}
