package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/health"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/internal/setup"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// quarantineFlags select events, and say what becomes of them.
type quarantineFlags struct {
	topic, code string
	noTopic     bool
	all         bool
	limit       int
	plan        bool
	wait        time.Duration
	reason      string
	toTopic     string
	key         string
	payload     string
	offline     bool
	overwrite   bool
	ofType      string

	hasToTopic, hasKey, hasPayload bool // the flag is given, perhaps with an empty value
	offersAll                      bool // the command has --all
}

func newQuarantineCommand(a *app) *cobra.Command {
	f, onlyPayload := &quarantineFlags{}, false
	cmd := &cobra.Command{
		Use:   "quarantine",
		Short: "Inspect and resolve events that cannot be published",
		Long: `The quarantine is walpost's dead-letter store, the table walpost.quarantine. It receives
events that Kafka refuses and rows that are not valid events. Later events of the same
aggregate and topic are blocked; all others keep flowing.

The running relay carries out these commands. If none is running, the next one does, or
the command itself with --offline.`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	sub := func(use, short, example string, args cobra.PositionalArgs, do func(*quarantineRun, context.Context) error) *cobra.Command {
		c := &cobra.Command{Use: use, Short: short, Example: example, Args: args}
		c.RunE = func(cmd *cobra.Command, args []string) error {
			flags := cmd.Flags()
			f.hasToTopic, f.hasKey, f.hasPayload, f.offersAll = flags.Changed("to-topic"), flags.Changed("key"), flags.Changed("payload"), flags.Lookup("all") != nil
			return a.quarantine(cmd.Context(), f, args, do)
		}
		cmd.AddCommand(c)
		return c
	}
	some := func(c *cobra.Command) {
		c.Flags().StringVar(&f.topic, "in-topic", "", "select the events of this `topic`")
		c.Flags().BoolVar(&f.noTopic, "without-topic", false, "select the events that have no known topic")
		c.Flags().StringVar(&f.code, "code", "", "select the events with this `reason`, such as MESSAGE_TOO_LARGE")
	}
	acts := func(c *cobra.Command) {
		c.Flags().BoolVar(&f.plan, "plan", false, "show what would happen without changing anything")
		c.Flags().DurationVar(&f.wait, "wait", 30*time.Second, "how long to wait for the relay without progress")
		addOfflineFlags(c, &f.offline)
	}
	list := sub("list", "List refused events and how many events each one blocks", "  walpost quarantine list --code MESSAGE_TOO_LARGE", noArgs, a.listQuarantine)
	some(list)
	list.Flags().IntVar(&f.limit, "limit", 50, "maximum number of events to show")
	show := func(r *quarantineRun, ctx context.Context) error { return a.showQuarantined(ctx, r, onlyPayload) }
	sub("show ID", "Show one event as it would have been sent", "  walpost quarantine show 17 --payload > event.json", cobra.ExactArgs(1), show).
		Flags().BoolVar(&onlyPayload, "payload", false, "print only the payload")
	retry := sub("retry [ID...]", "Retry events, then publish the events that they block", "  walpost quarantine retry --all\n  walpost quarantine retry 17", cobra.ArbitraryArgs, (*quarantineRun).retry)
	retry.Long = `Publish refused events after you have fixed the cause, followed in order by the events
that they block. Given its ID, retry also publishes a discarded event, after any newer
events of its aggregate.`
	some(retry)
	acts(retry)
	retry.Flags().BoolVar(&f.all, "all", false, "select all events")
	retry.Flags().BoolVar(&f.overwrite, "overwrite", false, "allow a discarded event into a compacted topic, where it becomes the latest value of its key")
	discard := sub("discard ID...", "Give up events and unblock their aggregates", `  walpost quarantine discard 17 --reason "test data"`, cobra.ArbitraryArgs, (*quarantineRun).discard)
	some(discard)
	acts(discard)
	discard.Long = `Give up an event so that later events of its aggregate are published. The event stays in
walpost.quarantine with your reason, and "walpost quarantine retry ID" can still publish
it, unless its row was too large.`
	discard.Flags().StringVar(&f.reason, "reason", "", "reason, stored with the event")
	replace := sub("replace [ID...]", "Publish events with a different topic, key or payload",
		"  walpost quarantine replace 17 --payload event.json --reason \"too large\"\n  walpost quarantine replace --without-topic --to-topic orders --reason \"bad type\"",
		cobra.ArbitraryArgs, (*quarantineRun).replace)
	some(replace)
	acts(replace)
	replace.Flags().StringVar(&f.toTopic, "to-topic", "", "new `topic`, which must exist")
	replace.Flags().StringVar(&f.key, "key", "", "new key of a single event; it also determines the partition")
	replace.Flags().StringVar(&f.payload, "payload", "", "`file` with the new payload of a single event")
	replace.Flags().StringVar(&f.reason, "reason", "", "reason, stored with the event")
	replace.Flags().StringVar(&f.ofType, "aggregate-type", "", "select the events with this aggregate_type header")
	replace.Flags().BoolVar(&f.overwrite, "overwrite", false, "allow a move to or within a compacted topic, where an old event becomes the latest value of its key")
	replace.Long = `Publish refused events with a different topic, key or payload. Everything else,
including the headers, stays the same.`
	some(sub("export", "Print refused and blocked events as JSON lines", "  walpost quarantine export > events.jsonl", noArgs, (*quarantineRun).export))
	return cmd
}

// quarantineRun is one command on the quarantine.
type quarantineRun struct {
	app   *App
	cfg   *config.Config
	conn  *pgx.Conn
	slot  string
	flags *quarantineFlags
	sel   checkpoint.Selection

	values checkpoint.Values // nil: no event that is kept by reference has come yet
}

// quarantine selects events by the options and the numbers in args, connects, and calls do.
func (a *App) quarantine(ctx context.Context, f *quarantineFlags, args []string, do func(*quarantineRun, context.Context) error) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	r := &quarantineRun{app: a, cfg: cfg, slot: cfg.Postgres.Slot, flags: f, sel: checkpoint.Selection{Reason: f.code}}
	switch {
	case f.noTopic && f.topic != "":
		return cli.UsageError("--in-topic and --without-topic exclude each other", "omit one")
	case f.noTopic || f.topic != "":
		r.sel.Topic = &f.topic
	}
	for _, arg := range args {
		id, err := strconv.ParseInt(arg, 10, 64)
		if err != nil {
			return cli.UsageError(fmt.Sprintf("%q is not the number of an event", arg), `"walpost quarantine list" shows them`)
		}
		r.sel.Numbers = append(r.sel.Numbers, id)
	}
	if cfg.Postgres.Shares > 1 && a.commandName() != "list" && a.commandName() != "export" {
		return r.inShares(ctx, func() error { return a.quarantine(ctx, f, args, do) })
	}
	if r.conn, err = a.operatorConn(ctx, cfg, "quarantine"); err != nil {
		return err
	}
	defer func() { _ = r.conn.Close(context.WithoutCancel(ctx)) }()
	a.warnOfUnknownSlot(ctx, r.conn, cfg)
	if err = do(r, ctx); errors.Is(err, checkpoint.ErrNoStore) {
		return &cli.Exit{Code: cli.Usage, Err: err, HintText: `"walpost init" makes the table; "walpost init --grant-relay ROLE" grants the privileges`}
	}
	return err
}

// quarantinedEvent is an event for people and scripts.
type quarantinedEvent struct {
	ID       int64      `json:"id"`
	State    string     `json:"state"`
	EventID  string     `json:"event_id"`
	Table    string     `json:"table"`
	Topic    string     `json:"topic"`
	Key      *string    `json:"key"`
	Reason   string     `json:"reason"`
	Detail   string     `json:"detail"`
	Commit   string     `json:"commit_lsn"`
	Ordinal  uint32     `json:"ordinal"`
	Bytes    int        `json:"bytes"`
	Since    time.Time  `json:"since"`
	Attempts int        `json:"attempts"`
	RetryAt  *time.Time `json:"retry_at"` // null: there is no time for it
	NextTry  string     `json:"next_try"` // for people
	Behind   int64      `json:"held_behind"`
	Hint     string     `json:"hint,omitempty"` // only of show
	Headers  []string   `json:"headers,omitempty"`
	Payload  []byte     `json:"payload,omitempty"` // in base64
}

// event describes an event, and counts those behind it.
func (r *quarantineRun) event(ctx context.Context, q *checkpoint.Quarantined) (quarantinedEvent, error) {
	e, err := r.uncounted(ctx, q)
	if err == nil {
		e.Behind, err = checkpoint.CountBehind(ctx, r.conn, r.slot, q)
	}
	return e, err
}

func (r *quarantineRun) uncounted(ctx context.Context, q *checkpoint.Quarantined) (e quarantinedEvent, err error) {
	e = quarantinedEvent{
		ID: q.Number, State: string(q.State), EventID: q.EventID, Table: q.Table, Topic: q.Topic, Reason: q.Reason, Detail: q.Detail,
		Commit: q.Commit.String(), Ordinal: q.Ordinal, Bytes: q.Bytes, Since: q.Since.UTC(), Attempts: q.Attempts,
	}
	switch q.State {
	case checkpoint.StateRefused, checkpoint.StateTopic:
		e.NextTry = health.NextTry(q.Reason, q.RetryAt, q.State == checkpoint.StateTopic)
		var tried bool
		if tried, err = checkpoint.IsBeingTried(ctx, r.conn, r.slot, q); tried {
			e.NextTry = "being tried"
		}
	case checkpoint.StateBehind:
		e.NextTry = "after the event before it"
	}
	if q.Key != nil {
		key := cli.Printable(q.Key)
		e.Key = &key
	}
	if q.RetryAt.Year() > 1 {
		at := q.RetryAt.UTC()
		e.RetryAt = &at
	}
	return e, err
}

func headerLines(q *checkpoint.Quarantined) (lines []string) {
	for _, h := range q.Headers {
		lines = append(lines, cli.Printable([]byte(h.Name))+": "+cli.Printable(h.Value))
	}
	return lines
}

// warnOfStranded names the quarantines of other slots of these tables that no relay empties.
func (r *quarantineRun) warnOfStranded(ctx context.Context) (list []*slot.Error) {
	tables, err := r.app.tables(ctx, r.conn, r.cfg)
	if err == nil {
		list, err = setup.Stranded(ctx, r.conn, r.slot, tables)
	}
	if err != nil {
		r.app.warn("the quarantines of other slots were not checked: "+err.Error(), "")
	}
	for _, e := range list {
		r.app.warn(e.Text, e.HintText)
	}
	return list
}

// quarantineList is the result of list.
type quarantineList struct {
	Slot      string
	Summary   checkpoint.QuarantineSummary
	Events    []quarantinedEvent
	Elsewhere []*slot.Error // quarantines of other slots that no relay empties
}

// list reads the selected events of all shares, up to the limit.
func (r *quarantineRun) list(ctx context.Context) (*quarantineList, error) {
	var summary checkpoint.QuarantineSummary
	events := []quarantinedEvent{}
	for _, r.slot = range sharesOf(r.cfg) {
		own, err := checkpoint.ReadQuarantine(ctx, r.conn, r.slot)
		if err != nil {
			return nil, err
		}
		summary.Events, summary.Behind = summary.Events+own.Events, summary.Behind+own.Behind
		found, err := checkpoint.ListQuarantined(ctx, r.conn, r.slot, r.sel, r.flags.limit-len(events))
		if err != nil {
			return nil, err
		}
		for i := range found {
			e, err := r.event(ctx, &found[i])
			if err != nil {
				return nil, err
			}
			events = append(events, e)
		}
	}
	return &quarantineList{r.cfg.Postgres.Slot, summary, events, r.warnOfStranded(ctx)}, nil
}

func (a *app) listQuarantine(r *quarantineRun, ctx context.Context) error {
	l, err := r.list(ctx)
	if err != nil {
		return err
	}
	if a.json() {
		return cli.WriteJSON(a.stdout, struct {
			Events int64              `json:"events"`
			Behind int64              `json:"held_behind"`
			List   []quarantinedEvent `json:"list"`
		}{l.Summary.Events, l.Summary.Behind, l.Events})
	}
	if l.Summary.Events == 0 && len(l.Elsewhere) > 0 {
		return a.say(fmt.Sprintf("%q has nothing in quarantine, but %s", l.Slot, l.Elsewhere[0].Text))
	}
	if l.Summary.Events == 0 {
		return a.say("the quarantine is empty")
	}
	table := cli.NewTable(a.stdout)
	table.Row("ID", "SINCE", "REASON", "TOPIC", "KEY", "EVENT", "HELD BEHIND", "NEXT TRY")
	for _, e := range l.Events {
		key := ""
		if e.Key != nil {
			key = *e.Key
		}
		table.Row(strconv.FormatInt(e.ID, 10), e.Since.Format(time.RFC3339), e.Reason, e.Topic, key, cli.Printable([]byte(e.EventID)), strconv.FormatInt(e.Behind, 10), e.NextTry)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	_, err = fmt.Fprintf(a.stdout, "%d events, of which %d are held behind others; \"walpost quarantine show ID\" tells what to do\n", l.Summary.Events, l.Summary.Behind)
	return err
}

func (r *quarantineRun) one(ctx context.Context) (*checkpoint.Quarantined, error) {
	q, err := checkpoint.ReadQuarantined(ctx, r.conn, r.slot, r.sel.Numbers[0])
	if err == nil && q == nil {
		return nil, &cli.Exit{Code: cli.Findings, Err: fmt.Errorf("there is no event %d in quarantine", r.sel.Numbers[0]), HintText: `"walpost quarantine list" shows them`}
	}
	return q, err
}

// valueOf reads the value of an event in the outbox, where it is kept by reference.
func (r *quarantineRun) valueOf(ctx context.Context, q *checkpoint.Quarantined) ([]byte, error) {
	if !q.LacksValue() {
		return q.Value, nil
	}
	if r.values == nil {
		t, err := r.app.readOnlyTranslation(ctx, r.cfg, r.conn.Config())
		if err != nil {
			return nil, err
		}
		t.Again = func(context.Context) (route.Translator, error) { return t.Translator, nil } // no stream uses it
		r.values = rows.Values(r.slot, t)
	}
	list := []checkpoint.Quarantined{*q}
	err := r.values.Fill(ctx, r.conn, list)
	if err == nil && list[0].LacksValue() {
		err = checkpoint.ErrRowMissing
	}
	return list[0].Value, err
}

// payload reads the payload of the event that is named.
func (r *quarantineRun) payload(ctx context.Context) ([]byte, error) {
	q, err := r.one(ctx)
	if err != nil {
		return nil, err
	}
	return r.valueOf(ctx, q)
}

// describe reads the event that is named, with its headers and a hint.
func (r *quarantineRun) describe(ctx context.Context) (e quarantinedEvent, q *checkpoint.Quarantined, err error) {
	if q, err = r.one(ctx); err != nil {
		return e, nil, err
	}
	if e, err = r.event(ctx, q); err != nil {
		return e, nil, err
	}
	hint, err := r.hintFor(ctx, q)
	e.Headers, e.Hint = headerLines(q), r.app.withFlags(hint)
	return e, q, err
}

func (a *app) showQuarantined(ctx context.Context, r *quarantineRun, onlyPayload bool) error {
	if onlyPayload {
		value, err := r.payload(ctx)
		if err == nil {
			_, err = cli.Raw(a.stdout).Write(value)
		}
		return err
	}
	e, q, err := r.describe(ctx)
	if err != nil {
		return err
	}
	if a.json() {
		return cli.WriteJSON(a.stdout, e)
	}
	table := cli.NewTable(a.stdout)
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
		size = fmt.Sprintf("none: the row makes no event; --payload prints the row, %d bytes", e.Bytes)
	}
	if q.Reference != nil {
		size += ", from the outbox table"
	}
	table.Row("payload", size)
	table.Row("since", fmt.Sprintf("%s, tried %d times", e.Since.Format(time.RFC3339), e.Attempts))
	if e.NextTry != "" {
		table.Row("next try", e.NextTry)
	}
	table.Row("held behind", strconv.FormatInt(e.Behind, 10))
	table.Row("reason", cli.SingleSpaced(e.Detail))
	if e.Hint != "" {
		table.Row("what to do", e.Hint)
	}
	return table.Flush()
}

func (r *quarantineRun) export(ctx context.Context) error {
	for _, r.slot = range sharesOf(r.cfg) {
		if err := r.exportShare(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *quarantineRun) exportShare(ctx context.Context) error {
	for r.sel.After = 0; ; {
		found, err := checkpoint.ListWithHeld(ctx, r.conn, r.slot, r.sel, 100)
		if err != nil || len(found) == 0 {
			return err
		}
		for i := range found {
			r.sel.After = found[i].ID
			if err := r.exportEvent(ctx, found[i].Number); err != nil { // one at a time: there may be no room for more
				return err
			}
		}
	}
}

// exportEvent warns of what the line lacks: an operator may keep the export as the only copy.
func (r *quarantineRun) exportEvent(ctx context.Context, number int64) error {
	q, err := checkpoint.ReadQuarantined(ctx, r.conn, r.slot, number)
	if err != nil || q == nil { // the relay has published it meanwhile
		return err
	}
	describe := r.event
	if q.State == checkpoint.StateBehind { // else each event of a long queue would count all the others
		describe = r.uncounted
	}
	e, err := describe(ctx, q)
	if err != nil {
		return err
	}
	e.Headers = headerLines(q)
	if e.Payload, err = r.valueOf(ctx, q); errors.Is(err, checkpoint.ErrRowMissing) {
		r.app.warn(fmt.Sprintf("event %d is exported without its payload: %v", q.Number, err), checkpoint.ErrRowMissing.Hint())
	} else if err != nil {
		return err
	}
	inParts, err := checkpoint.HasParts(ctx, r.conn, r.slot, q)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return err
	}
	if inParts || q.Row && q.Reason == sink.RowTooLarge {
		r.app.warn(fmt.Sprintf("event %d is exported without the long values of its row", q.Number), "they are in the outbox table, or in walpost.quarantine_part")
	}
	return json.NewEncoder(r.app.stdout).Encode(e)
}

// hintFor says what to do about one event, in the words of status; empty: nothing.
func (r *quarantineRun) hintFor(ctx context.Context, q *checkpoint.Quarantined) (string, error) {
	switch q.State {
	case checkpoint.StateBehind:
		first, err := checkpoint.HeldBy(ctx, r.conn, r.slot, q)
		if err != nil || first == 0 {
			return "", err
		}
		return fmt.Sprintf(`event %d is held behind event %d, and follows it by itself: "walpost quarantine show %[2]d" says what to do`, q.Number, first), nil
	case checkpoint.StateRefused, checkpoint.StateTopic:
		all, err := checkpoint.ReadQuarantine(ctx, r.conn, r.slot)
		if err != nil {
			return "", err
		}
		for _, reason := range all.Reasons {
			if reason.Reason == q.Reason && reason.Topic == q.Topic {
				_, hint := health.ExplainReason(reason)
				return hint, nil
			}
		}
	}
	return "", nil
}
