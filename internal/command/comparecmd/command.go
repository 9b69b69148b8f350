package comparecmd

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/process"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
)

// New returns the command "walpost compare".
func New(a *command.App) *cobra.Command {
	return withComparison(a, &cobra.Command{
		Use:   "compare [flags]",
		Short: "Compare walpost's records with a hand-written relay's",
		Long: `Build walpost's records for new outbox rows, compare them with those that your running
relay publishes, and name the settings that remove the differences. It works before init
and changes nothing. If the table does not fit the mapping, it proposes one. The exit code
is 3 if records differ, or if nothing could be compared. For a connector's file, see
"walpost debezium compare".`,
		Example: `  walpost compare --table shop.events
  walpost compare --events 10000 --wait 10m -o json`,
		Args: command.NoArgs,
	}, false)
}

// NewForDebezium returns the command "walpost debezium compare".
func NewForDebezium(a *command.App) *cobra.Command {
	return withComparison(a, &cobra.Command{
		Use:   "compare [FILE] [flags]",
		Short: "Compare walpost's records with a running Debezium's",
		Long: `Build walpost's records for the events in a temporary copy of the connector's slot, and
compare them with the records that Debezium publishes. Nothing is changed. It needs
Debezium's role, one free replication slot and READ on the topics. The exit code is 3 if
records differ, or if nothing could be compared. FILE can also come from --debezium.`,
		Example: `  walpost debezium compare connector.json --worker connect.properties
  walpost debezium compare connector.json --events 100000 --wait 1h -o json`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return command.OneFile(cmd, args)
		},
	}, true)
}

// withComparison gives a command the comparison's flags and action.
func withComparison(a *command.App, cmd *cobra.Command, needsConnector bool) *cobra.Command {
	var opt Options
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return compareRecords(a, cmd, args, opt, needsConnector)
	}
	cmd.Flags().IntVar(&opt.Events, "events", 1000, "number of events to compare")
	cmd.Flags().DurationVar(&opt.Wait, "wait", 2*time.Minute, "time limit for the comparison")
	cmd.Flags().BoolVar(&opt.Payloads, "show-payloads", false, "show the part of a value that differs")
	command.AddRelayFlags(cmd)
	return cmd
}

func compareRecords(a *command.App, cmd *cobra.Command, args []string, opt Options, needsConnector bool) error {
	if opt.Events <= 0 || opt.Wait <= 0 {
		return cli.UsageError("--events and --wait must be greater than zero", "use values such as --events 1000 --wait 2m")
	}
	if len(args) == 1 {
		if err := cmd.Flags().Set("debezium", args[0]); err != nil {
			return err
		}
	}
	need := config.NeedPostgres
	if needsConnector {
		need |= config.NeedSink
	}
	cfg, err := a.Load(need)
	if needsConnector && a.Connector == nil {
		if _, err := a.Load(0); err == nil { // the missing file would supply the other settings
			return command.OneFile(cmd, nil)
		}
	}
	if err != nil {
		return err
	}
	process.CollectEarly()
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	result, err := Run(ctx, a, cfg, opt)
	if err != nil {
		return err
	}
	if err := printComparison(a, result); err != nil {
		return err
	}
	if result.Pending > 0 && result.wording.skipsHint != "" {
		a.Warn(words.Plural(result.Pending, "event")+" had no record, and could not be compared", problem.Plain(result.wording.skipsHint))
	}
	return comparisonError(result)
}

// RunBriefly compares the unconfirmed events for the takeover's plan, whose result and exit code it leaves alone. whole
// is the command of a full comparison.
func RunBriefly(ctx context.Context, a *command.App, cfg *config.Config, whole walpost.Command) {
	r, err := Run(ctx, a, cfg, Options{Events: 1000, Wait: 5 * time.Second, Brief: true})
	if err == nil {
		err = comparisonError(r)
	}
	next := problem.Do("before the takeover, run %q", whole)
	switch {
	case err == nil:
		a.Note(equalRecords(r))
	case r == nil:
		a.Note(fmt.Sprintf("the records were not compared with Debezium's: %v; %s", err, next))
	case r.Compared == 0:
		a.Note(fmt.Sprintf("no unconfirmed record of Debezium's was found to compare; %s", next))
	default:
		var kinds []string
		for _, d := range r.Differences {
			kinds = append(kinds, differenceTitle(d))
		}
		a.Warn(fmt.Sprintf("%v (%s)", err, strings.Join(kinds, "; ")), next)
	}
	if r != nil && r.Pending > 0 {
		a.Note(words.Plural(r.Pending, "event") + " pending and not compared: no record was found, and Debezium has not confirmed them")
	}
}
