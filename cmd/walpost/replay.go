package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/quarantine"
	"github.com/walpost/walpost/internal/replay"
	"github.com/walpost/walpost/internal/retention"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/sink"
)

// replayFlags are the options of replay.
type replayFlags struct {
	from, to           string
	topics             []string
	aggregates, events []string
	toTopic            string
	timeColumn         string
	rate               float64
	plan               bool
	resume             string
	overwrite          bool
	withoutQuarantined bool
	wait               time.Duration

	selector string // the first given flag that selects events; empty: none
	hasRate  bool   // else a resumed run keeps its rate
}

func newReplayCommand(a *app) *cobra.Command {
	f := &replayFlags{}
	cmd := &cobra.Command{
		Use:   "replay [flags]",
		Short: "Republish events from the outbox table",
		Long: `Republish events whose rows are still in the outbox table, with the same id, key,
payload and headers, plus the header walpost-replay. The relay can keep running.
Consumers that deduplicate by id skip these events; use --to-topic to rebuild from them.

A time is a date (2026-12-02), a timestamp (2026-12-02T14:00, UTC by default) or an age
(90m).`,
		Example: `  walpost replay --from 2026-12-02T14:00 --in-topic 'outbox.event.*' --plan
  walpost replay --aggregate order/4711
  walpost replay --from 24h --to-topic orders.rebuild --rate 5000
  walpost replay --resume k3v9q0x2m5ab`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			selectors := []string{"from", "to", "in-topic", "aggregate", "event", "to-topic", "time-column"}
			if i := slices.IndexFunc(selectors, cmd.Flags().Changed); i >= 0 {
				f.selector = selectors[i]
			}
			f.hasRate = cmd.Flags().Changed("rate")
			return a.replay(cmd.Context(), f)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.from, "from", "", "select events from this `time` on")
	flags.StringVar(&f.to, "to", "", "select events before this `time`")
	flags.StringSliceVar(&f.topics, "in-topic", nil, "select the events of this `topic`, a name or a pattern with *, ? and [a-z]; repeatable")
	flags.StringArrayVar(&f.aggregates, "aggregate", nil, "select an aggregate or an aggregate type, as `TYPE[/ID]`; repeatable")
	flags.StringArrayVar(&f.events, "event", nil, "select the event with this `id`; repeatable")
	flags.StringVar(&f.toTopic, "to-topic", "", "publish to this `topic` instead")
	flags.Float64Var(&f.rate, "rate", 1000, "events per second; 0 is unlimited")
	flags.BoolVar(&f.plan, "plan", false, "show what would happen and how much the topics still have, without changing anything")
	flags.StringVar(&f.resume, "resume", "", "resume the interrupted run with this `name`")
	flags.BoolVar(&f.overwrite, "overwrite", false, "allow a compacted topic, where an old event becomes the latest value of its key")
	flags.BoolVar(&f.withoutQuarantined, "without-quarantined", false, "skip aggregates that have quarantined events")
	flags.StringVar(&f.timeColumn, "time-column", "", "`column` with the time of a row; by default the column that the server fills from its clock, or else the commit time")
	flags.DurationVar(&f.wait, "wait", 10*time.Second, "time limit for the relay's confirmation, and for reading the topics with --plan")
	addRelayFlags(cmd)
	return cmd
}

// selection is what the flags ask for.
func (f *replayFlags) selection(now time.Time) (*replay.Selection, error) {
	s := &replay.Selection{TimeColumn: f.timeColumn, Topics: f.topics, Events: f.events, ToTopic: f.toTopic, WithoutQuarantined: f.withoutQuarantined, Rate: &f.rate}
	for _, t := range []struct {
		name, text string
		into       *time.Time
	}{{"--from", f.from, &s.From}, {"--to", f.to, &s.To}} {
		if t.text == "" {
			continue
		}
		at, err := config.ParseTime(t.text, now)
		if err != nil {
			return nil, cli.UsageError(t.name+": "+err.Error(), "write 2026-12-02T14:00, in UTC or with a zone, or how long ago: 90m")
		}
		*t.into = at
	}
	for _, text := range f.aggregates {
		a, err := replay.ParseAggregate(text)
		if err != nil {
			return nil, cli.UsageError("--aggregate: "+err.Error(), "for example order/4711")
		}
		s.Aggregates = append(s.Aggregates, a)
	}
	if _, err := route.NewAllow(f.topics); err != nil {
		return nil, &cli.Exit{Code: cli.Usage, Err: err}
	}
	if fault := route.TopicFault(f.toTopic, ""); f.toTopic != "" && fault != "" {
		return nil, cli.UsageError("--to-topic: "+fault, route.TopicForm)
	}
	if s.Empty() {
		return nil, cli.UsageError("which events?", "name a time, a topic or aggregates: --from, --to, --in-topic, --aggregate, --event")
	}
	if !s.From.IsZero() && !s.To.IsZero() && !s.From.Before(s.To) {
		return nil, cli.UsageError("--from is not before --to", "exchange them")
	}
	return s, nil
}

// replaying is one run of replay.
type replaying struct {
	app    *App
	cfg    *config.Config
	flags  *replayFlags
	conn   *pgx.Conn // for the log and the progress
	source replay.Source
	before *checkpoint.Replay // the run that goes on, or nil
	sel    *replay.Selection
	plan   replayPlan
	left   *checkpoint.Checkpoint // of the relay, or nil
}

// replay publishes the selected events again, or prints the plan.
func (a *App) replay(ctx context.Context, f *replayFlags) error {
	cfg, err := a.Load(config.NeedPostgres | config.NeedSink)
	if err != nil {
		return err
	}
	if err := needsTable(cfg, "events cannot be published again", "consumers can read them again from Kafka, as long as the topic keeps them"); err != nil {
		return err
	}
	if len(cfg.Kafka.Brokers) == 0 {
		return cli.UsageError("no brokers are named", "set --brokers or WALPOST_BROKERS")
	}
	r := &replaying{app: a, cfg: cfg, flags: f}
	if err := r.connect(ctx); err != nil {
		return err
	}
	defer r.close(ctx)
	if r.left, err = ops.RefuseInDoubt(ctx, r.conn, cfg); err != nil {
		return err
	}
	if err := a.refuseOtherTopics(ctx, r.conn, cfg); err != nil {
		return err
	}
	if f.resume != "" {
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
	if !f.plan { // what is counted now is to be there when its turn comes
		if err := retention.Pause(ctx, r.conn); err != nil {
			return ops.Exit(pg.Describe(err))
		}
	}
	if err := r.count(ctx); err != nil {
		return err
	}
	refused := r.refused()
	if refused == nil {
		refused = r.unnoted(ctx)
	}
	if refused == nil {
		refused = r.alone(ctx, r.before != nil)
	}
	if f.plan {
		r.stillThere(ctx)
		if err := r.plan.print(a); err != nil {
			return err
		}
		return refused
	}
	if refused != nil {
		return refused
	}
	op := operation{plan: r.plan.Plan}
	if r.before != nil {
		op.run = r.before.Run
	}
	if err := a.operate(ctx, r.conn, cfg.Postgres.Slot, op, r.publish); err != nil || r.plan.Cleaned == nil {
		return err
	}
	return &cli.Exit{Code: cli.Findings, Err: fmt.Errorf("the replay may lack events: %s", r.plan.Cleaned), HintText: "for their events, " + withoutRows}
}

// connect opens two connections. The rows come on one of them, as slowly as they are
// published.
func (r *replaying) connect(ctx context.Context) (err error) {
	if r.conn, err = r.app.operatorConn(ctx, r.cfg, "replay"); err != nil {
		return err
	}
	if r.source.Conn, err = pg.Connect(ctx, r.conn.Config(), "walpost/"+r.cfg.Postgres.Slot+"/replay"); err != nil {
		r.close(ctx)
		return ops.Exit(err)
	}
	return nil
}

func (r *replaying) close(ctx context.Context) {
	for _, conn := range []*pgx.Conn{r.conn, r.source.Conn} {
		if conn != nil {
			_ = conn.Close(context.WithoutCancel(ctx))
		}
	}
}

// loadRun loads what an earlier run was to publish.
func (r *replaying) loadRun(ctx context.Context) (err error) {
	if r.flags.selector != "" {
		return cli.UsageError("--resume and --"+r.flags.selector+" exclude each other", "the run goes on with what it was to publish")
	}
	r.before, err = checkpoint.LoadReplay(ctx, r.conn, r.cfg.Postgres.Slot, r.flags.resume)
	switch {
	case err != nil:
		return ops.Exit(pg.Describe(err))
	case r.before == nil:
		return cli.UsageError(fmt.Sprintf("there is no run %q of this slot", r.flags.resume), "select run, started_at, events from walpost.replay where finished_at is null")
	case r.before.Finished:
		return cli.UsageError(fmt.Sprintf("run %s is finished: it has published %d events", r.before.Run, r.before.Events), "omit --resume, and select what is to be published again")
	}
	r.sel = &replay.Selection{}
	if err := json.Unmarshal(r.before.Selection, r.sel); err != nil {
		return err
	}
	if r.sel.Rate != nil && !r.flags.hasRate {
		r.flags.rate = *r.sel.Rate
	}
	if r.sel.Ordered != r.cfg.Postgres.SnapshotOrder {
		return cli.UsageError(fmt.Sprintf("run %s has read the rows in another order than postgres.snapshot_order says now", r.before.Run),
			"give --snapshot-order as it was when you began the run; or omit --resume, and select again what is to be published")
	}
	return nil
}

// prepare finds out what makes the records, and what must not be published.
func (r *replaying) prepare(ctx context.Context) error {
	cfg, slotName := r.cfg, r.cfg.Postgres.Slot
	translation, err := r.app.readOnlyTranslation(ctx, cfg, r.conn.Config())
	if err != nil {
		return startExit(err)
	}
	r.source.Translator = translation.Translator
	outbox, err := rows.Resolve(ctx, r.conn, slotName, translation)
	if err != nil && outbox.Current == nil {
		return ops.Exit(err)
	}
	if err != nil && !pg.IsMissingTable(err) { // else no relay has noted any
		return ops.StoreExit(err, r.conn)
	}
	r.source.Tables, r.source.Were = outbox.All(), outbox.Were
	r.sel.Order = cfg.Postgres.SnapshotOrder
	if r.before == nil {
		r.sel.Ordered = r.sel.Order
		if err = r.findPublishedPoint(ctx); err != nil {
			return err
		}
	}
	// Only now: what is not confirmed yet can still come into quarantine.
	r.source.Withheld, err = checkpoint.ReadWithheld(ctx, r.conn, slotName)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return ops.Exit(pg.Describe(err))
	}
	decisions := checkpoint.DecisionReader{Conn: r.conn, Slot: slotName}
	if r.source.Decisions, err = quarantine.ReadDecisions(ctx, decisions); err != nil {
		return ops.Exit(pg.Describe(err))
	}
	r.source.Store, r.source.Allow = decisions, cfg.Topics.Allow
	if r.plan.gaps, err = checkpoint.OpenGaps(ctx, r.conn, slotName); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return ops.Exit(pg.Describe(err))
	}
	if bad := route.Refused(cfg.Topics.Allow, r.sel.ToTopic); r.sel.ToTopic != "" && bad != nil {
		return cli.UsageError("--to-topic: "+bad.Error(), bad.Hint())
	}
	r.source.Selection = *r.sel
	return nil
}

// findPublishedPoint finds the point before which everything is published, or was set aside.
func (r *replaying) findPublishedPoint(ctx context.Context) error {
	next, err := ops.AwaitOpenTransactions(ctx, r.conn)
	if err != nil {
		return err
	}
	point, behind, err := ops.PublishedBefore(ctx, r.conn, r.cfg, r.flags.wait)
	if err == nil && point == "" {
		err = &cli.Exit{Code: cli.Decision, Err: errors.New("nothing tells which events are published"),
			HintText: `run this beside the relay ("walpost run"), which confirms them`}
	}
	r.sel.WrittenBefore, r.plan.Behind = point, behind
	if oldest, failed := strconv.ParseUint(point, 10, 64); failed == nil && oldest < next { // a cursor gives a snapshot, which is exact
		r.sel.AskedBefore = strconv.FormatUint(next, 10)
	}
	return err
}

// unnoted refuses a replay into a partition that has lost records while no relay runs. Only its end tells the next relay of
// the loss, and the replay would move that.
func (r *replaying) unnoted(ctx context.Context) error {
	if r.left == nil || r.before != nil || len(r.plan.gaps) > 0 {
		return nil
	}
	had := ops.HadRecords(r.left)
	maps.DeleteFunc(had, func(p sink.Partition, _ int64) bool { return r.plan.Topics[p.Topic] == 0 })
	if len(had) == 0 {
		return nil
	}
	if runs, err := r.relayRuns(ctx); err != nil || runs {
		return err
	}
	kafka, err := r.app.kafkaToAsk(r.cfg)
	if err != nil {
		return err
	}
	if lost, _ := ops.LostTopic(ctx, kafka, had, r.left.TopicIDs); lost != "" { // the replay itself says what does not answer
		return &cli.Exit{
			Code: cli.Decision, Err: fmt.Errorf("topic %q lacks records that it had, and no relay has noted that as a gap yet: a replay would hide it", lost),
			HintText: `start "walpost run", which notes the gap; "walpost status" then says what publishes the missing events`,
		}
	}
	return nil
}
