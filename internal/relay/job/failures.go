package job

import (
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgerrcode"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	// minFailures and minFailingTime must both be reached before failures become a finding.
	minFailures    = 3
	minFailingTime = time.Minute
	// maxPause limits the pause after a failure, which doubles from a second.
	maxPause = time.Minute
	// maxDeniedPause replaces maxPause for an optional job that is not permitted to work.
	maxDeniedPause = time.Hour
)

// failures describes a job's failed turns since its last success.
type failures struct {
	count       int
	unexplained int       // the last ones in a row, without an outage or a missing optional privilege
	since       time.Time // of the first unexplained one
	last        error
}

// recordFailure counts and logs a failed turn, and returns the least pause before the next.
func (r *Runner) recordFailure(j *Job, f *failures, err error) time.Duration {
	level, limit := zap.DebugLevel, maxPause
	switch {
	case j.Optional && isDenied(err):
		f.unexplained, limit = 0, maxDeniedPause
	case r.InOutage():
		f.unexplained = 0
	default:
		f.unexplained++
	}
	if f.unexplained == 1 {
		f.since = time.Now()
		if !j.Optional {
			level = zap.WarnLevel
		}
	}
	r.Log.Log(level, "a background job failed", zap.String("job", j.Name), zap.Error(err), zap.Stringer("hint", health.RemedyOf(err)))
	f.count++
	f.last = err
	return retry.Doubled(time.Second, limit, f.count-1)
}

// isDenied reports whether an error means that the role lacks a privilege, or cannot use walpost's tables.
func isDenied(err error) bool {
	return pg.SQLState(err) == pgerrcode.InsufficientPrivilege || errors.Is(err, catalog.ErrDenied) || errors.Is(err, checkpoint.ErrNoStore)
}

// findings returns the finding for a job that keeps failing, or nil.
func (f *failures) findings(j *Job) []health.Finding {
	if f.unexplained < minFailures || time.Since(f.since) < minFailingTime {
		return nil
	}
	text := fmt.Sprintf("the background job %q has been failing since %s: %v", j.Name, words.Stamp(f.since), f.last)
	found := health.FindingOf(health.JobFailed, problem.New(text, health.RemedyOf(f.last)))
	found.Subject = j.Name
	return []health.Finding{found}
}
