package metrics

import "time"

// Cleanup is what the last cleanup has left in the outbox tables.
type Cleanup struct {
	At     time.Time
	Kept   map[string]int64 // rows, by reason
	Oldest time.Time        // time of the oldest row that is kept; zero: there are none
}

// CleanedUp is called when a cleanup has come to its end.
func (m *Metrics) CleanedUp(c Cleanup) { m.cleanup.Store(&c) }

// RowsDeleted counts published rows that are deleted.
func (m *Metrics) RowsDeleted(n int64) {
	m.counters["cleanup_deleted_rows_total"].WithLabelValues().Add(float64(n))
}

func (l *samples) addCleanup(c *Cleanup) {
	l.addTime("cleanup_last_success_timestamp_seconds", c.At)
	l.addTime("cleanup_oldest_row_timestamp_seconds", c.Oldest)
	for reason, rows := range c.Kept {
		l.add("cleanup_kept_rows", float64(rows), reason)
	}
}
