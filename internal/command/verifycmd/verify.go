package verifycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot"
)

// WithLostSlot adds the gap of an invalidated or missing slot, unless a relay has recorded it.
func WithLostSlot(ctx context.Context, conn *pgx.Conn, name string, gaps []checkpoint.Gap) ([]checkpoint.Gap, error) {
	if slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool {
		return g.To == 0 && (g.Reason == checkpoint.SlotLost || g.Reason == checkpoint.SlotMissing)
	}) {
		return gaps, nil
	}
	info, err := slot.Inspect(ctx, conn, name)
	if err != nil {
		return nil, err
	}
	left, err := checkpoint.Read(ctx, conn, name)
	if err != nil {
		return nil, err
	}
	if gap := gapOfSlot(info, left, conn.Config().Database); gap != nil {
		gaps = append(gaps, *gap)
	}
	return gaps, nil
}

// gapOfSlot returns nil if the slot is sound or not expected to exist: another tool may have written the topics, a
// standby has its own slots, and "walpost slot drop" leaves a checkpoint without a publication.
func gapOfSlot(info *slot.Info, left *checkpoint.Checkpoint, database string) *checkpoint.Gap {
	broken := slot.CheckSlot(info, database)
	reason := continuity.SlotGoneReason(broken)
	expected := !info.InRecovery && left.Known() && left.Publication != ""
	if reason == "" || reason == checkpoint.SlotMissing && !expected {
		return nil
	}
	gap := continuity.SlotGone(cmp.Or(left, &checkpoint.Checkpoint{}), reason, broken.Error())
	gap.NotedAt = time.Now()
	return &gap
}

// olderSQL looks for a transaction that may still commit rows with an earlier time. Without pg_read_all_stats, a role sees
// only when its own have begun.
const olderSQL = `
select exists (select from pg_stat_activity where datname = current_database() and backend_type = 'client backend' and backend_xid is not null and xact_start < $1)
    or exists (select from pg_prepared_xacts where database = current_database() and prepared < $1)`

// DayEnded returns an error while the day before end can still get events, because a proven day is never compared
// again.
func DayEnded(ctx context.Context, conn *pgx.Conn, end time.Time) error {
	var older bool
	if err := conn.QueryRow(ctx, olderSQL, end).Scan(&older); err != nil {
		return pg.Describe(err)
	}
	if !older {
		return nil
	}
	return &problem.Error{
		Code: cli.Findings, Err: fmt.Errorf("a transaction from before %s is still open, and may add events to the day before", end.Format(time.DateOnly)),
		HintText: "run this again when it has ended; pg_stat_activity and pg_prepared_xacts show it",
	}
}

// VerifyOptions are the options of verify.
type VerifyOptions struct {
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
func (f *VerifyOptions) Window(now time.Time) (from, to time.Time, err error) {
	for _, t := range []struct {
		name, text string
		into       *time.Time
	}{{"--from", f.From, &from}, {"--to", f.To, &to}} {
		if t.text == "" {
			continue
		}
		if *t.into, err = config.ParseTime(t.text, now); err != nil {
			return from, to, cli.UsageError(t.name+": "+err.Error(), "write 2026-12-02T14:00, in UTC or with a zone, or how long ago: 90m")
		}
	}
	if newest := now.Add(-f.Settle); to.IsZero() || to.After(newest) {
		to = newest
	}
	if !from.IsZero() && !from.Before(to) {
		return from, to, cli.UsageError("--from is not before --to", "exchange them; the newest events are left out for --settle")
	}
	return from, to, nil
}

// windowOn is window by the server's clock, which has given the rows their times. This machine's may be hours behind.
func (f *VerifyOptions) windowOn(ctx context.Context, conn *pgx.Conn) (from, to time.Time, err error) {
	now, err := verify.ServerTime(ctx, conn)
	if err != nil {
		return from, to, err
	}
	return f.Window(now)
}

// IsProven reports whether the comparison proves that every event is in Kafka.
func IsProven(r *verify.Report, gaps []checkpoint.Gap) bool {
	return len(gaps) == 0 && !r.Wrong() && len(r.Deleting) == 0
}

var verifySpec = command.Spec{Purpose: "verify", Server: command.Newest, Direct: true}

// VerifyWindow compares one window, and gives the open gaps, too.
func VerifyWindow(ctx context.Context, a *command.App, cfg *config.Config, f *VerifyOptions, opt verify.Options) (report *verify.Report, gaps []checkpoint.Gap, err error) {
	err = a.Run(ctx, cfg, verifySpec, func(s *command.Session) (err error) {
		report, gaps, err = compareWindow(ctx, s, f, opt)
		return err
	})
	return report, gaps, err
}

func compareWindow(ctx context.Context, s *command.Session, f *VerifyOptions, opt verify.Options) (_ *verify.Report, _ []checkpoint.Gap, err error) {
	conn, cfg := s.Conn, s.Config
	if f.Daily != "" {
		if err := DayEnded(ctx, conn, opt.To); err != nil {
			return nil, nil, err
		}
	} else if opt.From, opt.To, err = f.windowOn(ctx, conn); err != nil {
		return nil, nil, err
	}
	if opt.PublishedBefore, opt.Behind, err = s.PublishedBefore(ctx, f.Wait); err != nil {
		return nil, nil, err
	}
	if xid := opt.PublishedBefore; !opt.Behind && xid != "" && !strings.Contains(xid, ":") { // a cursor gives a snapshot, which is exact
		opt.Confirmed = func(ctx context.Context) (string, error) {
			return command.WhileActive(ctx, conn, cfg.Postgres.Slot, f.Wait, slot.ConfirmedSeen)
		}
	}
	report, err := Compare(ctx, s, opt)
	if err != nil {
		return nil, nil, err
	}
	gaps, err := checkpoint.OpenGaps(ctx, conn, cfg.Postgres.Slot)
	if err == nil && cfg.Source != config.SourcePoll {
		gaps, err = WithLostSlot(ctx, conn, cfg.Postgres.Slot, gaps)
	}
	if err == nil {
		report.GivenUp, err = checkpoint.GivenUpSince(ctx, conn, cfg.Postgres.Slot, report.From)
	}
	if err != nil {
		return nil, nil, s.RequireReadableStore(err)
	}
	return report, gaps, nil
}

// Compare reads the tables and the topics. It needs the session's connection for itself.
func Compare(ctx context.Context, s *command.Session, opt verify.Options) (*verify.Report, error) {
	translation, err := s.Translation(ctx)
	if err != nil {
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
	report, err := wire.Compare(ctx, s.Config, s.ReadFile, s.Conn, translation, opt)
	progress.End()
	if err != nil {
		return nil, s.RequireReadableStore(err)
	}
	return report, nil
}

// MendPending says what publishes the events that wait. That is "walpost drain" only as long as they can come from the slot.
func MendPending(ctx context.Context, a *command.App, cfg *config.Config, r *verify.Report) string {
	if polls := cfg.Source == config.SourcePoll; polls || r.Counts[verify.Pending] == 0 {
		return PendingMend(polls, nil)
	}
	var broken error
	_ = a.Run(ctx, cfg, verifySpec, func(s *command.Session) error { // after a failure the advice is drain, which checks the slot itself
		info, err := slot.Inspect(ctx, s.Conn, cfg.Postgres.Slot)
		if err == nil {
			broken = slot.CheckSlot(info, s.Conn.Config().Database)
		}
		return err
	})
	return PendingMend(false, broken)
}

// PendingMend is that for a relay that polls, or for a slot of which broken says why no relay can stream from it.
func PendingMend(polls bool, broken error) string {
	switch {
	case polls:
		return "walpost run, if no relay runs: it publishes what waits"
	case errors.Is(broken, slot.ErrLost), errors.Is(broken, slot.ErrNotFound):
		return "walpost recover"
	case broken != nil:
		return "walpost status, which says why no relay can use the slot"
	}
	return "walpost drain"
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

// IsUncomparable says that verify has found nothing wrong, and has proven nothing either.
func IsUncomparable(r *verify.Report, gaps []checkpoint.Gap) bool {
	return len(r.Deleting) > 0 && len(gaps) == 0 && !r.Wrong()
}
