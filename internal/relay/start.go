package relay

import (
	"context"
	"errors"
	"sync"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// origin is where a term's events come from.
type origin struct {
	history slot.History
	walEnd  pglogrepl.LSN
	stored  *checkpoint.Checkpoint // as read before the slot or the snapshot was taken; nil: none
	tables  bool                   // a snapshot is read, not the stream
	scan    backfill.Scan
}

// begin is called by the pump before the first event of each session or snapshot. The first call starts the term.
func (t *term) begin(ctx context.Context, from origin) error {
	t.checkpointer.WarnIfDisabled()
	if t.kafka == nil {
		t.claim.Start()
		return nil
	}
	if err := t.copies.check(ctx, from.history, from.stored); err != nil {
		return err
	}
	if t.claim.Started() {
		if !t.opt.Source.Polls { // a server that was restored during the start may not reach the earlier end for long
			t.replayEnd.Store(min(t.replayEnd.Load(), uint64(from.walEnd)))
		}
		return nil
	}
	t.attempted = true
	if err := t.start(ctx, from); err != nil {
		return err
	}
	failpoint.Hit("relay.recovered")
	if !from.tables {
		t.holdOverlap(from.stored, from.walEnd)
	}
	t.replayEnd.Store(uint64(from.walEnd))
	t.claim.Start()
	return nil
}

// start claims the checkpoint, fences older instances off, finds out what they have delivered, and reads
// the quarantine.
func (t *term) start(ctx context.Context, from origin) error {
	h := from.history
	cluster, err := t.kafka.ClusterID(ctx)
	if err != nil {
		return t.sinkError(ctx, err)
	}
	if before := t.opt.Source.BeforeTerm; before != nil {
		if err := before(ctx); err != nil {
			return err
		}
	}
	var peers []*checkpoint.Checkpoint
	if find := t.opt.Source.Peers; find != nil {
		if peers, err = find(ctx, cluster, from.stored.Position() == 0); err != nil {
			return err
		}
	}
	taken, err := t.checkpointer.Take(ctx, h, cluster, from.stored)
	if err != nil {
		return err
	}
	stored := taken.Stored
	facts := scanFacts{history: h, stored: stored, older: from.scan.From, kafkaMoved: t.checkpointer.NoteKafkaMoved(stored, cluster, h.LSN)}
	facts.unordered = from.tables || len(peers) > 0
	facts.buffer = t.sink.Status().LimitBytes
	scan := t.adoptScan(facts, cluster, taken)
	plan := &scan.Recovery
	plan.Exact = t.beginsAtExactOffsets(taken, facts, &scan)
	plan.SlotAhead = h.LSN > stored.Position()
	// A polling peer can publish a row before the commit time that a stream reports for it.
	plan.EstimatedCommits = t.opt.Source.Polls || len(peers) > 0
	plan.TransactionalID, plan.Holds, plan.Rows = TransactionalID(h.SystemID, t.opt.SlotName, from.stored), t.confirmer.OnProvenStream, from.tables
	if stored != nil {
		t.inVain.set(stored.InVain)
	}
	t.prepareComparison(plan, from, stored, cluster)
	if !t.checkpointer.Disabled() {
		plan.Register, plan.RegisterProducers = t.register, t.checkpointer.RegisterProducers
		plan.Admit = t.opt.Admit
	}
	if err := t.skipChunks(ctx, plan, facts, cluster); err != nil {
		return err
	}
	if err := t.widenScan(ctx, &scan, facts, from.scan); err != nil {
		return err
	}
	if err := t.includePeers(ctx, plan, peers, from); err != nil {
		return err
	}
	if t.opt.Placement != nil && len(plan.Admitted(plan.Offsets)) > 0 {
		t.opt.Placement.NoteWritten()
	}
	for p := range plan.Offsets {
		t.checkpointer.NoteTopic(p.Topic)
	}
	// A slot that no relay has parked may have passed events with records, which only the scan shows (I13).
	if plan.Exact && (!plan.SlotAhead || len(plan.Offsets) == 0 || continuity.IsParkedAfter(stored.Position(), h.LSN)) {
		t.checkpointer.ExpectExact()
	}

	var keptIDs, ids map[string]string
	if !facts.kafkaMoved && stored != nil {
		keptIDs = stored.TopicIDs
	}
	aside, err := t.fenceAndScan(ctx, *plan, from, func() { ids = t.topicIDs.Current(ctx, keptIDs) })
	if err != nil {
		return err
	}
	err = t.expectReuse(ctx, from, aside)
	if err != nil {
		return err
	}
	t.noteRestorePoint(ctx, from, stored, cluster, plan.Producers)
	t.topicIDs.NoteProgress()
	t.topicIDs.ReportRecreated(keptIDs, ids)
	t.checkpointer.FindLost(ctx, h.LSN)
	if err := t.beginWaiting(ctx, stored); err != nil {
		return err
	}
	t.exemptWaiting()
	t.quarantine.ExpectOlder(!from.tables && aside != nil && len(aside.Open) > 0 && (t.inherited.suspicion.wentBack || t.compare.IsWanted()))
	if from.tables {
		t.quarantine.ExpectTableRows()
	}
	return t.quarantine.Begin(ctx, aside)
}

// beginsAtExactOffsets reports whether every own record that the scan will find belongs to an event that comes again (I13).
func (t *term) beginsAtExactOffsets(taken progress.Taken, facts scanFacts, scan *scanPlan) bool {
	c := taken.Stored
	switch {
	case facts.unordered, t.opt.Source.Polls, t.checkpointer.Disabled(), scan.stored.OtherHistory:
		return false
	case len(scan.Offsets) == 0: // no relay has published yet
		return true
	case !taken.Exact, len(c.Producers) == 0, len(c.Gaps) > 0, len(t.gaps.Open()) > 0:
		return false
	case t.confirmer.MayBeSynchronous(): // the predecessor may have stopped waiting for its saves
		return false
	}
	return !t.inherited.suspicion.restored && !t.wentBack(facts.history, c) && !t.serverStarted(facts.history, c)
}

// register is called by the sink before it first writes to partitions.
func (t *term) register(ctx context.Context, offsets map[sink.Partition]int64) error {
	if t.opt.Placement != nil && len(offsets) > 0 {
		t.opt.Placement.NoteWritten()
		ends := make(map[sink.Partition]int64)
		for p, end := range offsets {
			if end > 0 {
				ends[p] = end
			}
		}
		t.opt.Placement.Add(ends)
	}
	return t.checkpointer.Register(ctx, t.claim, offsets)
}

// fenceAndScan runs the sink's recovery. The quarantine is read meanwhile, so a full one hardly delays a start.
// afterScan runs while the producer is registered.
func (t *term) fenceAndScan(ctx context.Context, plan sink.Recovery, from origin, afterScan func()) (*checkpoint.InQuarantine, error) {
	var (
		forSink sink.Quarantine
		aside   *checkpoint.InQuarantine
		err     error
	)
	prepared := make(chan struct{})
	go func() {
		defer close(prepared)
		aside, err = t.quarantine.Prepare(ctx, from.history.LSN, from.walEnd, &forSink)
	}()
	var background sync.WaitGroup
	defer background.Wait()
	plan.Quarantine = func() (sink.Quarantine, error) {
		<-prepared
		background.Go(afterScan)
		return forSink, err
	}
	failed := t.kafka.Recover(ctx, plan)
	<-prepared
	switch {
	case err != nil && !sink.IsFenced(failed):
		return nil, err
	case failed != nil:
		return nil, t.sinkError(ctx, failed)
	}
	return aside, nil
}

// sinkError interprets an error of the sink. A fenced relay exits: if it took the transactional id back,
// the two relays would fence each other for ever.
func (t *term) sinkError(ctx context.Context, err error) error {
	switch {
	case sink.IsFenced(err):
		t.takenOver(err)
		return err
	case ctx.Err() != nil:
		return err // we were told to stop, or the stream is lost
	}
	return &kafkaError{err}
}

// IsFenced says that Run ended because another relay of the same slot has taken
// over.
func IsFenced(err error) bool {
	_, takenOver := errors.AsType[*progress.TakenOverError](err)
	return takenOver || sink.IsFenced(err)
}
