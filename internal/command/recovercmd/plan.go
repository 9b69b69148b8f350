package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/verifycmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

func (r *recovering) steps(ctx context.Context) (steps []string) {
	if hint := r.grants(); hint != "" {
		steps = append(steps, "first, "+hint)
	}
	if r.slotErr != nil {
		steps = append(steps, r.making())
	}
	if r.Config.Messages() {
		gap := checkpoint.Gap{Messages: true}
		if len(r.gaps) == 1 && r.gaps[0].Reason == checkpoint.Upgraded {
			gap = r.gaps[0]
		}
		steps = append(steps, r.Textf("leave the gap open: %s", gaphint.Remedy(gap)))
	}
	var here []checkpoint.Gap // whose events this server has
	for _, g := range r.gaps {
		if g.Reason == checkpoint.OldPrimary {
			steps = append(steps, r.Textf("leave gap %d open: %s", g.ID, gaphint.Remedy(g)))
		} else {
			here = append(here, g)
		}
	}
	if r.lacksSlot() && len(r.flags.Gaps) == 0 { // without a checkpoint, this gap has all rows
		if gap, err := checkpoint.ForeseeGap(ctx, r.Conn, r.Config.Postgres.Slot, r.info.SystemID); err == nil {
			here = append(here, gap)
		}
	}
	set, _ := r.Outbox.Resolve(ctx, r.SlotConn, tables.ForLookup) // the plan names the renamed tables that this role can find
	replaced := set.In(tables.Replaced)
	var rows []string
	for _, t := range r.tables {
		since, some := checkpoint.MissingOf(here, t.String())
		if !some && len(r.gaps) > 0 {
			continue
		}
		partitions, where := checkpoint.PartitionsOf(here), t.String()
		if partitions != nil {
			where = "the attached partitions of " + where
		}
		n, written, _ := r.CountWritten(ctx, r.SlotConn, t, since, partitions...)
		r.rows += n
		rows = append(rows, fmt.Sprintf("%s in %s", written, where))
		for _, was := range replaced {
			if was.Name != t {
				continue
			}
			n, written, _ := r.CountWritten(ctx, r.SlotConn, was.Definition.Table, since)
			r.rows += n
			rows[len(rows)-1] += fmt.Sprintf(", and %s in %s, which previously had that name", written, was.Definition)
		}
	}
	steps = append(steps, publishing(rows)...)
	if from := r.wanted.From; !from.IsZero() && len(here) > 0 {
		return append(steps, "give up the rows written before "+from.UTC().Format(time.RFC3339)+" (--from)")
	}
	for _, g := range here {
		if from := g.Wanted.From; !from.IsZero() && !r.wanted.All {
			steps = append(steps, fmt.Sprintf("for gap %d, give up the rows written before %s, as set by an earlier --from; --from all includes them again", g.ID, from.UTC().Format(time.RFC3339)))
		}
	}
	return steps
}

// refuseFrom refuses a time where it would give up rows that are known as never published.
func (r *recovering) refuseFrom() error {
	tells := func(g checkpoint.Gap) bool {
		asked := g.Wanted != checkpoint.Wanted{} || g.Backfill.Outcome == checkpoint.NeedsFrom
		return !asked && !g.Copied && !g.OfAnyAge() && !g.Manual && g.Reason != checkpoint.KafkaLost && g.Reason != checkpoint.AnotherKafka
	}
	if r.wanted.From.IsZero() || len(r.gaps) > 0 && !slices.ContainsFunc(r.gaps, tells) {
		return nil
	}
	return cli.UsageError("--from would give up older events that were never published",
		problem.Do("run %q without --from: it publishes the missing events, and requires --from only if it cannot determine which rows were published",
			walpost.Recover))
}

// publishing are the steps for the rows of each table.
func publishing(rows []string) (steps []string) {
	for _, r := range rows {
		steps = append(steps, "backfill the missing events from "+r)
	}
	if len(rows) > 1 {
		steps[len(steps)-1] += "; if an aggregate has events in several tables, they are published table by table, not in commit order"
	}
	return steps
}

func (r *recovering) making() string {
	if errors.Is(r.slotErr, slot.ErrNotFound) {
		return "recreate slot " + strconv.Quote(r.Config.Postgres.Slot) + ", which does not exist"
	}
	return "recreate slot " + strconv.Quote(r.Config.Postgres.Slot) + ": " + r.slotErr.Error()
}

// lacking says how much of the tables Kafka lacks, where transaction ids do not tell what was
// published. Empty: they do, or it cannot be found out now.
func (r *recovering) lacking(ctx context.Context) string {
	if !slices.ContainsFunc(r.gaps, func(g checkpoint.Gap) bool {
		return g.Reason != checkpoint.OldPrimary && (g.Copied || g.PublishedBefore == "" || g.Backfill.Ended())
	}) {
		return ""
	}
	cfg, err := r.Load(config.NeedPostgres | config.NeedSink)
	if err != nil || len(cfg.Kafka.Brokers) == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, compareTime)
	defer cancel()
	var report *verify.Report
	err = r.Run(ctx, cfg, readerSpec, func(s *command.Session) (err error) {
		opt := verify.Options{Slot: cfg.Postgres.Slot, TimeColumn: cfg.Retention.TimeColumn, To: time.Now(), Margin: 10 * time.Minute, Shared: true, Whole: true}
		if err := s.Conn.QueryRow(ctx, "select pg_snapshot_xmax(pg_current_snapshot())::text").Scan(&opt.PublishedBefore); err != nil {
			return err
		}
		report, err = verifycmd.Compare(ctx, s, opt)
		return err
	})
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Sprintf("counting the events missing in Kafka takes too long for a plan; %q counts them", walpost.Verify)
	}
	if client.IsDenied(err) {
		return r.Textf("cannot count the events missing in Kafka: %s; %s",
			cli.SingleSpaced(err.Error()), problem.RemedyOr(err, problem.Do("%q shows the missing ACL", walpost.Verify)))
	}
	if err != nil {
		return ""
	}
	lacks, expired := report.Counts[verify.Missing], int64(0)
	for _, s := range report.Settled {
		if s.What == "expired" || s.What == "compacted" {
			expired += s.Events
		}
	}
	text := fmt.Sprintf("Kafka lacks %d of %d events", lacks+expired, report.Events)
	if expired > 0 {
		text += fmt.Sprintf("; %d of these are older than its retained records, and may have been published", expired)
	}
	for i := range report.Findings {
		if f := &report.Findings[i]; f.Why == verify.WhyUntimed {
			text += fmt.Sprintf("; it may lack %d more: these rows have no timestamp to determine whether their records expired", f.Deleted)
		}
	}
	if report.Deleted > 0 {
		text += fmt.Sprintf(`; it may also lack the %d whose rows cleanup has deleted, which recover cannot publish: %q counts those that are missing, `+
			"and rows can be restored from a backup (docs/operator-commands.md#events-whose-rows-are-deleted)", report.Deleted, walpost.Verify)
	}
	return text
}

// readerSpec is a second session, whose connection a comparison has to itself.
var readerSpec = command.Spec{Purpose: "recover", Server: command.Newest, Direct: true}

// compareTime bounds how long a plan may read the topics.
const compareTime = time.Minute

// cost estimates what recover would send, or says why that is not known.
func (r *recovering) cost(ctx context.Context) (cost *Cost, unknown string) {
	gaps := slices.DeleteFunc(slices.Clone(r.gaps), checkpoint.Gap.OutOfReach)
	switch {
	case r.Config.Messages() || len(gaps) == 0 && !r.lacksSlot():
		return &Cost{}, "" // no backfill
	case len(r.Config.Kafka.Brokers) == 0:
		return nil, "kafka.brokers is not set"
	}
	var estimated Cost
	err := r.Run(ctx, r.Config, readerSpec, func(s *command.Session) (err error) {
		estimated, err = r.estimate(ctx, s, gaps)
		return err
	})
	if err != nil {
		return nil, whyNoCost(err)
	}
	return &estimated, ""
}

func (r *recovering) estimate(ctx context.Context, reader *command.Session, gaps []checkpoint.Gap) (cost Cost, err error) {
	e := Estimate{Config: r.Config, Conn: reader.Conn, Outbox: reader.Outbox}
	if r.lacksSlot() && len(r.flags.Gaps) == 0 {
		gap, err := checkpoint.ForeseeGap(ctx, e.Conn, r.Config.Postgres.Slot, r.info.SystemID)
		if err != nil {
			return cost, pg.Describe(err)
		}
		gaps = append(gaps, gap)
	}
	for i := range gaps {
		gaps[i].Wanted = cmp.Or(r.wanted, gaps[i].Wanted)
	}
	if e.Translator, err = e.Outbox.PlanningTranslator(ctx, e.Conn); err != nil {
		return cost, err
	}
	if e.Outbox.NoID {
		return cost, errors.New("the records have no id header, which is needed to find events in Kafka")
	}
	if e.Kafka, err = r.KafkaScanner(ctx); err != nil {
		return cost, err
	}
	defer e.Kafka.CloseIdle()
	defer cli.NewProgress(r.Stderr, nil).ShowElapsed("comparing the outbox with Kafka")()
	return e.Cost(ctx, gaps)
}

// warnOfCapacity says beforehand that the relay will not get the temporary slot with which it reads the table.
func (r *recovering) warnOfCapacity(ctx context.Context) {
	if r.Config.Messages() {
		return
	}
	needed := 1
	if !r.info.Exists {
		needed++
	}
	if e, ok := catalog.Definite(slot.CheckFree(ctx, r.SlotConn, needed)); ok {
		r.Warn("the relay briefly needs a second slot to read the table; without it, newer events are published before those of the gap: "+e.Text, e.Remedy().Then("do that before the relay starts"))
	}
}
