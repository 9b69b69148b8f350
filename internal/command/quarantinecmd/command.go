package quarantinecmd

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
)

// New returns the command "walpost quarantine".
func New(a *command.App) *cobra.Command {
	f, onlyPayload := &Options{}, false
	cmd := &cobra.Command{
		Use:   "quarantine",
		Short: "Inspect and resolve events that cannot be published",
		Long: `The quarantine is walpost's dead-letter store, the table walpost.quarantine. It receives
events that Kafka refuses and rows that are not valid events. Later events of the same
aggregate and topic are blocked; all others keep flowing.

The running relay carries out these commands. If none is running, the next one does, or
the command itself with --offline.`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	sub := func(use, short, example string, args cobra.PositionalArgs, run func(ctx context.Context, args []string) error) *cobra.Command {
		c := &cobra.Command{Use: use, Short: short, Example: example, Args: args}
		c.RunE = func(cmd *cobra.Command, args []string) error {
			flags := cmd.Flags()
			f.HasToTopic, f.HasKey, f.HasPayload, f.OffersAll = flags.Changed("to-topic"), flags.Changed("key"), flags.Changed("payload"), flags.Lookup("all") != nil
			return run(cmd.Context(), args)
		}
		cmd.AddCommand(c)
		return c
	}
	inShares := func(do func(*Selected, context.Context) error) func(context.Context, []string) error {
		return func(ctx context.Context, args []string) error {
			return InShares(ctx, a, f, args, do)
		}
	}
	some := func(c *cobra.Command) {
		c.Flags().StringVar(&f.Topic, "in-topic", "", "select the events of this `topic`")
		c.Flags().BoolVar(&f.NoTopic, "without-topic", false, "select the events that have no known topic")
		c.Flags().StringVar(&f.Code, "code", "", "select the events with this `reason`, such as MESSAGE_TOO_LARGE")
	}
	acts := func(c *cobra.Command) {
		c.Flags().BoolVar(&f.Plan, "plan", false, "show what would happen without changing anything")
		c.Flags().DurationVar(&f.Wait, "wait", 30*time.Second, "how long to wait for the relay without progress")
		command.AddOfflineFlags(c, &f.Offline)
	}
	list := sub("list", "List refused events and how many events each one blocks", "  walpost quarantine list --code MESSAGE_TOO_LARGE", command.NoArgs,
		func(ctx context.Context, _ []string) error { return acrossShares(ctx, a, f, (*Selected).list) })
	some(list)
	list.Flags().IntVar(&f.Limit, "limit", 50, "maximum number of events to show")
	show := func(r *Selected, ctx context.Context) error {
		return showQuarantined(ctx, a, r, onlyPayload)
	}
	sub("show ID", "Show one event as it would have been sent", "  walpost quarantine show 17 --payload > event.json", cobra.ExactArgs(1), inShares(show)).
		Flags().BoolVar(&onlyPayload, "payload", false, "print only the payload")
	retry := sub("retry [ID...]", "Retry events, then publish the events that they block", "  walpost quarantine retry --all\n  walpost quarantine retry 17", cobra.ArbitraryArgs, inShares((*Selected).Retry))
	retry.Long = `Publish refused events after you have fixed the cause, followed in order by the events
that they block. Given its ID, retry also publishes a discarded event, after any newer
events of its aggregate.`
	some(retry)
	acts(retry)
	retry.Flags().BoolVar(&f.All, "all", false, "select all events")
	retry.Flags().BoolVar(&f.Overwrite, "overwrite", false, "allow a discarded event into a compacted topic, where it becomes the latest value of its key")
	discard := sub("discard ID...", "Give up events and unblock their aggregates", `  walpost quarantine discard 17 --reason "test data"`, cobra.ArbitraryArgs, inShares((*Selected).Discard))
	some(discard)
	acts(discard)
	discard.Long = `Give up an event so that later events of its aggregate are published. The event stays in
walpost.quarantine with your reason, and "walpost quarantine retry ID" can still publish
it, unless its row was too large.`
	discard.Flags().StringVar(&f.Reason, "reason", "", "reason, stored with the event")
	replace := sub("replace [ID...]", "Publish events with a different topic, key or payload",
		"  walpost quarantine replace 17 --payload event.json --reason \"too large\"\n  walpost quarantine replace --without-topic --to-topic orders --reason \"bad type\"",
		cobra.ArbitraryArgs, inShares((*Selected).Replace))
	some(replace)
	acts(replace)
	replace.Flags().StringVar(&f.ToTopic, "to-topic", "", "new `topic`, which must exist")
	replace.Flags().StringVar(&f.Key, "key", "", "new key of a single event; it also determines the partition")
	replace.Flags().StringVar(&f.Payload, "payload", "", "`file` with the new payload of a single event")
	replace.Flags().StringVar(&f.Reason, "reason", "", "reason, stored with the event")
	replace.Flags().StringVar(&f.OfType, "aggregate-type", "", "select the events with this aggregate_type header")
	replace.Flags().BoolVar(&f.Overwrite, "overwrite", false, "allow a move to or within a compacted topic, where an old event becomes the latest value of its key")
	replace.Long = `Publish refused events with a different topic, key or payload. Everything else,
including the headers, stays the same.`
	some(sub("export", "Print refused and blocked events as JSON lines", "  walpost quarantine export > events.jsonl", command.NoArgs,
		func(ctx context.Context, _ []string) error { return acrossShares(ctx, a, f, (*Selected).export) }))
	return cmd
}

// printList prints the result of list. elsewhere are the quarantines of other slots that no relay empties.
func printList(s *command.Session, summary checkpoint.QuarantineSummary, events []Event, elsewhere []*problem.Error) error {
	if s.JSON() {
		return cli.WriteJSON(s.Stdout, struct {
			Events int64   `json:"events"`
			Behind int64   `json:"held_behind"`
			List   []Event `json:"list"`
		}{summary.Events, summary.Behind, events})
	}
	if summary.Events == 0 && len(elsewhere) > 0 {
		return s.Say(fmt.Sprintf("%q has nothing in quarantine, but %s", s.Config.Postgres.Slot, elsewhere[0].Text))
	}
	if summary.Events == 0 {
		return s.Say("the quarantine is empty")
	}
	table := cli.NewTable(cli.Verbatim(s.Stdout))
	table.Row("ID", "SINCE", "REASON", "TOPIC", "KEY", "EVENT", "BLOCKED", "NEXT RETRY")
	for _, e := range events {
		table.Row(strconv.FormatInt(e.ID, 10), e.Since.Format(time.RFC3339), e.Reason, e.Topic, words.OrEmpty(e.Key), cli.Printable([]byte(e.EventID)), strconv.FormatInt(e.Behind, 10), e.NextTry)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(s.Stdout, "%s, %d blocked by earlier ones; %q shows the next step\n", words.Plural(summary.Events, "event"), summary.Behind, walpost.QuarantineShow)
	return err
}

func showQuarantined(ctx context.Context, a *command.App, r *Selected, onlyPayload bool) error {
	if onlyPayload {
		q, err := r.one(ctx)
		if err != nil {
			return err
		}
		value, err := r.valueOf(ctx, q)
		if err == nil {
			_, err = cli.Raw(a.Stdout).Write(value)
		}
		return err
	}
	e, q, err := r.Describe(ctx)
	if err != nil {
		return err
	}
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, e)
	}
	table := cli.NewTable(cli.Verbatim(a.Stdout))
	table.Row("state", e.State)
	table.Row("event", cli.Printable([]byte(e.EventID)))
	table.Row("table", e.Table)
	table.Row("position", fmt.Sprintf("%s, event %d of its transaction", e.Commit, e.Ordinal))
	table.Row("topic", e.Topic)
	if e.Key != nil {
		table.Row("key", *e.Key)
	}
	for _, h := range e.Headers {
		table.Row("header", h)
	}
	size := fmt.Sprintf("%d bytes; --payload prints it", e.Bytes)
	if q.Row {
		size = fmt.Sprintf("none: the row is not a valid event; --payload prints the row, %d bytes", e.Bytes)
	}
	if q.Reference != nil {
		size += ", from the outbox table"
	}
	table.Row("payload", size)
	table.Row("since", fmt.Sprintf("%s, %s", e.Since.Format(time.RFC3339), words.Plural(e.Attempts, "attempt")))
	if e.NextTry != "" {
		table.Row("next retry", e.NextTry)
	}
	table.Row("blocked", strconv.FormatInt(e.Behind, 10))
	table.Row("reason", cli.SingleSpaced(logging.Mask(e.Detail)))
	if e.Hint != "" {
		table.Row("what to do", logging.Mask(e.Hint))
	}
	return table.Flush()
}
