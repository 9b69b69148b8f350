package verifycmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/verify"
)

func newVerifyConsumerCommand(a *command.App) *cobra.Command {
	f, opt := &Options{}, verify.ConsumerOptions{}
	cmd := &cobra.Command{
		Use:   "consumer --name NAME --in-topic TOPIC [flags]",
		Short: "Check that a consumer has processed every event",
		Long: `Read the topics and look up each event in the consumer's processed_events table. For
this command, --dsn names the consumer's database. It changes nothing, and exits with 3
if an event was not applied.`,
		Example: `  walpost verify consumer --name billing --in-topic outbox.event.order --from 24h`,
		Args:    command.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return verifyConsumer(a, cmd, f, opt) },
	}
	flags := cmd.Flags()
	flags.StringVar(&opt.Name, "name", "", "the consumer's name in its tables, usually its group id")
	flags.StringSliceVar(&opt.Topics, "in-topic", nil, "`topics` that the consumer reads")
	flags.StringVar(&opt.Schema, "schema", "public", "schema of the consumer's tables")
	flags.BoolVar(&opt.ByVersion, "by-version", false, "the consumer stores a version per aggregate instead of event ids")
	flags.BoolVar(&opt.AnyID, "any-id", false, "the consumer accepts event ids that are not UUIDs")
	addWindow(flags, f)
	command.AddRelayFlags(cmd)
	return cmd
}

// consumerFindings are in the order in which the summary prints them.
var consumerFindings = []struct {
	kind       verify.Kind
	text, mend string
}{
	{verify.Unprocessed, "are not processed", "check --name, and let the consumer run. If its group has passed these events: " + command.EarlierEffect +
		". Reset the group only to an offset from which on no unprocessed event has had its effect. " +
		"If later versions wait for events that have had theirs, see continue_at_first in docs/reference/consumer-repairs.md"},
	{verify.Parked, "are parked", "the columns reason and error of parked_events show why the event is parked"},
	{verify.Stale, "had no effect, because their aggregates were at newer versions", command.EarlierEffect +
		", and apply a missing effect manually; for a consumer that stores no ids, add --by-version"},
	{verify.Unproven, "are older than the ids that the consumer retains", "check a later period with --from"},
}

func verifyConsumer(a *command.App, cmd *cobra.Command, f *Options, opt verify.ConsumerOptions) error {
	if opt.Name == "" || len(opt.Topics) == 0 {
		return cli.UsageError("--name and --in-topic are required", "to list the consumer names: select distinct consumer from processed_events")
	}
	cfg, err := a.Load(config.NeedPostgres | config.NeedSink)
	if err != nil {
		return err
	}
	if opt.From, opt.To, err = f.Window(time.Now()); err != nil {
		return err
	}
	report, err := CompareConsumer(cmd.Context(), a, cfg, opt, f.Limit)
	if err != nil {
		return err
	}
	if report.Events == 0 && report.Records > 0 {
		return cli.UsageError("none of the "+words.Thousands(report.Records)+" records has a UUID in its id header",
			"name topics that walpost or Debezium's event router writes; for ids that are not UUIDs, add --any-id")
	}
	noteSettle(a, cmd, f)
	if err := printConsumer(a, report, &opt); err != nil || !report.Wrong() {
		return err
	}
	return cli.SilentExit(cli.Findings)
}

func printConsumer(a *command.App, r *verify.Report, opt *verify.ConsumerOptions) error {
	var others []string
	processed, mends := r.Events, make(map[verify.Kind]string)
	for _, c := range consumerFindings {
		if n := r.Counts[c.kind]; n > 0 {
			others, processed, mends[c.kind] = append(others, words.Thousands(n)+" "+c.text), processed-n, c.mend
		}
	}
	for _, s := range r.Settled {
		others, processed = append(others, fmt.Sprintf("%s were discarded by %s: '%s'", words.Thousands(s.Events), s.By, cli.SingleSpaced(s.Reason))), processed-s.Events
	}
	if n := r.Records - r.Events; n > 0 {
		others = append(others, words.Thousands(n)+" more records are not events")
	}
	if r.Cut {
		others = append(others, "Kafka has removed older records, which are not compared")
	}
	text := fmt.Sprintf("%s Kafka has %s records of events; consumer %s has processed %s", windowText(r), words.Thousands(r.Events), opt.Name, words.Thousands(processed))
	text = strings.Join(append([]string{text}, others...), "; ") + "."
	if a.JSON() {
		out := verifiedJSON(a, r, false, nil, text)
		for i := range out.Findings {
			out.Findings[i].Mend = mends[r.Findings[i].Kind]
		}
		return cli.WriteJSON(a.Stdout, out)
	}
	if err := a.Say(text); err != nil {
		return err
	}
	if err := printFindings(a, r.Findings); err != nil {
		return err
	}
	var fixes []fix
	for _, c := range consumerFindings {
		if r.Counts[c.kind] > 0 {
			fixes = append(fixes, fix{string(c.kind), problem.Plain(c.mend)})
		}
	}
	return printFixes(a, fixes, true)
}
