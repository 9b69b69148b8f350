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

func (g *Guard) samples() []sample {
	s := []sample{{"wal_guard_stage", float64(g.Stage), nil}}
	if g.Left >= 0 {
		s = append(s, sample{"wal_limit_reached_seconds", g.Left.Seconds(), nil})
	}
	if g.Budget > 0 {
		s = append(s, sample{"wal_budget_bytes", float64(g.Budget), nil})
	}
	return s
}
