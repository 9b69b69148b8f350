package configcmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/initcmd"
	"github.com/walpost/walpost/internal/config"
)

// New returns the command "walpost config".
func New(a *command.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Show and validate the configuration",
		Args:  command.NoCommand,
		RunE:  command.ShowHelp,
	}
	cmd.AddCommand(newConfigPrintCommand(a), newConfigValidateCommand(a), newConfigReferenceCommand(a))
	return cmd
}

func newConfigPrintCommand(a *command.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "print [flags]",
		Short: "Print each setting and its source, with secrets masked",
		Example: `  walpost config print
  walpost config print --slot orders -o json
  WALPOST_BROKERS=kafka:9092 walpost config print --config /etc/walpost.yaml`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := a.Load(0)
			if err != nil {
				return err
			}
			a.NoteUndecidedPublication(cfg)
			return printConfig(a, cfg)
		},
	}
	command.AddRelayFlags(cmd)
	return cmd
}

func printConfig(a *command.App, cfg *config.Config) error {
	settings := cfg.Settings()
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, struct {
			File     string           `json:"file"`
			Settings []config.Setting `json:"settings"`
		}{cfg.File, settings})
	}
	table := cli.NewTable(cli.Verbatim(a.Stdout))
	for _, s := range settings {
		table.Row(s.Name, s.Text(), "# "+s.Origin)
	}
	return table.Flush()
}

func newConfigValidateCommand(a *command.App) *cobra.Command {
	var connect bool
	cmd := &cobra.Command{
		Use:   "validate [flags]",
		Short: "Check the configuration for errors",
		Long: `Check the configuration as "walpost run" would, without connecting to anything unless
you pass --connect. "walpost check" also checks privileges, the slot and Kafka.`,
		Example: `  walpost config validate
  walpost config validate --connect --config /etc/walpost.yaml`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := a.Load(config.NeedPostgres | config.NeedSink)
			if err != nil {
				return err
			}
			if connect {
				if err := initcmd.CheckTables(cmd.Context(), a, cfg); err != nil {
					return err
				}
			}
			next := ""
			if connect {
				next = a.WithFlags(problem.Run(walpost.Check))
			}
			if a.JSON() {
				return cli.WriteJSON(a.Stdout, struct {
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
				_, err = fmt.Fprintf(a.Stdout, "the configuration is valid (%s) and fits the outbox tables; Kafka, privileges, publication and slot were not checked\nnext: %s\n", from, next)
				return err
			}
			_, err = fmt.Fprintf(a.Stdout, "ok: the configuration is valid (%s)\n", from)
			return err
		},
	}
	command.AddRelayFlags(cmd)
	cmd.Flags().BoolVar(&connect, "connect", false, "also check that the outbox tables and columns exist in PostgreSQL")
	return cmd
}

func newConfigReferenceCommand(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use:     "reference",
		Short:   "List every setting with its flag, variable and default",
		Example: `  walpost config reference -o json`,
		Args:    command.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if a.JSON() {
				return cli.WriteJSON(a.Stdout, struct {
					Options []config.Entry `json:"options"`
				}{config.Reference()})
			}
			return printReference(a, config.Reference())
		},
	}
}

func printReference(a *command.App, entries []config.Entry) error {
	group := ""
	for _, e := range entries {
		if e.Group != group {
			group = e.Group
			_, _ = fmt.Fprintf(a.Stdout, "## %s\n\n", group)
		}
		_, _ = fmt.Fprintf(a.Stdout, "%s (%s)\n    %s\n    ", e.Name, e.Kind, e.Help)
		if len(e.Values) > 0 {
			_, _ = fmt.Fprintf(a.Stdout, "one of %s\n    ", strings.Join(e.Values, ", "))
		}
		if e.Flag != "" {
			_, _ = fmt.Fprintf(a.Stdout, "%s, ", e.Flag)
		}
		_, _ = fmt.Fprintf(a.Stdout, "%s", e.Env)
		if e.Default != "" {
			_, _ = fmt.Fprintf(a.Stdout, ", default %s", e.Default)
		}
		if _, err := fmt.Fprint(a.Stdout, "\n\n"); err != nil {
			return err
		}
	}
	return nil
}
