package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/internal/setup"
	"github.com/walpost/walpost/internal/tablecheck"
	"github.com/walpost/walpost/internal/wire"
)

// everything is what `walpost run` needs.
const everything = config.NeedPostgres | config.NeedSink

func newConfigCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Show and validate the configuration",
		Args:  noCommand,
		RunE:  showHelp,
	}
	cmd.AddCommand(newConfigPrintCommand(a), newConfigValidateCommand(a), newConfigReferenceCommand(a))
	return cmd
}

func newConfigPrintCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "print [flags]",
		Short: "Print each setting and its source, with secrets masked",
		Example: `  walpost config print
  walpost config print --slot orders -o json
  WALPOST_BROKERS=kafka:9092 walpost config print --config /etc/walpost.yaml`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := a.load(cmd, 0)
			if err != nil {
				return err
			}
			return a.printConfig(cfg)
		},
	}
	addRelayFlags(cmd)
	return cmd
}

func (a *app) printConfig(cfg *config.Config) error {
	settings := cfg.Settings()
	if a.json() {
		return cli.WriteJSON(a.stdout, struct {
			File     string           `json:"file"`
			Settings []config.Setting `json:"settings"`
		}{cfg.File, settings})
	}
	table := cli.NewTable(a.stdout)
	for _, s := range settings {
		table.Row(s.Name, s.Text(), "# "+s.Origin)
	}
	return table.Flush()
}

func newConfigValidateCommand(a *app) *cobra.Command {
	var connect bool
	cmd := &cobra.Command{
		Use:   "validate [flags]",
		Short: "Check the configuration for errors",
		Long: `Check the configuration as "walpost run" would, without connecting to anything unless
you pass --connect. "walpost check" also checks privileges, the slot and Kafka.`,
		Example: `  walpost config validate
  walpost config validate --connect --config /etc/walpost.yaml`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := a.load(cmd, everything)
			if err != nil {
				return err
			}
			if connect {
				if err := a.checkTables(cmd.Context(), cfg); err != nil {
					return err
				}
			}
			next := ""
			if connect {
				next = a.withFlags("walpost check")
			}
			if a.json() {
				return cli.WriteJSON(a.stdout, struct {
					Valid bool   `json:"valid"`
					File  string `json:"file"`
					Next  string `json:"next,omitempty"`
				}{true, cfg.File, next})
			}
			from := "no file"
			if cfg.File != "" {
				from = cfg.File
			}
			if connect {
				_, err = fmt.Fprintf(a.stdout, "the configuration is valid (%s) and fits the outbox tables; Kafka, privileges, publication and slot were not checked\nnext: %s\n", from, next)
				return err
			}
			_, err = fmt.Fprintf(a.stdout, "ok: the configuration is valid (%s)\n", from)
			return err
		},
	}
	addRelayFlags(cmd)
	cmd.Flags().BoolVar(&connect, "connect", false, "also check that the outbox tables and columns exist in PostgreSQL")
	return cmd
}

// checkTables looks at the outbox tables with the eyes of run.
func (a *App) checkTables(ctx context.Context, cfg *config.Config) error {
	check, err := rows.CheckTable(cfg)
	if err != nil {
		return &cli.Exit{Code: cli.Usage, Err: err}
	}
	opt := setup.Options{Tables: rows.SlotTables(cfg.Postgres.Tables), CheckTable: check, CheckIDs: tablecheck.CheckIDs(cfg)}
	if a.connector != nil {
		if err := a.connectorSetup(ctx, cfg, &opt); err != nil {
			return ops.Exit(err)
		}
	}
	at, err := wire.Postgres(cfg)
	if err != nil {
		return ops.Exit(err)
	}
	conn, err := pg.Connect(ctx, at, "walpost/validate")
	if err != nil {
		return ops.Exit(err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if err := setup.CheckTables(ctx, conn, opt); err != nil {
		return ops.Exit(err)
	}
	if column := cfg.Postgres.MarkColumn; column != "" {
		if err := setup.CheckMarked(ctx, conn, opt.Tables[0], column); err != nil {
			return ops.Exit(err)
		}
	}
	a.warnOfMapping(ctx, conn, cfg)
	return nil
}

func newConfigReferenceCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "reference",
		Short:   "List every setting with its flag, variable and default",
		Example: `  walpost config reference -o json`,
		Args:    noArgs,
		RunE: func(*cobra.Command, []string) error {
			if a.json() {
				return cli.WriteJSON(a.stdout, struct {
					Options []config.Entry `json:"options"`
				}{config.Reference()})
			}
			return a.printReference(config.Reference())
		},
	}
}

func (a *app) printReference(entries []config.Entry) error {
	group := ""
	for _, e := range entries {
		if e.Group != group {
			group = e.Group
			fmt.Fprintf(a.stdout, "## %s\n\n", group)
		}
		fmt.Fprintf(a.stdout, "%s (%s)\n    %s\n    ", e.Name, e.Kind, e.Help)
		if len(e.Values) > 0 {
			fmt.Fprintf(a.stdout, "one of %s\n    ", strings.Join(e.Values, ", "))
		}
		if e.Flag != "" {
			fmt.Fprintf(a.stdout, "%s, ", e.Flag)
		}
		fmt.Fprintf(a.stdout, "%s", e.Env)
		if e.Default != "" {
			fmt.Fprintf(a.stdout, ", default %s", e.Default)
		}
		if _, err := fmt.Fprint(a.stdout, "\n\n"); err != nil {
			return err
		}
	}
	return nil
}
