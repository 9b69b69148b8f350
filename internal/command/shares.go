package command

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
)

// A polling relay can divide its aggregates into shares. Each share has its own cursor, gaps and quarantine, so a
// command runs one session for each share that it concerns. Every other relay has exactly one share.

// SharesOf returns the names of the shares, as walpost's tables have them.
func SharesOf(cfg *config.Config) []string {
	return checkpoint.Shares(cfg.Postgres.Slot, cfg.Postgres.Shares)
}

// ShareLabel returns "share 1 of 4" for the name of a share.
func ShareLabel(name string) string {
	_, share, of := checkpoint.ShareOf(name)
	return fmt.Sprintf("share %d of %d", share, of)
}

// SelectShares returns the shares for which selected is true. If there are none, it returns the first, in which the
// command then reports that there is nothing to do. A single share is returned without a query.
func (a *App) SelectShares(ctx context.Context, cfg *config.Config, selected func(conn *pgx.Conn, share string) (bool, error)) (shares []string, err error) {
	all := SharesOf(cfg)
	if len(all) == 1 {
		return all, nil
	}
	err = a.Run(ctx, cfg, Spec{Purpose: "shares"}, func(s *Session) error {
		for _, share := range all {
			if yes, err := selected(s.Conn, share); yes || err != nil { // the command meets the error again, and explains it
				shares = append(shares, share)
			}
		}
		return nil
	})
	if shares == nil {
		shares = all[:1]
	}
	return shares, err
}

// RunShares calls Run for each of the shares, as ForEachShare does.
func (a *App) RunShares(ctx context.Context, cfg *config.Config, shares []string, spec Spec, do func(*Session) error) error {
	if cfg.Postgres.Shares <= 1 {
		return a.Run(ctx, cfg, spec, do)
	}
	return a.ForEachShare(shares, func() error { return a.Run(ctx, cfg.ForShare(a.Share), spec, do) })
}

// ForEachShare sets Share and calls do for each share, also after an error. It returns all errors, each labelled with
// its share. The exit code is that of the first, except that any failure outranks Findings.
func (a *App) ForEachShare(shares []string, do func() error) error {
	defer func() { a.Share = "" }()
	var all Problems
	code := cli.OK
	for _, a.Share = range shares {
		err := do()
		if err == nil {
			continue
		}
		if code == cli.OK || code == cli.Findings {
			code = cli.ExitCode(err)
		}
		list, several := errors.AsType[Problems](err)
		if !several {
			list = Problems{err}
		}
		for _, p := range list {
			all = append(all, problem.New(ShareLabel(a.Share)+": "+p.Error(), problem.RemedyOf(p)))
		}
	}
	if all == nil {
		return nil
	}
	return &problem.Error{Code: code, Err: all}
}
