package replaycmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/internal/source/topology"
)

// Options are the options of replay.
type Options struct {
	From, To           string
	Topics             []string
	Aggregates, Events []string
	ToTopic            string
	KeepAggregateType  bool
	TimeColumn         string
	Rate               float64
	Plan               bool
	Resume             string
	Overwrite          bool
	WithoutQuarantined bool
	Wait               time.Duration

	Selector string // the first given flag that selects events; empty: none
	HasRate  bool   // else a resumed run keeps its rate
}

// selection is what the flags ask for.
func (f *Options) selection(now time.Time) (_ *Selection, err error) {
	s := &Selection{TimeColumn: f.TimeColumn, Topics: f.Topics, Events: f.Events, ToTopic: f.ToTopic, WithoutQuarantined: f.WithoutQuarantined, Rate: &f.Rate}
	if s.From, s.To, err = command.ParseRange(f.From, f.To, now); err != nil {
		return nil, err
	}
	for _, text := range f.Aggregates {
		a, err := command.ParseAggregate(text)
		if err != nil {
			return nil, cli.UsageError("--aggregate: "+err.Error(), "for example order/4711")
		}
		s.Aggregates = append(s.Aggregates, a)
	}
	if _, err := route.NewAllow(f.Topics); err != nil {
		return nil, &problem.Error{Code: cli.Usage, Err: err}
	}
	if fault := route.TopicFault(f.ToTopic, ""); f.ToTopic != "" && fault != "" {
		return nil, cli.UsageError("--to-topic: "+fault, route.TopicForm)
	}
	if f.KeepAggregateType && f.ToTopic == "" {
		return nil, cli.UsageError("--keep-aggregate-type requires --to-topic", "add --to-topic, or omit the flag: events keep their type in their own topic")
	}
	s.KeepAggregateType = f.KeepAggregateType
	if s.Empty() {
		return nil, cli.UsageError("no events are selected", "select events with --from, --to, --in-topic, --aggregate or --event")
	}
	if !s.From.IsZero() && !s.To.IsZero() && !s.From.Before(s.To) {
		return nil, cli.UsageError("--from is not before --to", "swap the two values")
	}
	return s, nil
}

// replaying is one run of replay.
type replaying struct {
	*command.Session
	flags  *Options
	source Source
	before *checkpoint.Replay // the run that goes on, or nil
	sel    *Selection
	plan   replayPlan
	left   *checkpoint.Checkpoint // of the relay, or nil
}

var replaySpec = command.Spec{Purpose: "replay", Direct: true}

// Replay publishes the selected events again, or prints the plan.
func Replay(ctx context.Context, a *command.App, f *Options) error {
	cfg, err := a.Load(config.NeedPostgres | config.NeedSink)
	if err != nil {
		return err
	}
	if err := command.RequireOutboxTable(cfg, "events cannot be replayed",
		problem.Do("consumers can read them again from Kafka, as long as the topic keeps them")); err != nil {
		return err
	}
	if len(cfg.Kafka.Brokers) == 0 {
		return cli.UsageError("no brokers are configured", "set --brokers or WALPOST_BROKERS")
	}
	return a.Run(ctx, cfg, replaySpec, func(s *command.Session) error { return (&replaying{Session: s, flags: f}).run(ctx) })
}

func (r *replaying) run(ctx context.Context) (err error) {
	f := r.flags
	// The rows are read as slowly as they are published, so they get a second connection. The session's own
	// connection writes the log and the progress.
	if r.source.Conn, err = r.ConnectAgain(ctx); err != nil {
		return err
	}
	if r.left, err = r.RefuseInDoubt(ctx); err != nil {
		return err
	}
	if err := r.RefuseOtherTopics(ctx); err != nil {
		return err
	}
	if f.Resume != "" {
		err = r.loadRun(ctx)
	} else {
		r.sel, err = f.selection(time.Now())
	}
	if err != nil {
		return err
	}
	if err := r.refuseCopy(ctx); err != nil {
		return err
	}
	if err := r.prepare(ctx); err != nil {
		return err
	}
	if !f.Plan { // what is counted now is to be there when its turn comes
		if err := retention.Pause(ctx, r.Conn); err != nil {
			return pg.Describe(err)
		}
	}
	if err := r.count(ctx); err != nil {
		return err
	}
	if err := r.refuseOtherRowTimes(ctx); err != nil {
		return err
	}
	refused := r.refused()
	if refused == nil {
		refused = r.unnoted(ctx)
	}
	if refused == nil {
		refused = r.alone(ctx, r.before != nil)
	}
	if f.Plan {
		r.stillThere(ctx)
		if err := r.plan.print(r.App); err != nil {
			return err
		}
		return cmp.Or(refused, r.unreadError())
	}
	if refused != nil {
		return refused
	}
	op := command.Operation{Plan: r.plan.Plan}
	if r.before != nil {
		op.Run = r.before.Run
	}
	if err := r.Operate(ctx, op, r.publish); err != nil || r.plan.Cleaned == nil {
		return cmp.Or(err, r.unreadError())
	}
	return &problem.Error{Code: cli.Findings, Err: fmt.Errorf("the replay may lack events: %s", r.plan.Cleaned), Fix: problem.Plain("to recover those events, " + withoutRows)}
}

// unreadError returns an error if the replay leaves out a table.
func (r *replaying) unreadError() error {
	if len(r.plan.Unread) == 0 {
		return nil
	}
	return &problem.Error{
		Code: cli.Findings, Err: errors.New("the replay does not include " + words.FirstNames(r.plan.Unread)),
		Fix: problem.Plain("if you need those events, fix the tables, and select the events in a new replay"),
	}
}

// loadRun loads what an earlier run was to publish.
func (r *replaying) loadRun(ctx context.Context) (err error) {
	if r.flags.Selector != "" {
		return cli.UsageError("--resume and --"+r.flags.Selector+" cannot be used together", "omit the selection flags: a resumed run keeps its original selection")
	}
	r.before, err = checkpoint.LoadReplay(ctx, r.Conn, r.Config.Postgres.Slot, r.flags.Resume)
	switch {
	case err != nil:
		return pg.Describe(err)
	case r.before == nil:
		return cli.UsageError(fmt.Sprintf("there is no run %q of this slot", r.flags.Resume), "to list the unfinished runs: select run, started_at, events from walpost.replay where finished_at is null")
	case r.before.Finished:
		return cli.UsageError(fmt.Sprintf("run %s is finished: it has published %d events", r.before.Run, r.before.Events), "omit --resume, and select the events to replay")
	}
	r.sel = &Selection{}
	if err := json.Unmarshal(r.before.Selection, r.sel); err != nil {
		return err
	}
	if r.sel.Rate != nil && !r.flags.HasRate {
		r.flags.Rate = *r.sel.Rate
	}
	if r.sel.Ordered != r.Config.Postgres.SnapshotOrder {
		return cli.UsageError(fmt.Sprintf("run %s read the rows in a different order than the current postgres.snapshot_order", r.before.Run),
			"pass the --snapshot-order that the run started with, or omit --resume and select the events again")
	}
	return nil
}

// prepare finds out what makes the records, and what must not be published.
func (r *replaying) prepare(ctx context.Context) error {
	cfg, slotName := r.Config, r.Config.Postgres.Slot
	if err := r.Outbox.Validate(); err != nil {
		return command.StartExit(err)
	}
	set, err := r.Outbox.Resolve(ctx, r.Conn, tables.ForHistory)
	if err != nil {
		return r.RequireReadableStore(err)
	}
	newTranslator := r.Outbox.NewTranslator
	if r.flags.Plan {
		newTranslator = r.Outbox.NewPlanningTranslator
	}
	if r.source.Translator, err = newTranslator(); err != nil {
		return err
	}
	r.source.Tables, r.source.Were = r.sel.keepReadable(set), set.FormerNames()
	r.plan.Unread = r.sel.Unread
	r.WarnOfLeftOut(set.LeftOut())
	if err := r.prepareRowTimes(ctx); err != nil {
		return err
	}
	r.sel.Order = cfg.Postgres.SnapshotOrder
	if r.before == nil {
		r.sel.Ordered = r.sel.Order
		if err = r.findPublishedPoint(ctx); err != nil {
			return err
		}
	}
	// Only now: what is not confirmed yet can still come into quarantine.
	err = pg.WithTimeout(ctx, r.Conn, 0, func() (err error) {
		r.source.Withheld, err = checkpoint.ReadWithheld(ctx, r.Conn, slotName)
		return err
	})
	if err := command.OptionalStore(err); err != nil {
		return err
	}
	decisions := checkpoint.DecisionReader{Conn: r.Conn, Slot: slotName}
	if r.source.Decisions, err = quarantine.ReadDecisions(ctx, decisions, r.source.Translator); err != nil {
		return pg.Describe(err)
	}
	r.source.Reuse, err = r.Outbox.Reuse(ctx, r.Conn, r.source.Translator)
	if err != nil {
		return err
	}
	r.source.Store, r.source.Allow = decisions, cfg.Topics.Allow
	r.plan.gaps, err = checkpoint.OpenGaps(ctx, r.Conn, slotName)
	if err := command.OptionalStore(err); err != nil {
		return err
	}
	if bad := route.Refused(cfg.Topics.Allow, r.sel.ToTopic); r.sel.ToTopic != "" && bad != nil {
		return cli.UsageError("--to-topic: "+bad.Error(), bad.Hint())
	}
	r.source.Selection = *r.sel
	return nil
}

// findPublishedPoint finds the point before which everything is published, or was set aside.
func (r *replaying) findPublishedPoint(ctx context.Context) error {
	next, err := awaitOpenTransactions(ctx, r.Conn)
	if err != nil {
		return err
	}
	published, err := r.Source.Published(ctx, r.Conn, r.flags.Wait)
	if err != nil {
		return r.RequireReadableStore(err)
	}
	point := published.Before
	if point == "" {
		return &problem.Error{Code: cli.Decision, Err: errors.New("cannot determine which events are published"),
			Fix: problem.Do("run this while the relay (%q) is running, so that it can confirm them", walpost.Run)}
	}
	r.sel.WrittenBefore, r.plan.Behind = point, published.Behind
	if oldest, failed := strconv.ParseUint(point, 10, 64); failed == nil && oldest < next { // a cursor gives a snapshot, which is exact
		r.sel.AskedBefore = strconv.FormatUint(next, 10)
	}
	return nil
}

// unnoted refuses a replay into a partition that has lost records while no relay runs. Only its end tells the next relay of
// the loss, and the replay would move that.
func (r *replaying) unnoted(ctx context.Context) error {
	if r.left == nil || len(r.plan.gaps) > 0 {
		return nil
	}
	had := command.HadRecords(r.left)
	maps.DeleteFunc(had, func(p client.Partition, _ int64) bool { return r.plan.Topics[p.Topic] == 0 })
	if len(had) == 0 {
		return nil
	}
	if runs, err := r.relayRuns(ctx); err != nil || runs {
		return err
	}
	kafka, err := r.KafkaReader()
	if err != nil {
		return err
	}
	if lost, _ := command.LostTopic(ctx, kafka, had, r.left.TopicIDs); lost != "" { // the replay itself says what does not answer
		return &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("topic %q has lost records, and no relay has recorded the gap yet: a replay would hide it", lost),
			Fix: problem.Do("start %q to record the gap; %q then shows how to publish the missing events", walpost.Run, walpost.Status),
		}
	}
	return nil
}

// refuseCopy keeps a copy on which no relay has run yet from publishing to the topics of its original.
func (r *replaying) refuseCopy(ctx context.Context) error {
	if r.sel.ToTopic != "" {
		return nil // the operator has said where the events go
	}
	kafka, err := r.KafkaReader()
	if err != nil {
		return err
	}
	defer kafka.CloseIdle()
	if err := topology.RefuseCopy(ctx, kafka, r.Conn, r.Config.Postgres.Slot, r.left); err != nil {
		return &problem.Error{Code: cli.Decision, Err: err, Fix: problem.Do("to publish from this database anyway, name the topic with --to-topic; %s", problem.RemedyOf(err))}
	}
	return nil
}

// ReplayTopic publishes all events of the configured topic again, for a drill.
func ReplayTopic(ctx context.Context, a *command.App, cfg *config.Config) error {
	return a.Run(ctx, cfg, replaySpec, func(s *command.Session) (err error) {
		r := &replaying{Session: s, flags: &Options{Wait: 10 * time.Second}, sel: &Selection{Topics: []string{cfg.Topic}}}
		if r.source.Conn, err = r.ConnectAgain(ctx); err != nil {
			return err
		}
		if err := r.prepare(ctx); err != nil {
			return err
		}
		if err := errors.Join(command.WithExitCode(r.count(ctx)), r.refused()); err != nil {
			return err
		}
		_, err = r.publish(ctx, "drill")
		return err
	})
}
