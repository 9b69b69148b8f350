package cleanup

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/retention"
)

// kept is why published rows are not deleted, and since when.
type kept struct {
	since time.Time
	err   error
	usual bool // the operator need not know yet
}

// long is how many intervals a cleanup may fail before the status says so.
const long = 12

// busy is how long another process may at least delete rows, or read them, as a replay does. That ends, unless a session
// that does neither has taken the lock.
const busy = 24 * time.Hour

// bearable says that a cleanup has not failed for so long that the status says so.
func (j *Job) bearable(since time.Time, err error) bool {
	most := long * j.Config.Retention.Interval
	if errors.Is(err, retention.ErrBusy) {
		most = max(most, busy)
	}
	return time.Since(since) < most
}

func (j *Job) Overdue() error {
	for _, of := range []struct {
		what string
		k    *kept
	}{{"partitions for times to come have not been made", j.partitionsBlocked.Load()}, {"published rows have not been deleted", j.cleanupBlocked.Load()}} {
		if of.k != nil && !j.bearable(of.k.since, of.k.err) {
			return &pg.Error{Text: of.what + " since " + of.k.since.UTC().Format(time.RFC3339) + ": " + of.k.err.Error(), HintText: pg.Hint(of.k.err, "it is tried again")}
		}
	}
	if stays := j.stays.Load(); stays != nil {
		return stays
	}
	return nil
}

// staying says which rows the last cleanup has left that no other one will delete, until an operator acts; nil: there are
// none. Rows in a gap, and those that another slot has not confirmed, are such when they are older than since.
func staying(results []*retention.Result, since time.Time) *pg.Error {
	for _, r := range results {
		if c := r.Kept[retention.Undated]; c != nil {
			return &pg.Error{Text: fmt.Sprintf("%d rows of %s are never deleted: %s", c.Rows, r.Table, retention.NoTime), HintText: retention.NoTimeHint}
		}
		if c := r.Kept[retention.InGap]; c != nil && c.Oldest.Before(since) {
			return &pg.Error{Text: fmt.Sprintf("%d old rows of %s are not deleted: they may be missing in Kafka", c.Rows, r.Table), HintText: r.Gap}
		}
		if c := r.Kept[retention.Unpublished]; c != nil && r.Slow != "" && c.Oldest.Before(since) {
			return &pg.Error{Text: fmt.Sprintf("%d old rows of %s are not deleted: slot %s has not confirmed them", c.Rows, r.Table, r.Slow), HintText: r.Idle}
		}
	}
	return nil
}

// keeps notes how something has ended, and warns where that is new.
func (j *Job) keeps(blocked *atomic.Pointer[kept], warning string, began time.Time, err error) {
	before := blocked.Load()
	if err == nil {
		blocked.Store(nil)
		return
	}
	if before != nil {
		began = before.since
	}
	usual := errors.Is(err, retention.ErrBusy) && j.bearable(began, err)
	blocked.Store(&kept{began, err, usual})
	if !usual && (before == nil || before.usual || before.err.Error() != err.Error()) {
		j.Log.Warn(warning, zap.Error(err), zap.String("hint", pg.Hint(err, "it is tried again")))
	}
}
