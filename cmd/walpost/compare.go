package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/process"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command/comparecmd"
	"github.com/walpost/walpost/internal/config"
)

func newOwnCompareCommand(a *app) *cobra.Command {
	return a.withComparison(&cobra.Command{
		Use:   "compare [flags]",
		Short: "Compare walpost's records with a hand-written relay's",
		Long: `Build walpost's records for new outbox rows, compare them with those that your running
relay publishes, and name the settings that remove the differences. It works before init
and changes nothing. If the table does not fit the mapping, it proposes one. The exit code
is 3 if records differ, or if nothing could be compared. For a connector's file, see
"walpost debezium compare".`,
		Example: `  walpost compare --table shop.events
  walpost compare --events 10000 --wait 10m -o json`,
		Args: noArgs,
	}, false)
}

func newCompareCommand(a *app) *cobra.Command {
	return a.withComparison(&cobra.Command{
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
			return oneFile(cmd, args)
		},
	}, true)
}

// withComparison gives a command the comparison's flags and action.
func (a *app) withComparison(cmd *cobra.Command, needsConnector bool) *cobra.Command {
	var opt comparecmd.Options
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return a.compareRecords(cmd, args, opt, needsConnector) }
	cmd.Flags().IntVar(&opt.Events, "events", 1000, "number of events to compare")
	cmd.Flags().DurationVar(&opt.Wait, "wait", 2*time.Minute, "time limit for the comparison")
	cmd.Flags().BoolVar(&opt.Payloads, "show-payloads", false, "show the part of a value that differs")
	addRelayFlags(cmd)
	return cmd
}

func (a *app) compareRecords(cmd *cobra.Command, args []string, opt comparecmd.Options, needsConnector bool) error {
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
	cfg, err := a.load(cmd, need)
	if needsConnector && a.Connector == nil {
		if _, err := a.load(cmd, 0); err == nil { // the missing file would supply the other settings
			return oneFile(cmd, nil)
		}
	}
	if err != nil {
		return err
	}
	process.CollectEarly()
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	result, err := comparecmd.Run(ctx, &a.App, cfg, opt)
	if err != nil {
		return err
	}
	if err := a.printComparison(result); err != nil {
		return err
	}
	if a.Connector == nil && result.Pending > 0 {
		a.Warn(words.Plural(result.Pending, "event")+" had no record, and could not be compared",
			problem.Plain("unless these rows are new or waiting for a retry, check whether the old relay skips them or sends them elsewhere"))
	}
	return a.comparisonError(result)
}

// comparisonError returns why a result does not prove that the records are equal, or nil.
func (a *app) comparisonError(r *comparecmd.Result) error {
	err := &problem.Error{Code: cli.Findings}
	switch {
	case r.Different() > 0 && a.Connector == nil:
		err.Text = fmt.Sprintf("%s of %s records differ from those in the topics", words.Thousands(r.Different()), words.Thousands(r.Compared))
		err.HintText = "merge the proposed settings into your configuration, and compare again; --show-payloads shows how values differ"
	case r.Different() > 0:
		err.Text = fmt.Sprintf("%s of %s records differ from Debezium's", words.Thousands(r.Different()), words.Thousands(r.Compared))
		err.HintText = "check the named settings against the running connector and its worker; --show-payloads shows how values differ"
	case r.Compared > 0:
		return nil
	case r.Pending > 0 && a.Connector != nil:
		err.Text = "nothing was compared: no record of Debezium's was found for " + words.Plural(r.Pending, "event")
		err.HintText = "check that the connector is running, and that the brokers, topics and table.field.event.id are its own; if it lags, increase --wait"
	default:
		err.Text = "nothing was compared: the slot had no event to publish"
		err.HintText = "compare while the application writes events and no long transaction is open, or increase --wait"
	}
	return err
}

func (a *app) printComparison(r *comparecmd.Result) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, r)
	}
	other, pending, setting := "Debezium", "no record was found, and Debezium has not confirmed them", "check"
	if a.Connector == nil {
		other, pending, setting = "old relay", "no record was found before the comparison ended", "setting"
	}
	t := cli.NewTable(cli.Verbatim(a.Stdout))
	if r.Compared > 0 {
		t.Row(a.equalRecords(r))
	}
	for _, topic := range slices.Sorted(maps.Keys(r.Topics)) {
		t.Row("  "+topic, fmt.Sprintf("%*s", len(words.Thousands(r.Equal)), words.Thousands(r.Topics[topic])))
	}
	if r.Pending > 0 {
		t.Row(words.Thousands(r.Pending) + " pending: " + pending)
	}
	if r.Unpublished > 0 {
		t.Row(words.Thousands(r.Unpublished) + " published by neither")
	}
	var added []string
	for _, d := range slices.Concat(r.Differences, r.Notes) {
		if d.Kind == "added_header" {
			added = append(added, cli.Printable([]byte(d.Header)))
			continue
		}
		e := d.Example
		place := cmp.Or(e.Topic, "no topic")
		if e.Offset >= 0 {
			place += fmt.Sprintf(", partition %d, offset %d", e.Partition, e.Offset)
		}
		t.Row("")
		t.Row(differenceTitle(d))
		if d.Explanation != "" {
			t.Row("  note", d.Explanation)
		}
		t.Row("  example", "event "+cmp.Or(cli.Printable([]byte(e.EventID)), "without id")+" in "+place)
		t.Row("  "+other, e.Debezium)
		t.Row("  walpost", e.Walpost)
		if d.Setting != "" {
			t.Row("  "+setting, d.Setting)
		}
	}
	if added != nil {
		t.Row("")
		t.Row("headers that only walpost sends: " + strings.Join(added, ", "))
	}
	return t.Flush()
}

func (a *app) equalRecords(r *comparecmd.Result) string {
	if a.Connector == nil {
		return fmt.Sprintf("%s of %s records equal those in the topics", words.Thousands(r.Equal), words.Thousands(r.Compared))
	}
	text := fmt.Sprintf("%s of %s records equal Debezium's in topic, partition, key, value and headers", words.Thousands(r.Equal), words.Thousands(r.Compared))
	if r.Varied > 0 {
		text += fmt.Sprintf("; %s more differ only in what varies between Debezium's own runs", words.Thousands(r.Varied))
	}
	return text
}

func differenceTitle(d *comparecmd.Difference) string {
	return strings.TrimSpace(d.Kind+" "+cli.Printable([]byte(d.Header))) + ": " + words.Plural(d.Count, "event")
}

// compareBriefly compares the unconfirmed events for the takeover's plan, whose result and exit code it leaves alone.
func (a *app) compareBriefly(cmd *cobra.Command, cfg *config.Config) {
	r, err := comparecmd.Run(cmd.Context(), &a.App, cfg, comparecmd.Options{Events: 1000, Wait: 5 * time.Second, Brief: true})
	if err == nil {
		err = a.comparisonError(r)
	}
	next := problem.Do("before the takeover, run %q", a.compareCommand(cmd, cfg))
	switch {
	case err == nil:
		a.Note(a.equalRecords(r))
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
