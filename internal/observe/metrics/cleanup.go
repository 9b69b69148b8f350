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

func (c *Cleanup) samples() []sample {
	s := []sample{{"cleanup_last_success_timestamp_seconds", float64(c.At.UnixMicro()) / 1e6, nil}}
	if !c.Oldest.IsZero() {
		s = append(s, sample{"cleanup_oldest_row_timestamp_seconds", float64(c.Oldest.UnixMicro()) / 1e6, nil})
	}
	for reason, rows := range c.Kept {
		s = append(s, sample{"cleanup_kept_rows", float64(rows), []string{reason}})
	}
	return s
}
