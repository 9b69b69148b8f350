package cleanup

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/slot"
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
	Snapshot    func() relay.Snapshot
	WALIsScarce func() bool

	cleanupBlocked    atomic.Pointer[kept]          // nil: the last sweep finished
	partitionsBlocked atomic.Pointer[kept]          // nil: all future partitions exist
	stays             atomic.Pointer[problem.Error] // see staying
	started           bool                          // a sweep has been due
	hurry             bool                          // the last sweep took longer than the interval
}

// connectionAge is how long one connection is reused, because connecting costs the server more than deleting a few
// thousand rows. The server keeps its cached plans for that time.
const connectionAge = time.Minute

// Periodic returns the job that creates partitions and deletes published rows in the active relay, at every
// retention.interval. It also creates partitions while a gap waits to be filled: that can take days, and without a
// partition the application cannot write. It reports its failures itself, as cleanup_failed.
func (j *Job) Periodic() job.Job {
	db := &job.Conn{Dial: j.ownSession, Session: j.Session, MaxAge: connectionAge}
	run := func(ctx context.Context, turn *job.Turn) ([]health.Finding, error) {
		if turn.Role == job.Active || len(j.Snapshot().Gaps) > 0 {
			j.cleanUp(ctx, db, turn.Role)
		}
		if err := j.overdue(); err != nil {
			return []health.Finding{health.FindingOf(health.CleanupFailed, err)}, nil
		}
		return nil, nil
	}
	return job.Job{Name: "cleanup", When: job.Active | job.Detached, Every: j.Config.Retention.Interval, Conn: db, Run: run}
}

// cleanUp creates partitions, deletes rows if the relay is active, and records the outcome of both.
func (j *Job) cleanUp(ctx context.Context, db *job.Conn, role job.Role) {
	began := time.Now()
	err := j.makePartitions(ctx, db)
	if ctx.Err() != nil {
		return
	}
	j.keeps(&j.partitionsBlocked, "cannot create future partitions", began, err)
	if j.Config.Retention.Published == 0 || role != job.Active {
		return
	}
	if began = time.Now(); !j.started {
		j.Metrics.CleanedUp(metrics.Cleanup{At: began}) // so that an alert can tell if no cleanup ever comes to its end
		j.started = true
	}
	if j.WALIsScarce() {
		return // deletions are WAL, too
	}
	slow, err := j.sweep(ctx, db, j.hurry)
	j.hurry = slow || j.hurry && err != nil // a sweep that could not run has left more rows, and not fewer
	if ctx.Err() == nil {
		j.keeps(&j.cleanupBlocked, "cannot delete published rows", began, err)
	}
}

// ownSession opens a connection for session-level settings and locks. It refuses a pooler, which would leak them
// to the application's sessions.
func (j *Job) ownSession(ctx context.Context) (*pgx.Conn, error) {
	cfg := pg.Direct(j.Hosts.Writable()).Copy()
	if cfg.StatementCacheCapacity > 0 {
		// A cleanup repeats a few statements, and to plan them takes longer than to run them. A statement that
		// no longer fits its table fails once; then the connection is closed.
		cfg.DefaultQueryExecMode = pgx.QueryExecModeCacheStatement
	}
	return pg.Connect(ctx, cfg, j.Application)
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
	if err := s.AwaitTurn(ctx, interval); err != nil {
		return false, err
	}
	began := time.Now()
	tables, err := Tables(ctx, conn, j.Outbox, j.Config)
	if err != nil {
		return false, err
	}
	for _, t := range tables {
		if t.Refused != nil { // no later sweep resolves this, so the status reports it at once
			j.stays.Store(&problem.Error{Text: "no row of " + t.Def.String() + " can be deleted: " + t.Refused.Text, HintText: t.Refused.HintText})
		}
	}
	s.Hurry, s.Ahead = hurry, 0
	s.Ask = func() retention.Live {
		return LiveOf(new(admin.StatusFrom(j.Snapshot(), func(hint string) string { return hint })))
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
			err = &slot.Error{Text: r.Table + ": " + r.Blocked, HintText: r.HintText}
		}
	}
	if err == nil {
		j.Metrics.CleanedUp(left)
		j.stays.Store(staying(results, began.Add(-j.Config.Retention.Published-long*interval)))
	}
	return time.Since(began) > interval, err
}
