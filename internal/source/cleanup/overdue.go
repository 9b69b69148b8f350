package cleanup

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgerrcode"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/slot/catalog"
)

// kept is a failure of the cleanup, and when it began.
type kept struct {
	since time.Time
	err   error
	usual bool // the operator need not know yet
}

// long is how many intervals a cleanup may fail before the status reports it.
const long = 12

// busy is the least time for which another process, such as a replay, may hold the cleanup's lock before the
// status reports it.
const busy = 24 * time.Hour

// needsOperator reports whether no retry can resolve a failure.
func needsOperator(err error) bool {
	denied := errors.Is(err, catalog.ErrDenied) || pg.SQLState(err) == pgerrcode.InsufficientPrivilege
	return denied || errors.Is(err, catalog.ErrPublication) || pg.NeedsOwnSession(err)
}

// bearable reports whether a failure may still pass by itself, and is too recent for the status.
func (j *Job) bearable(since time.Time, err error) bool {
	if needsOperator(err) {
		return false
	}
	most := long * min(j.Config.Retention.Interval, maxPause)
	if errors.Is(err, retention.ErrBusy) {
		most = max(most, busy)
	}
	return time.Since(since) < most
}

// overdue returns the problem that the status should report about the cleanup, or nil.
func (j *Job) overdue() error {
	for _, of := range []struct {
		what string
		k    *kept
	}{{"future partitions have not been created", j.partitionsBlocked.Load()}, {"published rows have not been deleted", j.cleanupBlocked.Load()}} {
		if of.k != nil && !j.bearable(of.k.since, of.k.err) {
			return &problem.Error{Text: of.what + " since " + of.k.since.UTC().Format(time.RFC3339) + ": " + of.k.err.Error(),
				Fix: problem.RemedyOr(of.k.err, "walpost retries automatically")}
		}
	}
	if stays := j.stays.Load(); stays != nil {
		return stays
	}
	return nil
}

// staying describes the rows that no sweep will delete until an operator acts, or returns nil. Rows in a gap, and
// rows that another slot has not confirmed, count once they are older than since.
func staying(results []*retention.Result, since time.Time) *problem.Error {
	for _, r := range results {
		if c := r.Kept[retention.Undated]; c != nil {
			return &problem.Error{Text: fmt.Sprintf("%d rows of %s are never deleted: %s", c.Rows, r.Table, retention.NoTime), Fix: problem.Plain(retention.NoTimeHint)}
		}
		if c := r.Kept[retention.InGap]; c != nil && c.Oldest.Before(since) {
			return &problem.Error{Text: fmt.Sprintf("%d old rows of %s are not deleted: they may be missing in Kafka", c.Rows, r.Table), Fix: r.Gap}
		}
		if c := r.Kept[retention.Unpublished]; c != nil && r.Slow != "" && c.Oldest.Before(since) {
			return &problem.Error{Text: fmt.Sprintf("%d old rows of %s are not deleted: slot %s has not confirmed them", c.Rows, r.Table, r.Slow), Fix: r.Idle}
		}
		if warning := r.ConditionWarning(); warning != nil {
			return warning
		}
	}
	return nil
}

// keeps records the outcome of a step, and warns if the failure is new.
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
		j.Log.Warn(warning, zap.Error(err), zap.Stringer("hint", problem.RemedyOr(err, "walpost retries automatically")))
	}
}
