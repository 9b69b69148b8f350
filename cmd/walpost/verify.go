package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/verifycmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/observe/verify"
)

func newVerifyCommand(a *app) *cobra.Command {
	f := &verifycmd.Options{}
	cmd := &cobra.Command{
		Use:   "verify [flags]",
		Short: "Check that every event is in Kafka, once and in order",
		Long: `Compare the outbox tables with their topics. Each committed event must be in its topic
exactly once, with its key and payload, and in order within its aggregate. Headers are
not compared. verify changes nothing, and exits with 3 if an event is wrong, is not yet
published or cannot be checked. It exits with 2 if the application deletes its rows,
which leaves nothing to compare.

A time is a date (2026-12-02), a timestamp (2026-12-02T14:00, UTC by default) or an age
(90m).`,
		Example: `  walpost verify --from 2026-12-02 --to 2026-12-03
  walpost verify --daily /var/lib/walpost/proven.jsonl
  walpost verify --from 24h -o json | jq .findings
  walpost verify --debezium connector.json --worker worker.properties`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.verify(cmd, f) },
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
	addRelayFlags(cmd)
	cmd.AddCommand(newVerifyConsumerCommand(a))
	return cmd
}

// addWindow adds the flags that both forms of verify have.
func addWindow(flags *pflag.FlagSet, f *verifycmd.Options) {
	flags.StringVar(&f.From, "from", "", "check events from this `time` on")
	flags.StringVar(&f.To, "to", "", "check events before this `time`; by default, up to --settle ago")
	flags.DurationVar(&f.Settle, "settle", time.Minute, "skip events younger than this")
	flags.IntVar(&f.Limit, "limit", 20, "maximum number of findings to list of each kind")
}

// noteSettle tells an operator who has named no end that the newest events were not compared.
func (a *app) noteSettle(cmd *cobra.Command, f *verifycmd.Options) {
	now := time.Now()
	if _, to, _ := f.Window(now); to.Equal(now.Add(-f.Settle)) && !cmd.Flags().Changed("settle") && !a.JSON() {
		a.Note("events from the last minute may be skipped; use --settle 0s to include them")
	}
}

func (a *app) verify(cmd *cobra.Command, f *verifycmd.Options) error {
	cfg, err := a.load(cmd, config.NeedPostgres|config.NeedSink)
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
		return verifycmd.CompareDays(cmd.Context(), &a.App, cfg, f, opt, func(r *verifycmd.Result) (string, error) {
			return verified(r.Report, len(r.Gaps) > 0), a.printVerified(r)
		})
	}
	result, err := verifycmd.CompareWindow(cmd.Context(), &a.App, cfg, f, opt)
	if err != nil {
		return err
	}
	if len(result.Deleting) == 0 {
		a.noteSettle(cmd, f)
	}
	if result.HistoryEnd != nil {
		result.HistoryHint = historyHint(cmd, *result.HistoryEnd)
	}
	if err := a.printVerified(result); err != nil || result.Proven() {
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
	again := walpost.VerifyFrom.With(from.Format(time.RFC3339Nano)).For(repeatFlags(cmd, kept))
	return problem.Do("some of these rows are older than walpost's first start; only if another relay has published them, leave them out: %s", again)
}

// mendFinding says what to do about one. refill and pending are RecoverFirst and PendingHint of the result.
func mendFinding(f *verify.Finding, refill bool, pending *problem.Remedy) *problem.Remedy {
	const restoreOrder = "Consumers restore the order only if they check versions, and already know the aggregate or start at version 1"
	stays := problem.Do("no fix is possible: the record cannot be moved").Then(restoreOrder)
	again := replayEvents([]string{f.ID}, f.Last)
	switch f.Kind {
	case verify.Missing:
		if refill {
			return problem.Run(walpost.Recover)
		}
		return again
	case verify.Pending:
		return pending
	case verify.Changed, verify.WrongKey, verify.WrongTopic:
		return again
	case verify.WrongPartition:
		return stays
	case verify.OutOfOrder:
		return stays.Then("Possible causes: two transactions wrote this aggregate concurrently without locking it, " +
			"so commit order (Kafka) differs from insert order (the table); an operator moved the quarantined event").
			Or("or it was in quarantine during a backfill")
	case verify.Late:
		return problem.Do("do not replay it again: the event was missing or wrong and has been republished").Then(restoreOrder)
	case verify.Doubled:
		return problem.Do("check that the consumers deduplicate by id, because the duplicate cannot be removed from Kafka").
			Then("%q shows whether a protection is off, and docs/guarantees.md lists the other causes of duplicates", walpost.Status)
	case verify.UnknownReplay:
		return problem.Do("find out who writes to the topic").
			Or("only if you ran this replay, for example before a database restore: %s", walpost.VerifyTrustReplay.With(f.Run))
	case verify.SharedID:
		return problem.Do("give each event a unique id, and rewrite the events that consumers dropped as duplicates")
	case verify.Unproven:
		switch f.Why {
		case verify.WhyGone:
			return problem.Do("%s again; only walpost's own cleanup pauses while verify runs", walpost.Verify)
		case verify.WhyUntimed:
			return problem.Do("start the relay if it has never run; otherwise fill in the rows' timestamps, or set retention.time_column to another column")
		case verify.WhyIDs:
			return problem.Run(verifyFrom(f.Time))
		case verify.WhyRemoved:
			return problem.Do("these events can no longer be verified; to skip them: %s", verifyFrom(f.Until.Add(time.Second)))
		}
		return problem.Do("%s without --shared, if no other producer has written to the topics", walpost.Verify)
	case verify.Unbalanced:
		return problem.Do("%s with a window that ends earlier, if events were in flight; otherwise compare with the consumers", walpost.Verify)
	}
	if !f.Wider.IsZero() {
		return problem.Do("%s, which counts the rows that cleanup has deleted; otherwise find out who writes to the topic", verifyFrom(f.Wider))
	}
	return problem.Do("check whether another producer writes to the topic, the row was deleted or the database was restored; " +
		"--shared ignores other producers' records")
}

func verifyFrom(t time.Time) walpost.Command {
	return walpost.VerifyFrom.With(t.UTC().Format("2006-01-02T15:04:05"))
}

// replayFound is the command that publishes what is missing or wrong; nil: nothing is, or
// "walpost recover" comes first.
func replayFound(r *verify.Report, refill bool) *problem.Remedy {
	if refill || len(r.Replay) == 0 {
		return nil
	}
	return replayEvents(r.Replay, r.Overwrite)
}

func replayEvents(ids []string, overwrite bool) *problem.Remedy {
	replay := walpost.Replay
	for _, id := range ids {
		replay = replay.And(walpost.ReplayEvent.With(id))
	}
	if overwrite {
		replay = replay.And(walpost.ReplayOverwrite)
	}
	return problem.Run(replay)
}

// findingText names a kind, for one and for more.
func findingText(k verify.Kind) string {
	return map[verify.Kind]string{
		verify.Missing: "missing", verify.Pending: "not published yet", verify.Changed: "with a different payload", verify.WrongKey: "with a different key",
		verify.WrongTopic: "in another topic", verify.WrongPartition: "in the wrong partition for their key", verify.OutOfOrder: "out of order",
		verify.Doubled: "in Kafka more than once", verify.Unknown: "in Kafka without a row", verify.Unbalanced: "periods in which deleted rows and records differ",
		verify.UnknownReplay: "from a replay that is not recorded in the database",
		verify.SharedID:      "with the same id as another event (consumers treat them as duplicates)",
		verify.Late:          "published later, after newer events of their aggregates",
	}[k]
}

// windowText begins the sentence.
func windowText(r *verify.Report) string {
	to := r.To.UTC().Format(time.DateTime) + " UTC"
	if r.Later {
		return "Up to " + to + ", and in part after it,"
	}
	if r.From.IsZero() {
		return "Up to " + to
	}
	return "Between " + r.From.UTC().Format(time.DateTime) + " and " + to
}

// verified is the sentence. What an open gap had may be in no table.
func verified(r *verify.Report, gap bool) string {
	var b strings.Builder
	b.WriteString(windowText(r) + " ")
	other, events := "", r.Events // the events that an earlier clause has not counted
	if len(r.Deleting) > 0 {
		if b.WriteString(uncomparableText(r)); !gap && len(r.LeftOut) == 0 && r.Events == 0 && len(r.Counts) == 0 {
			return b.String() + "."
		}
		b.WriteString("; ")
		other = "other "
	}
	if len(r.LeftOut) > 0 {
		b.WriteString("the events of " + cli.SingleSpaced(words.FirstNames(r.LeftOut.Strings())) + " were not compared; ")
		other = "other "
	}
	if gap {
		b.WriteString("events may be missing, because a gap is open; ")
	}
	for i := range r.Findings {
		if f := &r.Findings[i]; f.Why == verify.WhyGone {
			fmt.Fprintf(&b, "it cannot be proven that every committed event is in its topic: %s rows without a record were deleted or updated during the comparison; ", words.Thousands(f.Deleted))
			other, events = "other ", events-f.Deleted
		} else if f.Why == verify.WhyUntimed {
			fmt.Fprintf(&b, "it cannot be proven that every committed event is in its topic: %s rows cannot be dated, have no record, and may have expired in Kafka or been excluded by a snapshot_condition; ", words.Thousands(f.Deleted))
			other, events = "other ", events-f.Deleted
		} else if f.Kind == verify.Unproven {
			fmt.Fprintf(&b, "it cannot be proven that every committed event is in its topic: the rows of %s are deleted, from %s to %s, and %s; ", words.Thousands(f.Deleted),
				f.Time.UTC().Format("2006-01-02 15:04:05"), f.Until.UTC().Format("2006-01-02 15:04:05"), map[verify.Why]string{
					verify.WhyIDs:     "their ids contain no timestamp (as UUIDv7 does) to assign them to this period",
					verify.WhyShared:  "other producers write to their topics, so records cannot be matched to these rows",
					verify.WhyRemoved: "their topics no longer retain all records of that period",
				}[f.Why])
			other = "other "
		}
	}
	var parts []string
	for _, k := range verify.Kinds {
		if n := r.Counts[k]; n > 0 && k != verify.Unproven && k != verify.Late {
			parts = append(parts, words.Thousands(n)+" "+findingText(k))
		}
	}
	late := r.Counts[verify.Late]
	switch {
	case events == 0 && (gap || len(r.Deleting) > 0 || r.Counts[verify.Unknown] > 0):
		b.WriteString("no " + other + "event is known")
	case gap:
		fmt.Fprintf(&b, "%s %sevents are known", words.Thousands(events), other)
	case events == 0:
		b.WriteString("no " + other + "event was committed")
	case events == 1:
		b.WriteString("1 " + other + "event was committed")
	default:
		fmt.Fprintf(&b, "%s %sevents were committed", words.Thousands(events), other)
	}
	switch {
	case len(parts) > 0:
		if late > 0 {
			parts = append(parts, words.Thousands(late)+" "+findingText(verify.Late))
		}
		b.WriteString("; verify found: " + strings.Join(parts, ", "))
	case events > 0:
		some := "every one"
		if len(r.Settled) > 0 {
			some = "with the exceptions that follow, each"
		} else if events == 1 {
			some = "it"
		}
		b.WriteString("; " + some + " is in its topic exactly once, under its key")
		if late > 0 || events > withoutOrder(r) {
			b.WriteString(", and in order per aggregate")
		}
		if late > 0 {
			fmt.Fprintf(&b, " except for %s in %s aggregates, which were published later, after newer ones", words.Thousands(late), words.Thousands(r.LateAggregates))
		}
	}
	if len(r.Apart) > 0 {
		b.WriteString("; the order was compared only within each table, not between the events of " + cli.SingleSpaced(strings.Join(r.Apart, " and ")))
	}
	for _, s := range r.Settled {
		text := map[string]string{
			"quarantined": "are in quarantine", "discarded": "were discarded", "replaced": "were published in modified form", "expired": "are older than their topics' retention",
			"compacted": "are not in a compacted topic, which has a newer event of their key", "kafka_only": fmt.Sprintf("are in Kafka but lost from the database (%q)", walpost.KafkaOnly),
			"outdated":  "are only in another topic, and their own is compacted and has a newer event of their key",
			"decided":   "were published from quarantine, possibly modified,",
			"excluded":  "predate the relay and are excluded by snapshot_condition",
			"unordered": "cannot be checked for order, because their table's sequence was restarted",
		}[s.What]
		if s.What == "repeated" {
			fmt.Fprintf(&b, "; %s are duplicated because %s", words.Thousands(s.Events), s.Reason)
			continue
		}
		fmt.Fprintf(&b, "; %s %s", words.Thousands(s.Events), text)
		if s.By != "" {
			b.WriteString(" by " + s.By)
		}
		if s.Reason != "" {
			fmt.Fprintf(&b, ": '%s'", cli.SingleSpaced(s.Reason))
		}
	}
	if r.Replayed > 0 {
		fmt.Fprintf(&b, "; %s more records come from replays (%q)", words.Thousands(r.Replayed), walpost.Replay)
	}
	if r.Mended > 0 {
		fmt.Fprintf(&b, "; %s records with a wrong payload, key or topic are still in Kafka, and a replay has republished their events", words.Thousands(r.Mended))
	}
	if len(r.Trusted) > 0 {
		b.WriteString("; these replays are accepted because of --trust-replay: " + cli.SingleSpaced(strings.Join(r.Trusted, ", ")))
	}
	if r.Deleted > 0 {
		fmt.Fprintf(&b, "; the rows of %s have since been deleted, and were checked against the ledger", words.Thousands(r.Deleted))
	}
	if r.Uncompared > 0 {
		fmt.Fprintf(&b, "; %s more records belong to another period according to their ids, and their rows are deleted", words.Thousands(r.Uncompared))
	}
	if r.Orderless > 0 {
		fmt.Fprintf(&b, "; the order of %s events was not compared, because their original order cannot be determined", words.Thousands(r.Orderless))
	}
	for _, what := range slices.Sorted(maps.Keys(r.Other)) {
		fmt.Fprintf(&b, "; %s %s were not compared", words.Thousands(r.Other[what]), what)
	}
	if r.NewerTopics != "" {
		b.WriteString("; " + cli.SingleSpaced(r.NewerTopics))
	}
	for _, g := range r.GivenUp {
		fmt.Fprintf(&b, "; gap %d of %s may have had events that are in no table, and was given up by %s: '%s'", g.ID, g.Noted.UTC().Format(time.DateTime), g.By, cli.SingleSpaced(g.Reason))
	}
	return b.String() + "."
}

// withoutOrder counts the events whose order was not compared, including those that have no record.
func withoutOrder(r *verify.Report) int64 {
	n := r.Orderless
	for _, s := range r.Settled {
		if slices.Contains([]string{"quarantined", "discarded", "expired", "compacted", "outdated", "excluded", "unordered"}, s.What) {
			n += s.Events
		}
	}
	return n
}

type reportVerified struct {
	From        *time.Time           `json:"from"` // null: from the beginning
	To          time.Time            `json:"to"`
	Events      int64                `json:"events"`
	Fingerprint string               `json:"fingerprint,omitempty"` // of the events' ids
	Records     int64                `json:"records"`
	Deleted     int64                `json:"deleted_rows"`       // among the events
	Uncompared  int64                `json:"uncompared_records"` // whose rows are deleted, and of another time
	Replayed    int64                `json:"replayed_records"`
	Mended      int64                `json:"mended_records"` // wrong ones, for which a replay has published a right copy
	Settled     []reportSettled      `json:"settled"`
	Counts      map[string]int64     `json:"counts"` // of findings, by kind
	Findings    []reportFinding      `json:"findings"`
	Replay      *string              `json:"replay"` // publishes what is missing or wrong, at most 1,000 events; null: nothing is, or "walpost recover" comes first
	Gaps        []admin.Gap          `json:"gaps"`   // open gaps: with one, nothing is proven
	GivenUp     []checkpoint.GivenUp `json:"gaps_given_up,omitempty"`
	Deleting    []string             `json:"application_deletes_from,omitempty"` // tables: with one, nothing is proven
	LeftOut     []string             `json:"tables_left_out,omitempty"`          // likewise
	HistoryEnd  *time.Time           `json:"history_ends_at,omitempty"`          // a --from that leaves out what another relay may have published
	Text        string               `json:"text"`
}

type reportSettled struct {
	What   string  `json:"what"`
	By     *string `json:"by"`
	Reason *string `json:"reason"`
	Events int64   `json:"events"`
}

type reportFinding struct {
	Kind      string     `json:"kind"`
	EventID   *string    `json:"event_id"`
	Table     *string    `json:"table"`
	Topic     *string    `json:"topic"`
	Partition *int32     `json:"partition"`
	Offset    *int64     `json:"offset"`
	Key       *string    `json:"key"`
	Time      time.Time  `json:"time"`
	Until     *time.Time `json:"until"`
	Surplus   int64      `json:"surplus"` // records more than deleted rows
	Deleted   int64      `json:"deleted_rows"`
	Why       *string    `json:"why"` // it cannot be proven: ids, shared, removed, gone, untimed
	Mend      string     `json:"mend"`
}

func (a *app) verifiedJSON(r *verify.Report, refill bool, pending *problem.Remedy, text string) reportVerified {
	out := reportVerified{
		To: r.To.UTC(), Events: r.Events, Records: r.Records, Deleted: r.Deleted, Uncompared: r.Uncompared, Replayed: r.Replayed, Mended: r.Mended,
		Settled: []reportSettled{}, Counts: make(map[string]int64), Findings: []reportFinding{}, Replay: known(a.WithFlags(replayFound(r, refill))), Deleting: r.Deleting, Text: text,
		LeftOut: r.LeftOut.Strings(), HistoryEnd: r.HistoryEnd,
	}
	if !r.From.IsZero() {
		out.From = new(r.From.UTC())
	}
	for _, s := range r.Settled {
		out.Settled = append(out.Settled, reportSettled{s.What, known(s.By), known(s.Reason), s.Events})
	}
	for k, n := range r.Counts {
		out.Counts[string(k)] = n
	}
	for i := range r.Findings {
		f := &r.Findings[i]
		one := reportFinding{
			Kind: string(f.Kind), EventID: known(f.ID), Table: known(f.Table), Topic: known(f.Topic), Key: known(f.Key), Time: f.Time.UTC(), Surplus: f.Events, Deleted: f.Deleted, Why: known(string(f.Why)),
			Mend: a.WithFlags(mendFinding(f, refill, pending)),
		}
		if f.Partition >= 0 {
			one.Partition = &f.Partition
		}
		if f.Offset >= 0 {
			one.Offset = &f.Offset
		}
		if !f.Until.IsZero() {
			one.Until = new(f.Until.UTC())
		}
		out.Findings = append(out.Findings, one)
	}
	return out
}

// uncomparableText begins verify's sentence.
func uncomparableText(r *verify.Report) string {
	text := "verify cannot compare the outbox with Kafka, because " + command.DeletesRows(r.Deleting)
	if r.Rowless > 0 {
		text += fmt.Sprintf(" (records without a row: %s)", words.Thousands(r.Rowless))
	}
	return text
}
