package cleanup

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/internal/relay/retention"
)

// Job is the periodic cleanup beside one relay. Fill the exported fields.
type Job struct {
	Config      *config.Config
	Outbox      *tables.Outbox
	Hosts       *pg.Hosts
	Application string // application_name
	Metrics     *metrics.Metrics
	Log         *zap.Logger
	Session     func() any // see job.Conn
	Snapshot    func() health.Snapshot
	WALIsScarce func() bool

	cleanupBlocked    atomic.Pointer[kept]          // nil: the last sweep finished
	partitionsBlocked atomic.Pointer[kept]          // nil: all future partitions exist
	stays             atomic.Pointer[problem.Error] // see staying
	started           bool                          // a sweep has been due
	hurry             bool                          // the last sweep took longer than the interval

	nextSweep  time.Time // zero: at the next turn
	incomplete int       // turns in a row that have left work undone
	schedule   retention.Schedule
	session    any // of the schedule; another one may be on another server
}

const (
	// firstPause is the longest time from a start or takeover to the first turn, and from a failure to its first retry.
	firstPause = 10 * time.Second
	// maxPause is the longest time between two turns, so that a long retention.interval delays no partition or retry.
	maxPause = 5 * time.Minute
)

// connectionAge is how long one connection is reused, because connecting costs the server more than deleting a few
// thousand rows. The server keeps its cached plans for that time.
const connectionAge = time.Minute

// Periodic returns the job that creates partitions and deletes published rows in the active relay, soon after it becomes
// active and then at every retention.interval. It also creates partitions while a gap waits to be filled: that can take days,
// and without a partition the application cannot write. It reports its failures itself, as cleanup_failed.
func (j *Job) Periodic() job.Job {
	db := &job.Conn{Dial: j.ownSession, Session: j.Session, MaxAge: connectionAge}
	run := func(ctx context.Context, turn *job.Turn) ([]health.Finding, error) {
		if turn.First {
			j.nextSweep, j.incomplete = time.Time{}, 0
		}
		if turn.Role == job.Active || len(j.Snapshot().Gaps) > 0 {
			j.cleanUp(ctx, db, turn.Role)
			turn.Next = j.planNextTurn()
		}
		if err := j.overdue(); err != nil {
			return []health.Finding{health.FindingOf(health.CleanupFailed, err)}, nil
		}
		return nil, nil
	}
	return job.Job{Name: "cleanup", When: job.Active | job.Detached, Every: min(j.Config.Retention.Interval, firstPause), Conn: db, Run: run}
}

// planNextTurn returns the pause after a turn. It doubles for as long as no sweep succeeds or partitions are missing.
func (j *Job) planNextTurn() time.Duration {
	limit := min(j.Config.Retention.Interval, maxPause)
	if j.nextSweep.IsZero() || j.partitionsBlocked.Load() != nil {
		j.incomplete++
		return retry.Doubled(min(firstPause, limit), limit, j.incomplete-1)
	}
	j.incomplete = 0
	return min(max(time.Until(j.nextSweep), time.Millisecond), limit)
}

// cleanUp creates partitions, deletes rows if the relay is active, and records the outcome of both.
func (j *Job) cleanUp(ctx context.Context, db *job.Conn, role job.Role) {
	began := time.Now()
	err := j.makePartitions(ctx, db)
	if ctx.Err() != nil {
		return
	}
	j.keeps(&j.partitionsBlocked, "cannot create future partitions", began, err)
	if j.Config.Retention.Published == 0 || role != job.Active || began.Before(j.nextSweep) {
		return
	}
	j.nextSweep = time.Time{}
	if began = time.Now(); !j.started {
		j.Metrics.CleanedUp(metrics.Cleanup{At: began}) // so that an alert can tell if no cleanup ever comes to its end
		j.started = true
	}
	if j.WALIsScarce() {
		return // deletions are WAL, too
	}
	slow, err := j.sweep(ctx, db, j.hurry)
	j.hurry = slow || j.hurry && err != nil // a sweep that could not run has left more rows, and not fewer
	if err == nil || slow {
		j.nextSweep = began.Add(j.Config.Retention.Interval)
	}
	if ctx.Err() == nil {
		j.keeps(&j.cleanupBlocked, "cannot delete published rows", began, err)
	}
}

// ownSession opens a connection for session-level settings and locks. It refuses a pooler, which would leak them
// to the application's sessions.
func (j *Job) ownSession(ctx context.Context) (*pgx.Conn, error) {
	return pg.Connect(ctx, pg.CacheStatements(pg.Direct(j.Hosts.Writable())), j.Application)
}

// makePartitions creates future partitions. It works even where a sweep cannot.
func (j *Job) makePartitions(ctx context.Context, db *job.Conn) (err error) {
	if j.Config.Retention.PartitionsAhead == 0 {
		return nil
	}
	conn, err := db.Open(ctx)
	if err != nil {
		return err
	}
	defer func() { db.CloseOnError(ctx, err) }()
	set, err := j.Outbox.Resolve(ctx, conn, tables.ForPartitions)
	if err != nil {
		return err
	}
	made, err := Sweeper(j.Config, conn).MakePartitions(ctx, set.Readable())
	if len(made) > 0 {
		j.Log.Info("future partitions created", zap.Strings("made", made))
	}
	return errors.Join(set.In(tables.Refused).Err(), err)
}

// sweep deletes published rows. slow reports that this took longer than the interval.
func (j *Job) sweep(ctx context.Context, db *job.Conn, hurry bool) (slow bool, err error) {
	conn, err := db.Open(ctx)
	if err != nil {
		return false, err
	}
	defer func() { db.CloseOnError(ctx, err) }()
	s, interval := Sweeper(j.Config, conn), j.Config.Retention.Interval
	if err := s.AwaitTurn(ctx, min(interval, maxPause)); err != nil {
		return false, err
	}
	began := time.Now()
	tables, err := Tables(ctx, conn, j.Outbox, j.Config)
	if err != nil {
		return false, err
	}
	for _, t := range tables {
		if t.Refused != nil { // no later sweep resolves this, so the status reports it at once
			j.stays.Store(&problem.Error{Text: "no row of " + t.Def.String() + " can be deleted: " + t.Refused.Text, Fix: t.Refused.Remedy()})
		}
	}
	if session := j.Session(); session != j.session {
		j.schedule, j.session = retention.Schedule{}, session
	}
	s.Hurry, s.Ahead, s.Schedule = hurry, 0, &j.schedule
	s.Ask = func() retention.Live {
		return LiveOf(new(diagnose.StatusFrom(j.Snapshot(), nil)))
	}
	results, err := s.Sweep(ctx, tables)
	left := metrics.Cleanup{At: time.Now(), Kept: make(map[string]int64)}
	for _, why := range retention.Reasons {
		left.Kept[string(why)] = 0
	}
	for _, r := range results {
		j.Metrics.RowsDeleted(r.Deleted.Rows)
		for why, c := range r.Kept {
			left.Kept[string(why)] += c.Rows
			if left.Oldest.IsZero() || c.Oldest.Before(left.Oldest) {
				left.Oldest = c.Oldest
			}
		}
		if r.Deleted.Rows > 0 || len(r.Dropped) > 0 {
			j.Log.Info("published rows deleted", zap.String("table", r.Table), zap.Int64("rows", r.Deleted.Rows), zap.Time("newest", r.Deleted.Newest),
				zap.Strings("dropped", r.Dropped))
		}
		if r.Blocked != "" && err == nil {
			err = &problem.Error{Text: r.Table + ": " + r.Blocked, Fix: r.Fix}
		}
	}
	if err == nil {
		err = s.CheckPrivileges(ctx, tables)
	}
	if err == nil {
		j.Metrics.CleanedUp(left)
		j.stays.Store(staying(results, began.Add(-j.Config.Retention.Published-long*interval)))
	}
	return time.Since(began) > interval, err
}
