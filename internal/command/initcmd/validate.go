package initcmd

import (
	"context"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/source/setup"
)

// CheckTables checks the outbox tables as "walpost run" would, for "walpost config validate --connect".
func CheckTables(ctx context.Context, a *command.App, cfg *config.Config) error {
	return a.Run(ctx, cfg, command.Spec{Application: "walpost/validate", Server: command.AnyHost}, func(s *command.Session) error {
		if err := s.Outbox.Validate(); err != nil {
			return &problem.Error{Code: cli.Usage, Err: err}
		}
		selected, err := s.Outbox.Select(ctx, s.Conn)
		if err != nil {
			return err
		}
		opt := setup.Desired{Tables: selected.Candidates, CheckTable: s.Outbox.CheckTable, CheckIDs: tablecheck.CheckIDs(cfg)}
		if err := a.ConnectorSetup(ctx, cfg, &opt); err != nil {
			return err
		}
		if err := setup.CheckTables(ctx, s.Conn, opt); err != nil {
			return err
		}
		if column := cfg.Postgres.MarkColumn; column != "" {
			if err := setup.CheckMarked(ctx, s.Conn, opt.Tables[0], column); err != nil {
				return err
			}
		}
		if s.Connector == nil { // a connector maps the columns itself
			if err := tablecheck.CheckGenerated(ctx, s.Conn, cfg, opt.Tables); err != nil {
				return err
			}
			warnAll(s.App, tablecheck.Warnings(ctx, s.Conn, s.Config, opt.Tables))
		}
		return nil
	})
}
