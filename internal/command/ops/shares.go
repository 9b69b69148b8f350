package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
)

// Each share is a cursor of its own, so a command does its work once for each share that it concerns.

// SharesOf are the names under which walpost's tables have what is kept for a relay: one, unless it has shares.
func SharesOf(cfg *config.Config) []string {
	return checkpoint.Shares(cfg.Postgres.Slot, cfg.Postgres.Shares)
}

// concerned are the shares for which has is true. Where there is none, the first one tells that there is nothing to do.
func (a *App) concerned(ctx context.Context, cfg *config.Config, has func(conn *pgx.Conn, share string) (bool, error)) (shares []string, err error) {
	conn, err := a.operatorConn(ctx, cfg, "shares")
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	for _, share := range SharesOf(cfg) {
		if yes, err := has(conn, share); yes || err != nil { // the command meets the error again, and explains it
			shares = append(shares, share)
		}
	}
	if shares == nil {
		shares = SharesOf(cfg)[:1]
	}
	return shares, nil
}

// InShares calls do for each share, also after an error. Meanwhile load gives the configuration of that share.
func (a *App) InShares(shares []string, do func() error) error {
	defer func() { a.Share = "" }()
	var all Problems
	code := cli.OK
	for _, a.Share = range shares {
		err := do()
		if err == nil {
			continue
		}
		if code = cmp.Or(code, cli.ExitCode(err)); code == cli.Findings { // a failure is worse
			code = cli.ExitCode(err)
		}
		list, several := errors.AsType[Problems](err)
		if !several {
			list = Problems{err}
		}
		for _, p := range list {
			all = append(all, &problem.Error{Text: InShare(a.Share) + p.Error(), HintText: problem.Hint(p)})
		}
	}
	if all == nil {
		return nil
	}
	return &problem.Error{Code: code, Err: all}
}

func InShare(name string) string {
	_, share, of := checkpoint.ShareOf(name)
	return fmt.Sprintf("share %d of %d: ", share, of)
}

// InShares does what a command on the quarantine asks for in the shares that have the selected events. list and export read all shares themselves.
func (r *QuarantineRun) inShares(ctx context.Context, do func() error) error {
	shares, err := r.app.concerned(ctx, r.cfg, func(conn *pgx.Conn, share string) (bool, error) {
		for _, number := range r.sel.Numbers { // also one that is held behind another, or discarded
			if q, err := checkpoint.ReadQuarantined(ctx, conn, share, number); q != nil || err != nil {
				return true, err
			}
		}
		events, _, err := checkpoint.CountQuarantined(ctx, conn, share, r.sel)
		return events > 0, err
	})
	if err != nil {
		return err
	}
	if len(shares) > 1 && (r.flags.HasKey || r.flags.Payload != "") {
		return cli.UsageError("--key and --payload are for one event", "name its number alone")
	}
	return r.app.InShares(shares, inAnyOf(len(shares), do))
}

// inAnyOf is do for so many shares, where it is enough that one of them has selected events. Those of another one may have left the
// quarantine while the command was at work.
func inAnyOf(shares int, do func() error) func() error {
	return func() error {
		err := do()
		if errors.Is(err, ErrNothingSelected) {
			if shares--; shares > 0 {
				return nil
			}
		}
		return err
	}
}

// warnOfOtherShares tells an operator whose shell has another number of shares than the relay.
func (a *App) warnOfOtherShares(ctx context.Context, conn *pgx.Conn, name string) (warned bool) {
	cursor, _, of := checkpoint.ShareOf(name)
	all, _ := checkpoint.Cursors(ctx, conn) // the command itself tells of a server that does not answer
	for _, other := range all {
		if same, _, was := checkpoint.ShareOf(other); same == cursor && was != of && !slices.Contains(all, name) {
			a.Warn(fmt.Sprintf("cursor %q was made with --shares %d, and not %d", cursor, was, of), fmt.Sprintf("give --shares %d", was))
			return true
		}
	}
	return false
}

// recoverShares gives gaps up in the shares that have them.
func (a *App) recoverShares(ctx context.Context, cfg *config.Config, f RecoverOptions, show func(RecoveryPlan) error) error {
	owners := make(map[int64]string)
	shares, err := a.concerned(ctx, cfg, func(conn *pgx.Conn, share string) (named bool, err error) {
		gaps, err := checkpoint.OpenGaps(ctx, conn, share)
		for _, g := range gaps {
			owners[g.ID], named = share, named || len(f.Gaps) == 0 || slices.Contains(f.Gaps, g.ID)
		}
		return named, err
	})
	if err != nil {
		return err
	}
	for _, id := range f.Gaps {
		if owners[id] == "" {
			return cli.UsageError(fmt.Sprintf("--gap %d: no share has such an open gap", id), `"walpost status" shows the gaps`)
		}
	}
	return a.InShares(shares, func() error {
		own := f
		own.Gaps = slices.DeleteFunc(slices.Clone(f.Gaps), func(id int64) bool { return owners[id] != a.Share })
		return a.Recover(ctx, own, show)
	})
}
