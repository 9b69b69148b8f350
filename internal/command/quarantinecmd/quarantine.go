package quarantinecmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/sink"
)

// The selection of quarantined events, and the commands that read them.

// Options select events, and say what becomes of them.
type Options struct {
	Topic, Code string
	NoTopic     bool
	All         bool
	Limit       int
	Plan        bool
	Wait        time.Duration
	Reason      string
	ToTopic     string
	Key         string
	Payload     string
	Offline     bool
	Overwrite   bool
	OfType      string

	HasToTopic, HasKey, HasPayload bool // the flag is given, perhaps with an empty value
	OffersAll                      bool // the command has --all
}

// Selected is the events that a command selects in a session. Its methods are the commands on them.
type Selected struct {
	*command.Session
	slot  string // the share that is being read
	flags *Options
	sel   checkpoint.Selection

	values checkpoint.Values // nil: no event that is kept by reference has come yet
}

var quarantineSpec = command.Spec{Purpose: "quarantine", NeedsStore: true}

// acrossShares calls do in one session, from which it reads all shares.
func acrossShares(ctx context.Context, a *command.App, f *Options, do func(*Selected, context.Context) error) error {
	cfg, sel, err := loadSelection(a, f, nil)
	if err != nil {
		return err
	}
	return a.Run(ctx, cfg, quarantineSpec, func(s *command.Session) error { return do(newSelected(ctx, s, f, sel), ctx) })
}

// InShares calls do in each share that has events which the options and the numbers in args select.
func InShares(ctx context.Context, a *command.App, f *Options, args []string, do func(*Selected, context.Context) error) error {
	cfg, sel, err := loadSelection(a, f, args)
	if err != nil {
		return err
	}
	shares, err := a.SelectShares(ctx, cfg, func(conn *pgx.Conn, share string) (bool, error) {
		for _, number := range sel.Numbers { // also one that is blocked by another, or discarded
			if q, err := checkpoint.ReadQuarantined(ctx, conn, share, number); q != nil || err != nil {
				return true, err
			}
		}
		events, _, err := checkpoint.CountQuarantined(ctx, conn, share, sel)
		return events > 0, err
	})
	if err != nil {
		return err
	}
	if len(shares) > 1 && (f.HasKey || f.Payload != "") {
		return cli.UsageError("--key and --payload apply to a single event", "pass exactly one ID")
	}
	return a.RunShares(ctx, cfg, shares, quarantineSpec, inAnyOf(len(shares), func(s *command.Session) error {
		return do(newSelected(ctx, s, f, sel), ctx)
	}))
}

// inAnyOf is do for so many shares, where it is enough that one of them has selected events. Those of another one may have left the
// quarantine while the command was at work.
func inAnyOf(shares int, do func(*command.Session) error) func(*command.Session) error {
	return func(s *command.Session) error {
		err := do(s)
		if errors.Is(err, ErrNothingSelected) {
			if shares--; shares > 0 {
				return nil
			}
		}
		return err
	}
}

// loadSelection loads the configuration, and parses the options and the event numbers in args.
func loadSelection(a *command.App, f *Options, args []string) (cfg *config.Config, sel checkpoint.Selection, err error) {
	if cfg, err = a.Load(config.NeedPostgres); err != nil {
		return nil, sel, err
	}
	sel.Reason = f.Code
	switch {
	case f.NoTopic && f.Topic != "":
		return nil, sel, cli.UsageError("--in-topic and --without-topic cannot be used together", "omit one")
	case f.NoTopic || f.Topic != "":
		sel.Topic = &f.Topic
	}
	for _, arg := range args {
		id, err := strconv.ParseInt(arg, 10, 64)
		if err != nil {
			return nil, sel, cli.UsageError(fmt.Sprintf("%q is not a valid quarantine ID", arg), problem.Do("%q shows the IDs", walpost.QuarantineList))
		}
		sel.Numbers = append(sel.Numbers, id)
	}
	return cfg, sel, nil
}

// newSelected also warns if the database does not know the slot, whose quarantine would look empty.
func newSelected(ctx context.Context, s *command.Session, f *Options, sel checkpoint.Selection) *Selected {
	s.WarnOfUnknownSlot(ctx)
	return &Selected{Session: s, slot: s.Config.Postgres.Slot, flags: f, sel: sel}
}

// Event is an event for people and scripts.
type Event struct {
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
func (r *Selected) event(ctx context.Context, q *checkpoint.Quarantined) (Event, error) {
	e, err := r.uncounted(ctx, q)
	if err == nil {
		e.Behind, err = checkpoint.CountBehind(ctx, r.Conn, r.slot, q)
	}
	return e, err
}

func (r *Selected) uncounted(ctx context.Context, q *checkpoint.Quarantined) (e Event, err error) {
	e = Event{
		ID: q.Number, State: string(q.State), EventID: q.EventID, Table: q.Table, Topic: q.Topic, Reason: q.Reason, Detail: strings.TrimSuffix(q.Refusal.String()+"; not tried: "+q.Obstacle.String(), "; not tried: "),

		Commit: q.Commit.String(), Ordinal: q.Ordinal, Bytes: q.Bytes, Since: q.Since.UTC(), Attempts: q.Attempts,
	}
	switch q.State {
	case checkpoint.StateRefused, checkpoint.StateTopic:
		e.NextTry = diagnose.NextTry(q.Reason, q.RetryAt, q.State == checkpoint.StateTopic).String()
		var tried bool
		if tried, err = checkpoint.IsBeingTried(ctx, r.Conn, r.slot, q); tried {
			e.NextTry = "in progress"
		}
	case checkpoint.StateBehind:
		e.NextTry = "after the event before it"
	}
	if q.Key != nil {
		e.Key = new(cli.Printable(q.Key))
	}
	if q.RetryAt.Year() > 1 {
		e.RetryAt = new(q.RetryAt.UTC())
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
func (r *Selected) warnOfStranded(ctx context.Context) (list []*problem.Error) {
	selected, err := r.Outbox.Select(ctx, r.Conn)
	if err == nil {
		list, err = setup.Stranded(ctx, r.Conn, r.slot, selected.Tables)
	}
	if err != nil {
		r.Warn("the quarantines of other slots were not checked: "+err.Error(), nil)
	}
	for _, e := range list {
		r.Warn(e.Text, e.Remedy())
	}
	return list
}

// readSelected returns the oldest selected events. It has no statement_timeout, which includes the time to send them.
func (r *Selected) readSelected(ctx context.Context, limit int) (list []checkpoint.Quarantined, err error) {
	err = pg.WithTimeout(ctx, r.Conn, 0, func() (err error) {
		list, err = checkpoint.ListQuarantined(ctx, r.Conn, r.slot, r.sel, limit)
		return err
	})
	return list, err
}

// list prints the selected events of all shares, up to the limit.
func (r *Selected) list(ctx context.Context) error {
	var summary checkpoint.QuarantineSummary
	events := []Event{}
	for _, r.slot = range command.SharesOf(r.Config) {
		own, err := checkpoint.ReadQuarantine(ctx, r.Conn, r.slot)
		if err != nil {
			return err
		}
		summary.Events, summary.Behind = summary.Events+own.Events, summary.Behind+own.Behind
		found, err := r.readSelected(ctx, r.flags.Limit-len(events))
		if err != nil {
			return err
		}
		for i := range found {
			e, err := r.event(ctx, &found[i])
			if err != nil {
				return err
			}
			events = append(events, e)
		}
	}
	return printList(r.Session, summary, events, r.warnOfStranded(ctx))
}

func (r *Selected) one(ctx context.Context) (*checkpoint.Quarantined, error) {
	q, err := checkpoint.ReadQuarantined(ctx, r.Conn, r.slot, r.sel.Numbers[0])
	if err == nil && q == nil {
		return nil, &problem.Error{Code: cli.Findings, Err: fmt.Errorf("there is no event %d in quarantine", r.sel.Numbers[0]),
			Fix: problem.Do("%q shows the IDs", walpost.QuarantineList)}
	}
	return q, err
}

// valueOf reads the value of an event in the outbox, where it is kept by reference.
func (r *Selected) valueOf(ctx context.Context, q *checkpoint.Quarantined) ([]byte, error) {
	if !q.LacksValue() {
		return q.Value, nil
	}
	if r.values == nil {
		r.values = r.Outbox.Values(r.Outbox.PlanningTranslator)
	}
	list := []checkpoint.Quarantined{*q}
	err := r.values.Fill(ctx, r.Conn, list)
	if err == nil && list[0].LacksValue() {
		err = checkpoint.ErrRowMissing
	}
	return list[0].Value, command.KeepExitCode(err)
}

// Describe reads the event that is named, with its headers and a hint.
func (r *Selected) Describe(ctx context.Context) (e Event, q *checkpoint.Quarantined, err error) {
	if q, err = r.one(ctx); err != nil {
		return e, nil, err
	}
	if e, err = r.event(ctx, q); err != nil {
		return e, nil, err
	}
	hint, err := HintFor(ctx, r.Conn, r.slot, q)
	e.Headers, e.Hint = headerLines(q), r.WithFlags(hint)
	return e, q, err
}

// export prints the selected events of all shares as JSON lines.
func (r *Selected) export(ctx context.Context) error {
	for _, r.slot = range command.SharesOf(r.Config) {
		if err := r.exportShare(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *Selected) exportShare(ctx context.Context) error {
	for r.sel.After = 0; ; {
		found, err := checkpoint.ListWithHeld(ctx, r.Conn, r.slot, r.sel, 100)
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
func (r *Selected) exportEvent(ctx context.Context, number int64) error {
	q, err := checkpoint.ReadQuarantined(ctx, r.Conn, r.slot, number)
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
		r.Warn(fmt.Sprintf("event %d is exported without its payload: %v", q.Number, err), checkpoint.ErrRowMissing.Remedy())
	} else if err != nil {
		return err
	}
	inParts, err := checkpoint.HasParts(ctx, r.Conn, r.slot, q)
	if command.OptionalStore(err) != nil {
		return err
	}
	if inParts || q.Row && q.Reason == sink.RowTooLarge {
		r.Warn(fmt.Sprintf("event %d is exported without the long values of its row", q.Number), problem.Do("they are in the outbox table, or in walpost.quarantine_part"))
	}
	return cli.WriteJSONLine(r.Stdout, e)
}

// HintFor returns the next step for an event in the quarantine of a slot or share, or nil if it needs none.
func HintFor(ctx context.Context, db checkpoint.Executor, share string, q *checkpoint.Quarantined) (*problem.Remedy, error) {
	switch q.State {
	case checkpoint.StateBehind:
		first, err := checkpoint.HeldBy(ctx, db, share, q)
		if err != nil || first == 0 {
			return nil, err
		}
		return problem.Do("event %d is blocked by event %d and is published automatically after it; %q shows the next step",
			q.Number, first, walpost.QuarantineShow.With(first)), nil
	case checkpoint.StateRefused, checkpoint.StateTopic:
		all, err := checkpoint.ReadQuarantine(ctx, db, share)
		if err != nil {
			return nil, err
		}
		for _, reason := range all.Reasons {
			if reason.Reason == q.Reason && reason.Topic == q.Topic {
				_, hint := diagnose.ExplainReason(reason)
				return hint, nil
			}
		}
	}
	return nil, nil
}
