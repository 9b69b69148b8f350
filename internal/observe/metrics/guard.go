package metrics

import "time"

// Guard says how near the limit is of the WAL that the slot may hold back.
type Guard struct {
	Stage int
	Left  time.Duration // negative: it does not come nearer, or there is none
	// Budget is what the operator has said; 0: nothing.
	Budget int64
}

// Guarded is called after each look.
func (m *Metrics) Guarded(g Guard) { m.guard.Store(&g) }

// StandbysSeen is called after each look at the standbys of the DSN; nil: it names none.
func (m *Metrics) StandbysSeen(wrong *int) { m.standbys.Store(wrong) }

func (l *samples) addGuard(g *Guard) {
	l.add("wal_guard_stage", float64(g.Stage))
	if g.Left >= 0 {
		l.add("wal_limit_reached_seconds", g.Left.Seconds())
	}
	if g.Budget > 0 {
		l.add("wal_budget_bytes", float64(g.Budget))
	}
}
