package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/outboxes"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// backfill runs the next due backfill in a term of its own, before the stream. If the relay is killed
// meanwhile, the next one runs it again, and finds in Kafka what this one has sent, and in which order. No backfill runs before a
// session has compared the catalog, because it overwrites what the checkpoint knows of the publication.
func (r *Relay) backfill(intake, delivery context.Context) error {
	if r.publication.current() == nil || len(r.backfills.Due()) == 0 {
		return nil
	}
	streamed := r.current()
	defer r.backfills.Begin()()
	if ready, err := r.readyForBackfill(intake, delivery, streamed); !ready {
		return err
	}
	deadline := r.now().Add(r.opt.BackfillWait)
	if ended, err := r.awaitOlder(intake); !ended {
		return err
	}
	plan, due, err := streamed.planBackfill(intake)
	if !due {
		return err
	}
	resumes, history := streamed.claim.Started() && !streamed.yielded && plan.SlotIntact(), r.status.history()

	t := r.nextTerm(nil)
	if t.kind = fromGap; plan.WasPublished() {
		t.kind = fromLoss
	}
	provenTo, err := t.runBackfill(intake, delivery, streamed, plan, deadline.Sub(r.now()))
	if t.pending() {
		return err // the relay stops without waiting for these events
	}
	r.backfills.Reconsider()                      // the slot may have been lost again meanwhile
	resumes = resumes && r.confirmer.Newest() > 0 // zero after the backfill has found another instance's claim
	r.nextTerm(func(o *outcome) {
		if provenTo > 0 {
			o.backfilledTo = provenTo
		}
		if now := r.status.history(); resumes && now.SystemID == history.SystemID && now.Timeline == history.Timeline {
			o.resume = new(streamed.pump.proof.newest)
		}
	})
	return err
}

// errFull postpones a backfill: an event in flight waits for room in quarantine, and only a streaming relay makes room.
var errFull = errors.New("the quarantine is full and cannot take an event of the backfill; streaming continues meanwhile")

// readyForBackfill waits until nothing is in flight and Kafka answers. If it
// returns false without an error, the stream goes on for the time being.
func (r *Relay) readyForBackfill(intake, delivery context.Context, t *term) (bool, error) {
	err := t.settleForBackfill(intake, delivery)
	if errors.Is(err, errFull) {
		r.log.Warn("gap backfill postponed", zap.Error(err), zap.Stringer("hint", problem.Do("%q shows how to free space in the quarantine", walpost.Status)))
		return false, nil
	}
	if err != nil {
		return false, err
	}
	// An open snapshot stops vacuum in the whole database, and Kafka can be down for days.
	r.status.set(r.now(), health.CatchingUp, health.Code{}, nil) // in this state, readiness shows what the sink waits for
	_, err = r.kafka.ClusterID(intake)
	return err == nil, err
}

// awaitOlder waits for the open write transactions of all databases, and reports whether they have ended in time.
func (r *Relay) awaitOlder(ctx context.Context) (bool, error) {
	naming, stopNaming := r.status.whileNaming(ctx)
	defer stopNaming()
	quiet := min(time.Second, r.opt.BackfillWait)
	xid, err := r.opt.Backfill.AwaitOlder(naming, "", quiet)
	if errors.Is(err, backfill.ErrOlder) {
		r.log.Warn("publishing waits for an open transaction to end, so that the gap is backfilled first",
			zap.Duration("at_most", r.opt.BackfillWait), zap.Stringer("hint", problem.Do("%q names the transaction", walpost.Status)))
		_, err = r.opt.Backfill.AwaitOlder(naming, xid, r.opt.BackfillWait-quiet)
	}
	if errors.Is(err, backfill.ErrOlder) {
		r.backfills.StopWaiting(ctx)
		return false, nil
	}
	return err == nil, err
}

// planBackfill returns the next plan, after leaving the gaps of large tables to the operator.
func (t *term) planBackfill(ctx context.Context) (plan backfill.Plan, due bool, err error) {
	if err := t.gaps.Reload(ctx); err != nil { // for partitions that were first written a moment ago
		return plan, false, err
	}
	if plan, due = backfill.Next(t.backfills.Due()); !due {
		return plan, false, nil
	}
	large, err := t.backfills.TooLarge(ctx, plan)
	if _, definite := catalog.Definite(err); definite || len(large) == 0 && err == nil {
		return plan, true, nil // the backfill reports what is wrong with the tables
	}
	if err != nil {
		return plan, false, err
	}
	return plan, false, t.leaveOpen(ctx, large, failedWith(problem.New("the tables exceed relay.auto_backfill_bytes, the limit of an automatic backfill",
		problem.Do("%q backfills them, and all other events wait meanwhile", walpost.Recover))))
}

// settleForBackfill waits until nothing is in flight, or returns errFull.
func (t *term) settleForBackfill(intake, delivery context.Context) error {
	if t.backfillEndsWait() {
		return t.settleAll(intake, delivery)
	}
	settling, cancel := context.WithCancelCause(delivery)
	defer cancel(nil)
	go func() {
		for retry.Wait(settling, 100*time.Millisecond) == nil {
			if t.quarantine.Full() {
				cancel(errFull)
			}
		}
	}()
	return t.settle(intake, settling)
}

// runBackfill publishes the plan's rows, and closes its gaps or records why they stay open. provenTo is the
// position up to which Kafka is then known to have every row, or zero. streamed is the previous term.
func (t *term) runBackfill(intake, delivery context.Context, streamed *term, plan backfill.Plan, wait time.Duration) (provenTo pglogrepl.LSN, err error) {
	naming, stopNaming := t.status.whileNaming(intake)
	rows, err := t.opt.Backfill.Open(naming, plan, wait)
	stopNaming()
	if errors.Is(err, backfill.ErrOlder) {
		t.backfills.StopWaiting(intake)
		return 0, nil
	}
	if _, definite := catalog.Definite(err); definite && !errors.Is(err, catalog.ErrInUse) {
		return 0, t.cannotBackfill(intake, plan.Gaps, err)
	}
	if err != nil {
		return 0, err
	}
	defer rows.Close(context.WithoutCancel(intake))
	if err := t.noteSwaps(intake, rows); err != nil {
		return 0, err
	}
	if due, err := t.refreshGaps(intake, plan.Gaps); !due {
		return 0, err
	}
	postponed, err := streamed.tablesToPostpone(intake, plan.Gaps)
	if err != nil {
		return 0, err
	}
	end := rows.History().LSN
	t.log.Info("backfilling possibly missing events from the table", zap.Int("gaps", len(plan.Gaps)), zap.Stringer("up_to_lsn", end))
	t.status.connecting(t.now(), rows.History())

	job, err := backfill.Prepare(intake, plan, rows, backfill.Options{Store: t.opt.Store, Kafka: t.kafka, Topics: t.opt.Topics, Log: t.log, Now: t.now})
	if err != nil {
		return 0, t.backfillFailed(intake, plan.Gaps, err)
	}
	job.Postponed = postponed.tables
	var result backfill.Result
	if len(job.Gaps) > 0 || slices.ContainsFunc(rows.Tables(), job.HasTable) {
		if result, err = t.publishMissing(intake, delivery, rows, job); err != nil {
			return 0, t.backfillFailed(intake, plan.Gaps, err)
		}
	}
	result.Published += postponed.published
	if len(postponed.tables) > 0 {
		t.postpone(plan.Gaps, postponement{tables: postponed.tables, published: result.Published})
		return 0, nil
	}
	if err := t.recordFailures(intake, job, result); err != nil || len(job.Gaps) == 0 {
		return 0, err
	}
	return t.concludeBackfill(intake, job, result, end)
}

// refreshGaps adds the dropped and swapped tables that were found after a backfill was planned. It reports whether the
// gaps are still due, because another replica may have backfilled them before this one got the snapshot's lock.
func (t *term) refreshGaps(ctx context.Context, gaps []checkpoint.Gap) (due bool, err error) {
	if err := t.gaps.Reload(ctx); err != nil {
		return false, err
	}
	open := t.gaps.Open()
	for i, planned := range gaps {
		at := slices.IndexFunc(open, func(g checkpoint.Gap) bool { return g.ID == planned.ID && g.Requested == planned.Requested })
		if at < 0 {
			return false, nil
		}
		gaps[i].Dropped = open[at].Dropped
		gaps[i].Replaced = open[at].Replaced
		gaps[i].Others = open[at].Others
	}
	return true, nil
}

// recordFailures keeps a gap open for each table that the backfill has not read.
func (t *term) recordFailures(ctx context.Context, job *backfill.Job, result backfill.Result) error {
	for _, f := range job.Failures {
		b := checkpoint.Backfill{Outcome: checkpoint.Failed, Events: int64(result.Published), Rows: int64(result.Rows), Error: stored.FailureOf("", f.Why)}
		b.Published = job.WasPublished() && result.Rows > 0 // ends the wait of the topics that lost records
		if errors.Is(f.Why, backfill.ErrNeedsFrom) {
			b.Outcome = checkpoint.NeedsFrom
		}
		t.log.Error("gap backfill failed", zap.String("error", f.Why.Text), zap.Stringer("hint", f.Why.Remedy()))
		if err := t.leaveOpen(ctx, []checkpoint.Gap{f.Gap}, b); err != nil {
			return err
		}
	}
	return nil
}

// publishMissing publishes what Kafka lacks of the rows, and waits until all are settled.
func (t *term) publishMissing(intake, delivery context.Context, rows backfill.Rows, job *backfill.Job) (backfill.Result, error) {
	if err := t.noteProgress(intake); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return backfill.Result{}, err
	}
	before := t.status.published.Load()
	stop := t.reportProgress(intake)
	result, err := t.pump.snapshot(intake, delivery, rows, job.Selection, job.Scan, rows.TimeColumn)
	stop()
	t.kafka.Blocking(true) // the stream waits for them
	defer t.kafka.Blocking(false)
	if settled := t.settle(intake, delivery); err == nil {
		err = settled
	}
	result.Published = t.status.published.Load() - before
	return result, err
}

// noteProgress stores how many rows were read, at least one, which shows that the backfill has begun.
func (t *term) noteProgress(ctx context.Context) error {
	return continuity.CallStore(ctx, func(ctx context.Context) error { return t.opt.Store.Refilling(ctx, max(1, int64(t.pump.turns.Load()))) })
}

// reportProgress does that every second, for the operator who waits.
func (t *term) reportProgress(ctx context.Context) (stop func()) {
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-quit:
				return
			}
			if err := t.noteProgress(ctx); err != nil {
				t.log.Debug("cannot record backfill progress", zap.Error(err))
			}
		}
	}()
	return func() {
		close(quit)
		<-done
	}
}

// noteSwaps adds the tables that had another name since the checkpoint to the requested gaps of all tables. If the stand-in
// was published too, the comparison of the catalog finds no fault, but a backfill does not read the stand-in's rows.
func (t *term) noteSwaps(ctx context.Context, rows backfill.Rows) error {
	gaps := slices.DeleteFunc(t.gaps.Open(), func(g checkpoint.Gap) bool {
		return !g.Requested || backfill.Limited(g) || g.Reason == checkpoint.PublicationChanged || g.Reason == checkpoint.KafkaLost
	})
	if len(gaps) == 0 {
		return nil
	}
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	stored, err := t.opt.Store.Load(call)
	if err != nil || stored == nil || stored.SystemID != rows.History().SystemID {
		return err
	}
	tables, err := rows.Replaced(ctx, stored.Publication, rows.Tables())
	if err != nil || len(tables) == 0 {
		return err
	}
	for _, gap := range gaps {
		gap.Lengthened = true // no new gap
		gap.Tables = outboxes.ReplacedIn(&catalog.ReplacedError{Tables: tables})
		if err := t.opt.Store.NoteGap(call, gap); err != nil {
			return err
		}
	}
	return nil
}

// backfillFailed leaves the gaps to the operator if another attempt would fail alike. Otherwise it returns err.
func (t *term) backfillFailed(ctx context.Context, gaps []checkpoint.Gap, err error) error {
	if errors.Is(err, catalog.ErrTable) || classify(err).reason == health.MappingMismatch {
		return t.cannotBackfill(ctx, gaps, err) // a row that cannot be read, or a table without a column
	}
	if silent, ok := errors.AsType[*dedup.SkippedError](err); ok { // all events of these partitions would be sent again
		return t.abandonBackfill(ctx, gaps, silent, problem.Do("then %q. %s", walpost.Recover, client.NoLeaderAdvice))
	}
	return err
}

// cannotBackfill records why nothing could be published. The stream goes on.
func (t *term) cannotBackfill(ctx context.Context, gaps []checkpoint.Gap, err error) error {
	hint := problem.RemedyOr(err, "fix the cause")
	// The relay does not retry by itself. For a missing or lost slot, recover is already the fix.
	if !errors.Is(err, slot.ErrNotFound) && !errors.Is(err, slot.ErrLost) {
		hint = hint.Then("then %q", walpost.Recover)
	}
	return t.abandonBackfill(ctx, gaps, err, hint)
}

// abandonBackfill logs the error and stores it with the gaps.
func (t *term) abandonBackfill(ctx context.Context, gaps []checkpoint.Gap, err error, hint *problem.Remedy) error {
	t.log.Error("gap backfill failed", zap.Error(err), zap.Stringer("hint", hint))
	return t.leaveOpen(ctx, gaps, failedWith(problem.New("the backfill failed: "+err.Error(), hint)))
}

func failedWith(err error) checkpoint.Backfill {
	return checkpoint.Backfill{Outcome: checkpoint.Failed, Error: stored.FailureOf("", err)}
}

// leaveOpen withdraws the request for a backfill, and stores the reason with the gaps.
func (t *term) leaveOpen(ctx context.Context, gaps []checkpoint.Gap, why checkpoint.Backfill) error {
	return t.gaps.Change(ctx, func(ctx context.Context) error { return t.opt.Store.RefillFailed(ctx, gaps, why) })
}

// checkGaps returns backfill.ErrDue if a gap has to be filled before the stream goes on.
func (p *parts) checkGaps(ctx context.Context) error {
	if p.checkpointer.Disabled() {
		return nil
	}
	return p.backfills.Check(ctx)
}

// scheduling implements backfill.Relay for the current term.
type scheduling struct{ *env }

func (s scheduling) QuarantineFull() bool {
	t := s.current()
	return t.quarantine.Full() && !t.backfillEndsWait()
}

func (s scheduling) Passed(g checkpoint.Gap) bool {
	t := s.current()
	stream, _ := t.confirmer.Current()
	postponed, _ := t.isPostponed(g)
	waits := postponed || s.opt.WaitOnLoss && g.HoldsTopics()
	return stream != nil && !t.starting() && !waits && !t.verdicts.isPending(g) && (t.tracker.Mark() >= g.To || !s.StreamsFirst(g))
}

func (s scheduling) StreamsFirst(g checkpoint.Gap) bool {
	t := s.current()
	if _, waits := t.isPostponed(g); waits || t.verdicts.isPending(g) {
		return true
	}
	reached := t.streamedTo()
	if g.To > reached && followsReplaced(g, t.tables.Entries(), t.publication.current(), t.nextTable.Load()) {
		return true // only the stream has the events of the replaced table, which are older
	}
	if good := t.monitor.Latest().Good; good != nil && g.From > good.CurrentLSN {
		return false // the gap came with a dump, and this server's WAL may never reach it
	}
	return g.Reason == checkpoint.PublicationChanged && (g.From > reached || t.publication.passesOver())
}

// followsReplaced reports whether one of a gap's own tables took the name of an older one, whose events the stream may
// still have. They are over when the stream's next row is of the new table. A gap of several tables does not wait as a
// whole, because the stream would pass the others' missing events: see tablesToPostpone.
func followsReplaced(g checkpoint.Gap, known []string, now *catalog.Published, next uint32) bool {
	tables := successorsIn(g, known, now)
	isNext := func(t catalog.PublishedTable) bool { return t.OID == next }
	return len(tables) > 0 && !coversSeveral(g, now) && !slices.ContainsFunc(tables, isNext)
}
