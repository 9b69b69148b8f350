package verifycmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot/catalog"
)

// olderSQL looks for a transaction that may still commit rows with an earlier time. Without pg_read_all_stats, a role sees
// only when its own have begun.
const olderSQL = `
select exists (select from pg_stat_activity where datname = current_database() and backend_type = 'client backend' and backend_xid is not null and xact_start < $1)
    or exists (select from pg_prepared_xacts where database = current_database() and prepared < $1)`

// dayEnded returns an error while the day before end can still get events, because a proven day is never compared
// again.
func dayEnded(ctx context.Context, conn *pgx.Conn, end time.Time) error {
	var older bool
	if err := conn.QueryRow(ctx, olderSQL, end).Scan(&older); err != nil {
		return pg.Describe(err)
	}
	if !older {
		return nil
	}
	return &problem.Error{
		Code: cli.Findings, Err: fmt.Errorf("a transaction from before %s is still open, and may add events to the day before", end.Format(time.DateOnly)),
		Fix: problem.Plain("run this again when the transaction has finished; pg_stat_activity and pg_prepared_xacts show it"),
	}
}

// Options are the options of verify.
type Options struct {
	From, To       string
	TimeColumn     string
	Settle, Margin time.Duration
	Wait           time.Duration
	Shared         bool
	Limit          int
	Daily          string
	TempDir        string
	Trusted        []string
}

// Window gives the times between which events are compared; from may be zero.
func (f *Options) Window(now time.Time) (from, to time.Time, err error) {
	if from, to, err = command.ParseRange(f.From, f.To, now); err != nil {
		return from, to, err
	}
	if newest := now.Add(-f.Settle); to.IsZero() || to.After(newest) {
		to = newest
	}
	if !from.IsZero() && !from.Before(to) {
		return from, to, cli.UsageError("--from is not before --to", "swap the two values; without --to, the period ends --settle ago")
	}
	return from, to, nil
}

// windowOn is window by the server's clock, which has given the rows their times. This machine's may be hours behind.
func (f *Options) windowOn(ctx context.Context, conn *pgx.Conn) (from, to time.Time, err error) {
	now, err := verify.ServerTime(ctx, conn)
	if err != nil {
		return from, to, err
	}
	return f.Window(now)
}

// Result is the comparison of one window.
type Result struct {
	*verify.Report
	Gaps   []checkpoint.Gap // the open ones
	Source source.Source
	// PendingHint names the command that publishes the pending events, if there are any.
	PendingHint *problem.Remedy
	// HistoryHint names the command that verifies from HistoryEnd on, or is nil.
	HistoryHint *problem.Remedy
}

// Proven reports whether every event is known to be in Kafka.
func (r *Result) Proven() bool {
	return len(r.Gaps) == 0 && !r.Wrong() && len(r.Deleting) == 0 && len(r.LeftOut) == 0 && !r.SearchPending
}

// Uncomparable reports whether the comparison found nothing wrong and proved nothing either, because the application
// deletes its rows.
func (r *Result) Uncomparable() bool {
	return len(r.Deleting) > 0 && len(r.Gaps) == 0 && !r.Wrong() && len(r.LeftOut) == 0 && !r.SearchPending
}

// RecoverFirst reports whether "walpost recover" publishes what is missing, so that no replay should.
func (r *Result) RecoverFirst() bool {
	return slices.ContainsFunc(r.Gaps, func(g checkpoint.Gap) bool { return g.Reason != checkpoint.OldPrimary && r.Source.RecoverPublishes(g) })
}

// GapRemedy says what to do about one of the gaps.
func (r *Result) GapRemedy(g checkpoint.Gap) *problem.Remedy {
	if g.Unproven() && r.Counts[verify.Missing] > 0 {
		return problem.Do("first publish the missing events").Then("Then, %s", gaphint.Remedy(g))
	}
	if g.Reason == checkpoint.OldPrimary || gaphint.Unseen(g) != "" || g.Backfill.Ended() {
		return gaphint.Remedy(g)
	}
	return r.Source.GapRemedy(g)
}

var verifySpec = command.Spec{Purpose: "verify", Server: command.Newest, Direct: true}

// CompareWindow compares one window.
func CompareWindow(ctx context.Context, a *command.App, cfg *config.Config, f *Options, opt verify.Options) (result *Result, err error) {
	err = a.Run(ctx, cfg, verifySpec, func(s *command.Session) (err error) {
		result, err = compareInSession(ctx, s, f, opt)
		return err
	})
	return result, err
}

func compareInSession(ctx context.Context, s *command.Session, f *Options, opt verify.Options) (_ *Result, err error) {
	if f.Daily != "" {
		err = dayEnded(ctx, s.Conn, opt.To)
	} else {
		opt.From, opt.To, err = f.windowOn(ctx, s.Conn)
	}
	if err == nil && !opt.Whole {
		err = s.CheckTimeRange(ctx, opt.TimeColumn)
	}
	if err != nil {
		return nil, err
	}
	published, err := s.Source.Published(ctx, s.Conn, f.Wait)
	if err != nil {
		return nil, s.RequireReadableStore(err)
	}
	opt.PublishedBefore, opt.Behind, opt.Confirmed = published.Before, published.Behind, published.Recheck
	opt.SnapshotCondition = func(ctx context.Context, def *catalog.Definition) (string, error) {
		return snapshotCondition(ctx, s, def)
	}
	r := &Result{Source: s.Source}
	if r.Report, err = Compare(ctx, s, opt); err != nil {
		return nil, err
	}
	r.Gaps, err = checkpoint.OpenGaps(ctx, s.Conn, s.Config.Postgres.Slot)
	if err == nil {
		r.Gaps, err = s.Source.WithUnrecordedGap(ctx, s.Conn, r.Gaps)
	}
	if err == nil {
		r.GivenUp, err = checkpoint.GivenUpSince(ctx, s.Conn, s.Config.Postgres.Slot, r.From)
	}
	if err != nil && !pg.IsMissingTable(err) { // without walpost's tables, no gap is recorded
		return nil, s.RequireReadableStore(err)
	}
	if r.Counts[verify.Pending] > 0 {
		r.PendingHint = s.Source.PendingHint(ctx, func() (*pgx.Conn, error) { return s.ConnectAgain(ctx) })
	}
	return r, nil
}

// snapshotCondition returns a table's snapshot_condition. An invalid one is only a warning, because its columns may
// have been dropped since the snapshot.
func snapshotCondition(ctx context.Context, s *command.Session, def *catalog.Definition) (string, error) {
	condition, err := mapping.SnapshotCondition(ctx, s.Conn, s.Config, def)
	if _, invalid := catalog.Definite(err); invalid {
		s.Warn(err.Error()+", so the rows that it excluded count as missing", problem.Do("before you replay, verify again with --from and a time after %q", walpost.Init))
		return "", nil
	}
	return condition, err
}

// Compare reads the tables and the topics. It needs the session's connection for itself.
func Compare(ctx context.Context, s *command.Session, opt verify.Options) (*verify.Report, error) {
	if err := s.Outbox.Validate(); err != nil {
		return nil, command.StartExit(err)
	}
	progress, doing := cli.NewProgress(s.Stderr, nil), ""
	opt.Show = func(what string, done, of int64) {
		if what != doing {
			progress.End()
			progress, doing = cli.NewProgress(s.Stderr, nil), what
		}
		progress.Show(what, done, of)
	}
	report, err := wire.Compare(ctx, s.Config, s.ReadFile, s.Conn, s.Outbox, opt)
	progress.End()
	if err != nil {
		return nil, s.RequireReadableStore(err)
	}
	s.WarnOfLeftOut(report.LeftOut)
	return report, nil
}

// CompareConsumer looks the events of the topics up in a consumer's tables.
func CompareConsumer(ctx context.Context, a *command.App, cfg *config.Config, opt verify.ConsumerOptions, limit int) (report *verify.Report, err error) {
	err = a.Run(ctx, cfg, verifySpec, func(s *command.Session) error {
		kafka, err := s.KafkaScanner(ctx)
		if err != nil {
			return err
		}
		defer kafka.CloseIdle()
		progress := cli.NewProgress(a.Stderr, nil)
		defer progress.End()
		opt.Conn, opt.Kafka, opt.Limit = s.Conn, kafka, max(limit, 1)
		opt.Show = func(done, of int64) { progress.Show("records read", done, of) }
		report, err = verify.Consumer(ctx, opt)
		return err
	})
	return report, err
}
