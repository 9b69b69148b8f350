package checkcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose/check"
	"github.com/walpost/walpost/internal/relay/health"
)

// New returns the command "walpost check".
func New(a *command.App) *cobra.Command {
	var beforeUpgrade, all bool
	cmd := &cobra.Command{
		Use:   "check [flags]",
		Short: "Check PostgreSQL, Kafka and the schema registry",
		Long: `Check everything that the relay needs: server settings, privileges, the outbox and its
mapping, publication and slot; each broker, ACLs, topics and certificates; the schema
registry. Each line is pass, warn or fail, with the value seen and a fix. On a terminal,
the lines that pass are shown only with --all.

It takes the options of "walpost run", changes nothing, and is safe beside a running
relay. It exits with 3 if a line fails.`,
		Example: `  walpost check --dsn postgres://walpost@db/shop --brokers kafka:9092
  walpost check --config /etc/walpost.yaml -o json
  walpost check --debezium connector.json --worker connect-distributed.properties`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := runCheck(a, cmd, beforeUpgrade, all || !cli.IsTerminal(a.Stdout))
			if err != nil && beforeUpgrade {
				a.Note("to upgrade without this check, set the Helm chart's value defaults.check.enabled=false")
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "also show the lines that pass, as when the output is not a terminal")
	cmd.Flags().BoolVar(&beforeUpgrade, "before-upgrade", slices.Contains(a.Environ, config.BeforeUpgradeEnv+"=true"),
		"check the topics in use, and only warn of rows without a valid topic and of a slot that another program holds ["+config.BeforeUpgradeEnv+"=true]")
	command.AddRelayFlags(cmd)
	return cmd
}

func runCheck(a *command.App, cmd *cobra.Command, beforeUpgrade, showPasses bool) error {
	cfg, err := a.Load(config.NeedPostgres | config.NeedSink)
	if err != nil {
		return err
	}
	_ = a.ChoosePublication(cmd.Context(), cfg) // an unreachable server is a finding
	opt := check.Options{Config: cfg, ReadFile: a.ReadFile, BeforeUpgrade: beforeUpgrade}
	if a.Connector != nil {
		opt.Connector = new(a.StartOptions(cfg, nil, zap.NewNop()))
	}
	report, err := check.Run(cmd.Context(), opt)
	if err != nil {
		return &problem.Error{Code: cli.Usage, Err: err}
	}
	lines := make([]jsonLine, len(report.Lines))
	for i, l := range report.Lines {
		report.Lines[i] = l.WithFlags(a.RelayFlags)
		lines[i] = jsonLine{report.Lines[i], l.Subject}
	}
	failed := report.Count(health.Fail) > 0
	if a.JSON() {
		err = cli.WriteJSON(a.Stdout, struct {
			OK         bool            `json:"ok"`
			Findings   []jsonLine      `json:"findings"`
			NotChecked []check.Skipped `json:"not_checked"`
		}{!failed, lines, report.NotChecked})
	} else {
		_, err = io.WriteString(a.Stdout, checkText(report, showPasses))
	}
	if err == nil && failed {
		return cli.SilentExit(cli.Findings)
	}
	return err
}

// jsonLine adds the subject to a finding's JSON.
type jsonLine struct {
	health.Finding
	Subject string `json:"subject,omitempty"`
}

// checkText groups the lines by part. A fix has a line of its own and is never wrapped, so that it can be pasted.
func checkText(report check.Report, showPasses bool) string {
	var b strings.Builder
	line := func(format string, args ...any) { _, _ = fmt.Fprintf(&b, format+"\n", args...) }
	for _, part := range []struct {
		health.Part
		title string
	}{{health.Postgres, "PostgreSQL"}, {health.Kafka, "Kafka"}, {health.Registry, "Schema registry"}, {health.Relay, "Relay"}} {
		title := part.title + "\n"
		for _, l := range report.Lines {
			if l.Part != part.Part || l.Severity == health.Pass && !showPasses {
				continue
			}
			text := l.Text
			if l.Subject != "" {
				text = l.Subject + ": " + text
			}
			line("%s  %s  %-20s  %s", title, l.Severity, l.Code, cli.OneLine(text))
			title = ""
			if l.Role != "" {
				line("        fix (as %s): %s", l.Role, cli.OneLine(l.Next.String()))
			} else if l.Next != nil {
				line("        fix: %s", cli.OneLine(l.Next.String()))
			}
			if remark := l.Hint.After(l.Next); remark != nil {
				line("        note: %s", cli.OneLine(remark.String()))
			}
		}
		var skipped []string
		for _, s := range report.NotChecked {
			if s.Part == part.Part {
				skipped = append(skipped, cli.OneLine(strings.TrimSpace(s.Code+" "+s.Subject)))
			}
		}
		if len(skipped) > 0 {
			if !showPasses { // no line of this part may have been shown
				b.WriteString(title)
				title = ""
			}
			line("  not checked: %s", strings.Join(skipped, ", "))
		}
		if title == "" {
			line("")
		}
	}
	line("%d pass, %d warn, %d fail, %d not checked", report.Count(health.Pass), report.Count(health.Warn), report.Count(health.Fail), len(report.NotChecked))
	if !showPasses && report.Count(health.Pass) > 0 {
		line("Add --all to see the checks that pass.")
	}
	return b.String()
}
