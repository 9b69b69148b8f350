package watch

import (
	"maps"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	// minStreak is how long a table's updates must keep growing. PostgreSQL reports an idle session's last updates
	// up to ten seconds late.
	minStreak = 15 * time.Second
	// maxStreakPause is the time without updates that ends a streak.
	maxStreakPause = 2 * time.Minute
)

// streak is a period in which a table's count of updates has kept growing.
type streak struct{ first, last time.Time }

// senderWatch finds the tables whose rows keep being updated, as they are by a sender that marks them.
type senderWatch struct {
	counts  map[string]int64 // of the last reading
	streaks map[string]streak
}

// withCondition returns the counts of the tables that have a snapshot_condition, and so had another sender.
func withCondition(cfg *config.Config, tables []catalog.Table, counts map[string]int64) map[string]int64 {
	selected := make(map[string]int64)
	for _, t := range tables {
		if condition, _ := cfg.SnapshotCondition(t.Schema, t.Name); condition != nil {
			selected[t.String()] = counts[t.String()]
		}
	}
	return selected
}

// observe takes a reading of the counts. A table's first one is only a baseline, as is one after a statistics reset.
func (w *senderWatch) observe(now time.Time, counts map[string]int64, markedByPolling func(table string) bool) {
	streaks := make(map[string]streak)
	for table, count := range counts {
		s, running := w.streaks[table]
		running = running && now.Sub(s.last) <= maxStreakPause
		before, known := w.counts[table]
		switch grew := known && count > before; {
		case grew && running:
			streaks[table] = streak{s.first, now}
		case running:
			streaks[table] = s
		case grew && !markedByPolling(table):
			streaks[table] = streak{now, now}
		}
	}
	w.counts, w.streaks = counts, streaks
}

// findings returns the note for the tables with a long streak, or nil.
func (w *senderWatch) findings() []health.Finding {
	tables := slices.DeleteFunc(slices.Sorted(maps.Keys(w.streaks)), func(table string) bool {
		return w.streaks[table].last.Sub(w.streaks[table].first) < minStreak
	})
	if len(tables) == 0 {
		return nil
	}
	note := health.NewFinding(health.OtherSender,
		"rows of "+words.FirstNames(tables)+" keep being updated: if the old relay or the application still sends and marks them, events arrive twice",
		health.OtherSender.Kind().Next)
	note.Origin = health.Surveyed // commands take a RelayOnly finding for a fault
	return []health.Finding{note}
}
