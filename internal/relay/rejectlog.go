package relay

import (
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// firstRejects is how many rows get a warning each.
const firstRejects = 3

// rejectLog limits the warnings about rows that yield no event, because one wrong column affects every row.
type rejectLog struct {
	rows     int
	warnedAt time.Time
}

// warn counts a row. It logs the first few, and then one a minute.
func (l *rejectLog) warn(log *zap.Logger, now time.Time, cause error) {
	l.rows++
	if l.rows > firstRejects && now.Sub(l.warnedAt) < time.Minute {
		return
	}
	l.warnedAt = now
	log.Warn("cannot convert a row to an event; it will be quarantined", zap.Error(cause), zap.Int("rows_so_far", l.rows),
		zap.Stringer("hint", problem.Do("not every such row is logged: %q shows their number and the fix", walpost.Status)))
}
