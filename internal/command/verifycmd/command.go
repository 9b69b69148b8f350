package verifycmd

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/verify"
)

// New returns the command "walpost verify".
func New(a *command.App) *cobra.Command {
	f := &Options{}
	cmd := &cobra.Command{
		Use:   "verify [flags]",
		Short: "Check that every event is in Kafka, once and in order",
		Long: `Compare the outbox tables with their topics. Each committed event must be in its topic
exactly once, with its key and payload, and in order within its aggregate. Of the
headers, only the event id is compared. verify changes nothing, and exits with 3 if an
event is wrong, is not yet published or cannot be checked. It exits with 2 if the
application deletes its rows, which leaves nothing to compare.

Without --from and --to, --settle skips only events that the relay has not confirmed.

A time is a date (2026-12-02), a timestamp (2026-12-02T14:00, UTC by default) or an age
(90m).`,
		Example: `  walpost verify --from 2026-12-02 --to 2026-12-03
  walpost verify --daily /var/lib/walpost/proven.jsonl
  walpost verify --from 24h -o json | jq .findings
  walpost verify --debezium connector.json --worker worker.properties`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runVerify(a, cmd, f) },
	}
	flags := cmd.Flags()
	addWindow(flags, f)
	flags.StringVar(&f.Daily, "daily", "", "check the whole days that this `file` does not list as verified, and append their fingerprints")
	flags.DurationVar(&f.Margin, "margin", 10*time.Minute, "allowance for long transactions, relay lag and clock skew")
	flags.StringVar(&f.TimeColumn, "time-column", "", "`column` with the time of a row; by default the column that the server fills from its clock, or else the commit time")
	flags.BoolVar(&f.Shared, "shared", false, "ignore records that other producers wrote to the topics")
	flags.StringArrayVar(&f.Trusted, "trust-replay", nil, "accept the replay with this `name` although the database has no record of it, as after a restore; repeatable")
	flags.StringVar(&f.TempDir, "temp-dir", "", "`directory` for temporary files; the system's by default")
	flags.DurationVar(&f.Wait, "wait", 10*time.Second, "how long to wait for the relay's confirmation")
	command.AddRelayFlags(cmd)
	cmd.AddCommand(newVerifyConsumerCommand(a))
	return cmd
}

// addWindow adds the flags that both forms of verify have.
func addWindow(flags *pflag.FlagSet, f *Options) {
	flags.StringVar(&f.From, "from", "", "check events from this `time` on")
	flags.StringVar(&f.To, "to", "", "check events before this `time`; by default, up to --settle ago")
	flags.DurationVar(&f.Settle, "settle", time.Minute, "skip events younger than this")
	flags.IntVar(&f.Limit, "limit", 20, "maximum number of findings to list of each kind")
}

// noteSettle tells an operator who has named no end that the newest events were not compared.
func noteSettle(a *command.App, cmd *cobra.Command, f *Options) {
	now := time.Now()
	if _, to, _ := f.Window(now); to.Equal(now.Add(-f.Settle)) && !cmd.Flags().Changed("settle") && !a.JSON() {
		a.Note("events from the last minute may be skipped; use --settle 0s to include them")
	}
}

func runVerify(a *command.App, cmd *cobra.Command, f *Options) error {
	cfg, err := a.Load(config.NeedPostgres | config.NeedSink)
	if err != nil {
		return err
	}
	if err := command.RequireOutboxTable(cfg, "there is nothing to compare Kafka with",
		problem.Do("%q reports gaps; aggregate_version lets consumers detect a missing event", walpost.Status)); err != nil {
		return err
	}
	if len(cfg.Kafka.Brokers) == 0 {
		return cli.UsageError("no brokers are configured", "set --brokers or WALPOST_BROKERS")
	}
	opt := verify.Options{
		Slot: cfg.Postgres.Slot, TimeColumn: cmp.Or(f.TimeColumn, cfg.Retention.TimeColumn), Margin: f.Margin, Shared: f.Shared, Limit: f.Limit, TempDir: f.TempDir,
		Whole: f.From == "" && f.To == "", Trusted: f.Trusted,
	}
	if opt.From, opt.To, err = f.Window(time.Now()); err != nil {
		return err
	}
	if f.Daily != "" {
		return CompareDays(cmd.Context(), a, cfg, f, opt)
	}
	result, err := CompareWindow(cmd.Context(), a, cfg, f, opt)
	if err != nil {
		return err
	}
	if len(result.Deleting) == 0 {
		noteSettle(a, cmd, f)
	}
	if result.HistoryEnd != nil {
		result.HistoryHint = historyHint(cmd, *result.HistoryEnd)
	}
	if err := printVerified(a, result); err != nil || result.Proven() {
		return err
	}
	if result.Uncomparable() {
		return cli.SilentExit(cli.Usage)
	}
	return cli.SilentExit(cli.Findings)
}

// historyHint repeats the operator's comparison from a later time.
func historyHint(cmd *cobra.Command, from time.Time) *problem.Remedy {
	kept := pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "from" {
			kept.AddFlag(f)
		}
	})
	again := walpost.VerifyFrom.With(from.Format(time.RFC3339Nano)).For(command.RepeatFlags(cmd, kept))
	return problem.Do("some of these rows are older than walpost's first start; only if another relay has published them, leave them out: %s", again)
}
