package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/health"
	"github.com/walpost/walpost/internal/ops"
)

// Each share is a cursor of its own. So a command does its work once for each share that it concerns.

// sharesOf are the names under which walpost's tables have what is kept for a relay: one, unless it has shares.
func sharesOf(cfg *config.Config) []string {
	return checkpoint.Shares(cfg.Postgres.Slot, cfg.Postgres.Shares)
}

// concerned are the shares for which has is true. Where there is none, the first one tells that there is nothing to do.
func (a *App) concerned(ctx context.Context, cfg *config.Config, has func(conn *pgx.Conn, share string) (bool, error)) (shares []string, err error) {
	conn, err := a.operatorConn(ctx, cfg, "shares")
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	for _, share := range sharesOf(cfg) {
		if yes, err := has(conn, share); yes || err != nil { // the command meets the error again, and explains it
			shares = append(shares, share)
		}
	}
	if shares == nil {
		shares = sharesOf(cfg)[:1]
	}
	return shares, nil
}

// inShares calls do for each share, also after an error. Meanwhile load gives the configuration of that share.
func (a *App) inShares(shares []string, do func() error) error {
	defer func() { a.share = "" }()
	var all ops.Problems
	code := cli.OK
	for _, a.share = range shares {
		err := do()
		if err == nil {
			continue
		}
		if code = cmp.Or(code, cli.ExitCode(err)); code == cli.Findings { // a failure is worse
			code = cli.ExitCode(err)
		}
		list, several := errors.AsType[ops.Problems](err)
		if !several {
			list = ops.Problems{err}
		}
		for _, p := range list {
			all = append(all, &ops.Problem{Text: inShare(a.share) + p.Error(), HintText: cli.Hint(p)})
		}
	}
	if all == nil {
		return nil
	}
	return &cli.Exit{Code: code, Err: all}
}

func inShare(name string) string {
	_, share, of := checkpoint.ShareOf(name)
	return fmt.Sprintf("share %d of %d: ", share, of)
}

// sharesReport is the JSON of status. Each of Shares is a cursorReport.
type sharesReport struct {
	reportHealth
	Shares []json.RawMessage `json:"shares"`
}

// sharesStatus shows the worst verdict, and then one share after the other.
func (a *app) sharesStatus(cmd *cobra.Command, cfg *config.Config) error {
	stdout, all := a.stdout, sharesReport{reportHealth: reportHealth{Healthy: true, Findings: []health.Finding{}, Problems: []reportProblem{}}}
	var out bytes.Buffer
	a.stdout = &out
	var worst *health.Verdict
	err := a.inShares(sharesOf(cfg), func() error {
		if a.share != sharesOf(cfg)[0] {
			_, _ = fmt.Fprintln(a.stdout)
		}
		found, err := a.statusOfOne(cmd)
		if found != nil && (worst == nil || found.Verdict.Severity.Worse(worst.Severity)) {
			worst = &found.Verdict
			all.Verdict = *worst
			all.Verdict.Text += " (" + strings.TrimSuffix(inShare(a.share), ": ") + ")"
		}
		if !a.json() {
			return err
		}
		var one sharesReport
		if json.Unmarshal(out.Bytes(), &one) == nil {
			all.Shares = append(all.Shares, bytes.Clone(out.Bytes()))
		}
		all.Healthy = all.Healthy && one.Healthy
		for _, p := range one.Problems {
			p.Text = inShare(a.share) + p.Text
			all.Problems = append(all.Problems, p)
		}
		for _, f := range one.Findings {
			f.Text = inShare(a.share) + f.Text
			all.Findings = append(all.Findings, f)
		}
		out.Reset()
		return err
	})
	if a.stdout = stdout; !a.json() && worst != nil {
		_, printErr := fmt.Fprintf(stdout, "%s\n\n%s", cli.OneLine(all.Verdict.Text), &out)
		return cmp.Or(printErr, err)
	}
	if all.Shares == nil {
		return err
	}
	return cmp.Or(cli.WriteJSON(stdout, all), err)
}

// inShares does what a command on the quarantine asks for in the shares that have the selected events. list and export read all shares themselves.
func (r *quarantineRun) inShares(ctx context.Context, do func() error) error {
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
	if len(shares) > 1 && (r.flags.hasKey || r.flags.payload != "") {
		return cli.UsageError("--key and --payload are for one event", "name its number alone")
	}
	return r.app.inShares(shares, inAnyOf(len(shares), do))
}

// inAnyOf is do for so many shares, where it is enough that one of them has selected events. Those of another one may have left the
// quarantine while the command was at work.
func inAnyOf(shares int, do func() error) func() error {
	return func() error {
		err := do()
		if errors.Is(err, errNothingSelected) {
			if shares--; shares > 0 {
				return nil
			}
		}
		return err
	}
}

// recoverShares gives gaps up in the shares that have them.
func (a *app) recoverShares(cmd *cobra.Command, cfg *config.Config, f recoverFlags) error {
	owners := make(map[int64]string)
	shares, err := a.concerned(cmd.Context(), cfg, func(conn *pgx.Conn, share string) (named bool, err error) {
		gaps, err := checkpoint.OpenGaps(cmd.Context(), conn, share)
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
	return a.inShares(shares, func() error {
		own := f
		own.Gaps = slices.DeleteFunc(slices.Clone(f.Gaps), func(id int64) bool { return owners[id] != a.share })
		return a.recover(cmd, own)
	})
}

// warnOfOtherShares tells an operator whose shell has another number of shares than the relay.
func (a *App) warnOfOtherShares(ctx context.Context, conn *pgx.Conn, name string) (warned bool) {
	cursor, _, of := checkpoint.ShareOf(name)
	all, _ := checkpoint.Cursors(ctx, conn) // the command itself tells of a server that does not answer
	for _, other := range all {
		if same, _, was := checkpoint.ShareOf(other); same == cursor && was != of && !slices.Contains(all, name) {
			a.warn(fmt.Sprintf("cursor %q was made with --shares %d, and not %d", cursor, was, of), fmt.Sprintf("give --shares %d", was))
			return true
		}
	}
	return false
}
