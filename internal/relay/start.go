package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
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
	if t.kafka == nil {
		t.started.Store(true)
		return nil
	}
	if err := t.copies.check(ctx, from.history, from.stored); err != nil {
		return err
	}
	if t.started.Load() {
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
	t.started.Store(true)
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
		if peers, err = find(ctx, cluster, lsnOf(from.stored) == 0); err != nil {
			return err
		}
	}
	stored, claimLater, err := t.claimAtStart(ctx, h, cluster, from.stored)
	if err != nil {
		return err
	}
	facts := scanFacts{history: h, stored: stored, older: from.scan.From, kafkaMoved: t.checkpointer.noteKafkaMoved(stored, cluster, h.LSN)}
	facts.unordered = from.tables || len(peers) > 0
	facts.buffer = t.sink.Status().LimitBytes
	scan := t.adoptScan(facts, cluster, claimLater)
	plan := &scan.Recovery
	plan.TransactionalID, plan.Holds, plan.Rows = TransactionalID(h.SystemID, t.opt.SlotName, from.stored), t.confirmer.onProvenStream, from.tables
	if stored != nil {
		t.inVain.set(stored.InVain)
	}
	t.prepareComparison(plan, from, stored, cluster)
	if !t.checkpointer.disabled() {
		plan.Register, plan.RegisterProducers = t.register, t.checkpointer.registerProducers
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
	for p := range plan.Offsets {
		t.checkpointer.noteTopic(p.Topic)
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
	t.checkpointer.findLost(ctx, h.LSN)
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

// errCheckpointMoved says that the predecessor saved a position after this session chose where to begin.
// The stream could bring events that lie below the saved offsets, where the scan would not find them.
var errCheckpointMoved = fmt.Errorf("the previous relay's checkpoint changed while this relay acquired the slot: %w", net.ErrClosed)

// errClaimedBetween says that another relay claimed the checkpoint between our read and our claim, as when
// this process was frozen. It may have published events from beyond the WAL's end that this session knows.
var errClaimedBetween = fmt.Errorf("another relay may have used the slot since this relay connected: %w", net.ErrClosed)

// claimAtStart returns the checkpoint as claimed. It claims only the epoch that it has read, because this relay may
// have lost the slot since, and would stop the one that has it. If the checkpoint has been unwritable for too long,
// the term starts with the one read before, which is older but right, and later makes the claim.
func (t *term) claimAtStart(ctx context.Context, h slot.History, cluster string, before *checkpoint.Checkpoint) (stored *checkpoint.Checkpoint, later func(context.Context) error, err error) {
	c := t.checkpointer
	if c.disabled() {
		t.startUnrecorded(h.LSN)
		return before, nil, nil
	}
	stored, err = t.claimCheckpoint(ctx, epochOf(before), h, cluster, before)
	switch {
	case errors.Is(err, checkpoint.ErrTakenOver):
		return nil, nil, errClaimedBetween
	case err != nil && !c.goOnWithout(err):
		return nil, nil, err
	case err != nil:
		c.confirmLimit.Store(uint64(max(h.LSN, lsnOf(before), confirmNone)))
		return before, func(ctx context.Context) error {
			_, err := t.claimCheckpoint(ctx, checkpoint.AnyEpoch, h, cluster, before)
			return err
		}, nil
	case stored == nil:
		return nil, nil, nil
	case stored.LSN > 0:
		c.confirmLimit.Store(uint64(max(h.LSN, stored.LSN) + t.opt.Source.Reserve))
	}
	switch {
	case stored.Epoch > epochOf(before)+1: // between the claim and its read
		return nil, nil, errClaimedBetween
	case stored.SystemID == h.SystemID && stored.LSN > h.LSN && stored.LSN > lsnOf(before):
		return nil, nil, errCheckpointMoved
	}
	return stored, nil, nil
}

// claimCheckpoint takes the checkpoint, and reads it again: the predecessor went on until it lost the slot.
// From here on, a predecessor that is frozen can register no partition, and so writes to no new one.
func (t *term) claimCheckpoint(ctx context.Context, after int64, h slot.History, cluster string, before *checkpoint.Checkpoint) (*checkpoint.Checkpoint, error) {
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	ahead := int64(t.opt.Source.Reserve)
	if before != nil && h.LSN > before.LSN && !t.gaps.Unwritten() {
		ahead += int64(h.LSN - before.LSN) // the slot is there already, and rightly so
	}
	stored, err := t.opt.Store.ClaimAfter(call, after, checkpoint.Checkpoint{SystemID: h.SystemID, Timeline: h.Timeline, KafkaCluster: cluster, Ahead: &ahead}, t.opt.Instance)
	if errors.Is(err, checkpoint.ErrNoStore) {
		if err := t.checkpointer.beginWithout(ctx, before, err); err != nil {
			return nil, err
		}
		t.startUnrecorded(h.LSN)
		return before, nil // we may still read what was left
	}
	if err != nil {
		return nil, err
	}
	made := continuity.Claim{Instance: t.opt.Instance, Epoch: epochOf(stored), LSN: lsnOf(stored), Uncontested: stored == nil || stored.Epoch == epochOf(before)+1}
	if last := t.checkpointer.lastClaim.Load(); last != nil && stored == nil {
		made.Epoch = last.Epoch
	}
	if epochOf(before) > 0 && before.Owner != t.opt.Instance && t.attachedAt.Load() == nil {
		t.confirmer.forget() // this term reads the tables, so its claim says nothing of where the other instance left the slot
	}
	t.checkpointer.lastClaim.Store(&made)
	t.checkpointer.historyHidden.Store(false)
	return stored, nil
}

// startUnrecorded notes that the term starts at a position without a checkpoint.
func (t *term) startUnrecorded(at pglogrepl.LSN) {
	t.withoutCheckpoint.Store(true)
	t.checkpointer.unrecordedFrom.Store(uint64(at))
}

func epochOf(c *checkpoint.Checkpoint) int64 {
	if c == nil {
		return 0
	}
	return c.Epoch
}

func lsnOf(c *checkpoint.Checkpoint) pglogrepl.LSN {
	if c == nil {
		return 0
	}
	return c.LSN
}
