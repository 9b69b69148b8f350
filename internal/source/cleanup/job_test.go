package cleanup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	dto "github.com/prometheus/client_model/go"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/slot/catalog"
)

// TestCleanupKeptOffForLong: a lock that another process has for a while is nothing to speak of. Each role that may
// connect can keep it for good.
func TestCleanupKeptOffForLong(t *testing.T) {
	t.Parallel()
	core, logged := observer.New(zapcore.WarnLevel)
	cfg := &config.Config{}
	cfg.Retention.Interval = 5 * time.Minute
	j := &Job{Config: cfg, Log: zap.New(core)}
	keep := func(began time.Time) {
		j.keeps(&j.cleanupBlocked, "cannot delete published rows", began, retention.ErrBusy)
	}
	for _, since := range []time.Duration{0, 20 * time.Hour} { // a replay can take that long
		j.cleanupBlocked.Store(nil)
		keep(time.Now().Add(-since))
		if err := j.overdue(); err != nil || logged.Len() != 0 {
			t.Errorf("after %s: %v, %d lines in the log", since, err, logged.Len())
		}
	}
	j.cleanupBlocked.Store(nil)
	for range 2 {
		keep(time.Now().Add(-busy))
	}
	if err := j.overdue(); err == nil || logged.Len() != 1 {
		t.Errorf("after %s: %v, %d lines in the log", busy, err, logged.Len())
	}
}

func TestFailureThatNeedsAnOperator(t *testing.T) {
	t.Parallel()
	for err, reported := range map[error]bool{
		&problem.Error{Kind: catalog.ErrDenied}:                true,
		&problem.Error{Kind: catalog.ErrPublication}:           true,
		&pgconn.PgError{Code: pgerrcode.InsufficientPrivilege}: true,
		&pg.Error{Fix: pg.UseDirectEndpoint}:                   true,
		&pgconn.PgError{Code: pgerrcode.LockNotAvailable}:      false,
		&problem.Error{Text: "a replay is reading the table"}:  false,
	} {
		j := &Job{Config: &config.Config{}, Log: zap.NewNop()}
		j.Config.Retention.Interval = 5 * time.Minute
		j.keeps(&j.cleanupBlocked, "cannot delete published rows", time.Now(), err)
		if got := j.overdue(); (got != nil) != reported {
			t.Errorf("%#v: the status has %v after the first failure", err, got)
		}
	}
}

// TestRowsThatStay: what only an operator can end is in the status, and what ends by itself is not.
func TestRowsThatStay(t *testing.T) {
	t.Parallel()
	since := time.Now().Add(-24 * time.Hour)
	for name, test := range map[string]struct {
		result retention.Result
		want   string
	}{
		"published since":       {retention.Result{Kept: map[retention.Kept]*retention.Count{retention.Unpublished: {Rows: 3, Oldest: since.Add(time.Hour)}}, Slow: "other"}, ""},
		"nobody else is behind": {retention.Result{Kept: map[retention.Kept]*retention.Count{retention.Unpublished: {Rows: 3, Oldest: since.Add(-time.Hour)}}}, ""},
		"another slot":          {retention.Result{Kept: map[retention.Kept]*retention.Count{retention.Unpublished: {Rows: 3, Oldest: since.Add(-time.Hour)}}, Slow: "other"}, "slot other has not confirmed them"},
		"a gap":                 {retention.Result{Kept: map[retention.Kept]*retention.Count{retention.InGap: {Rows: 3, Oldest: since.Add(-time.Hour)}}}, "they may be missing in Kafka"},
		"no time":               {retention.Result{Kept: map[retention.Kept]*retention.Count{retention.Undated: {Rows: 3}}}, "their time column is null"},
	} {
		j := &Job{}
		j.stays.Store(staying([]*retention.Result{&test.result}, since))
		err := j.overdue()
		if (err != nil) != (test.want != "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestCleanupThatNeverSucceeds: an alert looks at the time of the last cleanup. So there is one also before the first.
func TestCleanupThatNeverSucceeds(t *testing.T) {
	t.Parallel()
	cfg := &config.Config{}
	cfg.Retention.Interval, cfg.Retention.Published = time.Millisecond, time.Hour
	dial := func(context.Context) (*pgx.Conn, error) {
		return nil, errors.New("nothing works")
	}
	j := &Job{Config: cfg, Log: zap.NewNop(), WALIsScarce: func() bool { return false }, Metrics: metrics.New(metrics.Options{Slot: "s"})}
	j.cleanUp(t.Context(), &job.Conn{Dial: dial}, job.Active)
	families, err := j.Metrics.Registry().Gather()
	if err != nil || !slices.ContainsFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == "walpost_cleanup_last_success_timestamp_seconds" }) {
		t.Errorf("no alert can tell: %v", err)
	}
}

// TestLongInterval checks that an interval of a day delays neither the first turn, nor a retry, nor partitions.
func TestLongInterval(t *testing.T) {
	t.Parallel()
	cfg := &config.Config{}
	cfg.Retention.Interval, cfg.Retention.Published = 24*time.Hour, time.Hour
	attempts := 0
	j := &Job{Config: cfg, Log: zap.NewNop(), Metrics: metrics.New(metrics.Options{Slot: "s"})}
	j.WALIsScarce = func() bool { attempts++; return true }
	periodic := j.Periodic()
	if periodic.Every > firstPause {
		t.Errorf("the first turn comes after %s", periodic.Every)
	}
	j.nextSweep = time.Now().Add(cfg.Retention.Interval)
	for i, want := range []time.Duration{maxPause, firstPause, 2 * firstPause} {
		turn := job.Turn{Role: job.Active, First: i == 1} // a takeover
		if _, err := periodic.Run(t.Context(), &turn); err != nil || turn.Next != want || attempts != i {
			t.Errorf("turn %d: %d sweeps, the next turn in %s, want %s: %v", i, attempts, turn.Next, want, err)
		}
	}
}
