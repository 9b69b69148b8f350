package locatecmd

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/record/route"
)

// locateFlags are the options of locate, and the flags that are parsed into them.
type locateFlags struct {
	Options
	aggregates, events []string // lists, so that a repeated flag is noticed
	from, consumerDSN  string
}

// New returns the command "walpost locate".
func New(a *command.App) *cobra.Command {
	f := &locateFlags{}
	cmd := &cobra.Command{
		Use:   "locate [flags]",
		Short: "Show where events are stuck, and the next step",
		Long: `Follow an aggregate or an event through the outbox, the quarantine, Kafka and, if you
name one, a consumer. locate changes nothing and needs no running relay. It exits with 3
if it finds no event, or if one is stuck, is under way or cannot be checked.`,
		Example: `  walpost locate --aggregate order/42 --consumer billing --consumer-dsn postgres://db/billing
  walpost locate --event 019c1c38-a47b-7224-bee6-9effcb570e91 --from 72h -o json`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runLocate(a, cmd, f) },
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&f.aggregates, "aggregate", nil, "follow this aggregate, given as `TYPE/ID`")
	flags.StringArrayVar(&f.events, "event", nil, "follow the event with this `id`")
	flags.StringVar(&f.from, "from", "24h", "search rows and records from this `time` on: a timestamp or an age")
	flags.StringSliceVar(&f.Topics, "in-topic", nil, "`topics` to search, where they cannot be derived")
	flags.StringVar(&f.TimeColumn, "time-column", "", "`column` with the time of a row, as for verify")
	flags.StringVar(&f.Consumer.Name, "consumer", "", "the consumer's `name` in its tables, usually its group id")
	flags.StringVar(&f.consumerDSN, "consumer-dsn", "", "the consumer's database; by default "+config.ConsumerDSNEnv+", or else --dsn")
	flags.StringVar(&f.Consumer.Schema, "schema", "public", "schema of the consumer's tables")
	flags.BoolVar(&f.Consumer.ByVersion, "by-version", false, "the consumer stores a version per aggregate instead of event ids")
	flags.BoolVar(&f.Consumer.AnyID, "any-id", false, "the consumer accepts event ids that are not UUIDs")
	command.AddRelayFlags(cmd)
	return cmd
}

// parse checks the flags and completes the options, except for the consumer's database.
func (f *locateFlags) parse(now time.Time) (err error) {
	if len(f.aggregates) > 1 || len(f.events) > 1 {
		return cli.UsageError("locate follows only one --aggregate or --event", "run it once for each")
	}
	aggregate := cmp.Or(f.aggregates...)
	f.Event = cmp.Or(f.events...)
	if (aggregate == "") == (f.Event == "") {
		return cli.UsageError("exactly one of --aggregate and --event is required", "for example --aggregate order/42")
	}
	if aggregate != "" {
		f.Aggregate, err = command.ParseAggregate(aggregate)
		if err != nil || f.Aggregate.ID == "" {
			return cli.UsageError(fmt.Sprintf("--aggregate: %q is not TYPE/ID", aggregate), "for example order/42")
		}
	}
	if f.Consumer.Name == "" && (f.consumerDSN != "" || f.Consumer.ByVersion || f.Consumer.Schema != "public") {
		return cli.UsageError("the consumer's options require --consumer", "to list the names: select distinct consumer from processed_events")
	}
	for _, topic := range f.Topics {
		if fault := route.TopicFault(topic, ""); fault != "" {
			return cli.UsageError("--in-topic: "+fault, route.TopicForm)
		}
	}
	f.From, err = config.ParseTime(f.from, now)
	if err != nil {
		return cli.UsageError("--from: "+err.Error(), "use a timestamp (2026-12-02T14:00, UTC by default) or an age (90m)")
	}
	if f.From.After(now) {
		return cli.UsageError("--from: "+f.From.UTC().Format(time.RFC3339)+" is in the future",
			"a time without a zone is in UTC: add the zone, or use an age such as 90m")
	}
	return nil
}

func runLocate(a *command.App, cmd *cobra.Command, f *locateFlags) error {
	if err := f.parse(time.Now()); err != nil {
		return err
	}
	cfg, err := a.Load(config.NeedPostgres | config.NeedSink)
	if err != nil {
		return err
	}
	if len(cfg.Kafka.Brokers) == 0 {
		return cli.UsageError("no brokers are configured", "set --brokers or WALPOST_BROKERS")
	}
	f.Consumer.Database, err = ConsumerDatabase(a, cfg, f.consumerDSN)
	if err != nil {
		return err
	}
	report, err := Locate(cmd.Context(), a, cfg, f.Options)
	if err != nil {
		return err
	}
	if err := printLocated(a, report, f.Consumer.Name); err != nil || report.Next == nil {
		return err
	}
	return cli.SilentExit(cli.Findings)
}

// ConsumerDatabase returns the database of the flag, of the environment, or of the outbox, whichever is set first.
func ConsumerDatabase(a *command.App, cfg *config.Config, dsn string) (*pgx.ConnConfig, error) {
	place := "--consumer-dsn"
	for _, variable := range a.Environ {
		if value, found := strings.CutPrefix(variable, config.ConsumerDSNEnv+"="); found && dsn == "" {
			place, dsn = config.ConsumerDSNEnv, value
		}
	}
	if dsn == "" {
		return connection.Postgres(cfg)
	}
	// The relay's token is for its own server and role, so it is not sent to this one.
	own, err := config.LoadDSN(place, dsn, config.Sources{Environ: a.Environ, ReadFile: a.ReadFile, Need: config.NeedSink})
	if err != nil {
		return nil, err
	}
	for _, w := range own.Warnings {
		a.Warn(w.Text, w.Remedy())
	}
	own.Postgres.Owners = cfg.Postgres.Owners
	return connection.Postgres(own)
}

func printLocated(a *command.App, r *Report, consumer string) error {
	var next, alternative string
	if r.Next != nil {
		next = a.WithFlags(&problem.Remedy{Steps: r.Next.Steps})
		alternative = strings.TrimPrefix(a.WithFlags(&problem.Remedy{Steps: r.Next.Alternatives}), "or")
		alternative = strings.TrimLeft(alternative, ", ")
	}
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, struct {
			*Report
			Next        *string `json:"next"`
			Alternative *string `json:"alternative"`
		}{r, words.NilIfEmpty(next), words.NilIfEmpty(alternative)})
	}
	var b strings.Builder // secrets are masked only within one write
	table := cli.NewTable(&b)
	if len(r.Events) == 0 {
		table.Row("No event was found.")
	} else {
		table.Row("version", "event", "written (UTC)", "Kafka", consumer)
	}
	for _, e := range r.Events {
		version := "-"
		if e.Version > 0 {
			version = strconv.FormatInt(e.Version, 10)
		}
		written := "unknown"
		if !e.Written.IsZero() {
			written = e.Written.Format("Jan 02 15:04")
		}
		table.Row(version, cmp.Or(e.Type, e.ID), written, e.Kafka.Text, e.Consumer.Text)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	searched := cmp.Or(strings.Join(r.Searched, ", "), "nothing")
	fmt.Fprintf(&b, "Searched since %s (--from): %s\n", r.From.Format(time.RFC3339), cli.OneLine(cli.Cut(searched)))
	if next != "" {
		fmt.Fprintln(&b, "Next:", cli.OneLine(next))
	}
	if alternative != "" {
		fmt.Fprintln(&b, "Or:", cli.OneLine(alternative))
	}
	_, err := fmt.Fprint(a.Stdout, b.String())
	return err
}
