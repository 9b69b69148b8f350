package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/failpoint"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// What is here happens between the first session's start and its first message: the
// relay fences older instances off, and finds out what they have delivered.

// begin is called by the pump before it reads the first message of a session. In
// the first session it fences predecessors off and reads what they delivered. rows says that
// the tables are read, and not the stream.
func (r *recovery) begin(ctx context.Context, h slot.History, walEnd pglogrepl.LSN, c *checkpoint.Checkpoint, rows bool) error {
	if r.sink == nil {
		return nil
	}
	id := r.transactionalID(h, c)
	if err := r.copies.check(ctx, h, c); err != nil || r.recovered.Load() {
		return err
	}
	cluster, err := r.sink.ClusterID(ctx)
	if err != nil {
		return r.sinkError(ctx, err)
	}
	var later func(context.Context) error
	r.withoutCheckpoint.Store(r.disabled())
	if !r.disabled() {
		before := c
		switch c, err = r.claim(ctx, h, cluster, before); {
		case err != nil && !r.goOnWithout(err):
			return err
		case err != nil:
			// What is known of the predecessor is older than it could be, and right.
			c = before
			later = func(ctx context.Context) error {
				_, err := r.claim(ctx, h, cluster, before)
				return err
			}
			r.confirmLimit.Store(uint64(max(h.LSN, lsnOf(c), confirmNone)))
		case c != nil && c.LSN > 0:
			r.confirmLimit.Store(uint64(max(h.LSN, c.LSN) + r.opt.Reserve))
		}
		switch {
		case c != nil && c.Epoch > epochOf(before)+1:
			return errClaimedBetween
		case c != nil && c.SystemID == h.SystemID && c.LSN > h.LSN && (before == nil || c.LSN > before.LSN):
			return errCheckpointMoved
		}
	}
	plan := sink.Recovery{
		TransactionalID: id,
		Offsets:         map[sink.Partition]int64{},
		Inherited:       map[sink.Partition]bool{},
		Holds:           r.confirmer.onProvenStream,
		Rows:            rows,
	}
	if c != nil {
		r.mu.Lock()
		r.inVain = c.InVain
		r.mu.Unlock()
		plan.InVain.Coordinator, plan.InVain.Leader = slices.Contains(c.InVain, noCoordinator), slices.Contains(c.InVain, noLeader)
		plan.InVain.Topics = c.MissingTopics()
	}
	moved := r.noteKafkaMoved(c, cluster, h.LSN)
	var producers []checkpoint.Producer
	switch {
	case moved:
		r.forgetStored()
	case c == nil:
	case c.SystemID != h.SystemID:
		r.log.Warn("the checkpoint is of another database cluster and not used", zap.String("system_id", c.SystemID))
		r.forgetStored()
	default:
		for p, offset := range c.Offsets {
			plan.Offsets[sink.Partition(p)] = offset
		}
		producers = c.Producers
		for _, p := range producers {
			plan.Producers = append(plan.Producers, sink.Producer(p))
		}
		if c.LSN > h.LSN {
			// Its position was refused: the server does not have that WAL. It must
			// not stay there until the WAL has grown to it; the offsets stay.
			r.forgetStored()
			r.writeLock.Lock()
			r.unsaved = maps.Clone(c.Offsets)
			r.writeLock.Unlock()
		}
	}
	if r.restored { // what this process wrote since is not in the checkpoint
		r.writeLock.Lock()
		for _, p := range r.producers {
			plan.Producers = append(plan.Producers, sink.Producer(p))
		}
		r.writeLock.Unlock()
	}
	for p, offset := range r.lookFrom {
		if own, ok := plan.Offsets[sink.Partition(p)]; !ok || offset < own {
			plan.Offsets[sink.Partition(p)] = offset
			if !sink.Complete(plan.Producers) {
				plan.Inherited[sink.Partition(p)] = true
			}
		}
	}
	r.prepareComparison(&plan, h, walEnd, c, cluster)
	r.writeLock.Lock()
	if len(r.lookFrom) > 0 && r.otherHistory {
		// The stored offsets are forgotten. The next session looks for what this one sends,
		// so it needs these.
		r.unsaved = make(map[checkpoint.Partition]int64, len(plan.Offsets))
		for p, offset := range plan.Offsets {
			r.unsaved[checkpoint.Partition(p)] = offset
		}
	}
	if c != nil && c.Timeline != h.Timeline {
		r.otherTimeline = true
		r.confirmLimit.Store(confirmNone)
	}
	switch {
	case cluster != "":
		r.cluster = cluster
	case c != nil && r.cluster == "":
		r.cluster = c.KafkaCluster // it may get its id later, and be another one
	}
	r.mayWrite, r.pendingClaim, r.producers = later == nil, later, producers
	r.writeLock.Unlock()
	if !r.disabled() {
		plan.Register, plan.RegisterProducers = r.registerUntilReset(), r.registerProducers
	}
	if r.opt.Predecessor != nil {
		before, since := c != nil && c.LSN > 0, r.opt.Predecessor()
		if before && len(producers) > 0 && since != nil && !since.All {
			since = nil // a relay has come to the end of what the other tool had left
		}
		// A takeover leaves no producers: the other tool has published since our offsets, which may
		// be weeks old. What comes again is behind both offsets, so the higher one will do.
		old := before && len(c.Producers) == 0
		looks := []*sink.Since{since}
		if since != nil && r.opt.Narrow != nil {
			looks[0] = r.opt.Narrow(ctx, since)
			if old {
				looks = append(looks, r.leftOut(since, looks[0], plan.Offsets))
			}
		}
		for _, since := range looks {
			if err := r.inherit(ctx, since, &plan, before, old, true); err != nil {
				return err
			}
		}
	}
	others := moved || r.copied || !sink.Complete(plan.Producers)
	for _, since := range []*sink.Since{r.lookThrough, r.sinceLost(c, moved)} {
		if err := r.inherit(ctx, since, &plan, true, false, others); err != nil {
			return err
		}
	}
	for p := range plan.Offsets {
		r.noteTopic(p.Topic)
	}
	// The quarantine is read while the sink waits for Kafka. So a full one makes a start hardly longer.
	var forSink sink.Quarantine
	prepared := sync.OnceValues(func() (*checkpoint.InQuarantine, error) { return r.quarantine.prepare(ctx, h.LSN, walEnd, &forSink) })
	go func() { _, _ = prepared() }()
	plan.Quarantine = func() (sink.Quarantine, error) {
		_, err := prepared()
		return forSink, err
	}
	failed := r.sink.Recover(ctx, plan)
	aside, err := prepared()
	switch {
	case err != nil && !sink.IsFenced(failed):
		return err
	case failed != nil:
		return r.sinkError(ctx, failed)
	}
	r.topicIDs.due.Store(true)
	if !moved && c != nil {
		r.compareTopicIDs(ctx, c.TopicIDs)
	}
	r.kafkaLost(ctx, h.LSN)
	r.quarantine.lacksOlder.Store(!rows && aside != nil && len(aside.Open) > 0 && (r.wentBack || r.compare.wanted()))
	if err := r.quarantine.begin(ctx, aside); err != nil {
		return err
	}
	failpoint.Hit("relay.recovered")
	r.otherHeldSlot, r.restored, r.wentBack, r.lostAside, r.replayEnd = false, false, false, false, walEnd
	r.recovered.Store(true)
	return nil
}

func (r *recovery) noteTopic(topic string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.topics == nil {
		r.topics = make(map[string]bool)
	}
	r.topics[topic] = true
}

// sinceLost says where to look for what was delivered to partitions of which the checkpoint
// does not tell, because it was restored or is of another Kafka cluster; nil: nowhere.
func (r *recovery) sinceLost(c *checkpoint.Checkpoint, moved bool) *sink.Since {
	if !r.restored && !moved {
		return nil
	}
	r.mu.Lock()
	topics := maps.Clone(r.topics)
	r.mu.Unlock()
	since := &sink.Since{Topics: func(name string) bool { return topics[name] }}
	if c != nil && !c.SavedAt.IsZero() {
		since.Time = c.SavedAt.Add(-clockDifference)
	}
	return since
}

// clockDifference is how far the clocks of PostgreSQL and of the records' timestamps
// may be apart.
const clockDifference = 5 * time.Minute

// sinkError says what an error of the sink means. When we are fenced, another relay has the
// transactional id. If we took it back, both would fence each other for ever. So the relay
// ends.
func (r *recovery) sinkError(ctx context.Context, err error) error {
	switch {
	case sink.IsFenced(err):
		r.takenOver(err)
		return err
	case ctx.Err() != nil:
		return err // we were told to stop, or the stream is lost
	}
	return &kafkaError{err}
}

// takenOver ends the relay.
func (r *recovery) takenOver(err error) {
	select {
	case r.takeover <- err:
	default: // it is said already
	}
}

// inherit adds the partitions in which another tool may have left events that it
// had not confirmed, from where they can begin. Should we be killed before the
// replay is over, our successor finds them in our checkpoint. Where we have
// published before, what is in the checkpoint is enough for the partitions that
// are in it, unless it is old. Where no others can have written events of ours, only what our own producers wrote counts.
func (r *recovery) inherit(ctx context.Context, since *sink.Since, plan *sink.Recovery, before, old, others bool) error {
	if since == nil {
		return nil
	}
	found, err := r.sink.OffsetsSince(ctx, *since)
	if silent, ok := errors.AsType[*sink.UnreadError](err); ok && since != r.lookThrough {
		// What these have is sent again, unless they have come back when they are read.
		for _, p := range silent.Partitions {
			found[p] = 0
		}
	} else if err != nil {
		return r.sinkError(ctx, err)
	}
	for p, offset := range found {
		if own, ok := plan.Offsets[p]; !ok || (since.All || !before) && offset <= own || old && !since.All && offset > own {
			plan.Offsets[p] = offset
			if others {
				plan.Inherited[p] = true
			}
		}
	}
	r.log.Info("looking for what another relay has delivered", zap.Int("partitions", len(found)), zap.Bool("all", since.All), zap.Time("since", since.Time))
	if r.disabled() || len(found) == 0 {
		return nil
	}
	if len(plan.Inherited) > 0 {
		r.writeLock.Lock()
		r.producers = nil // our successor could not tell which partitions they are
		r.writeLock.Unlock()
	}
	if err := r.write(ctx, r.tracker.Mark(), plan.Offsets); err != nil && !r.goOnWithout(err) {
		return err
	}
	return nil
}

// leftOut are the topics of our offsets that Narrow has taken out of since; nil: none. No event comes again there. They are
// looked at all the same, so that they are not read from offsets that may be weeks old.
func (r *recovery) leftOut(since, narrowed *sink.Since, ours map[sink.Partition]int64) *sink.Since {
	topics := make(map[string]bool)
	for p := range ours {
		if since.Topics(p.Topic) && !narrowed.Topics(p.Topic) {
			topics[p.Topic] = true
		}
	}
	if len(topics) == 0 {
		return nil
	}
	left := *since
	left.Topics = func(name string) bool { return topics[name] }
	if since.All {
		left.All, left.Time = false, r.now()
	}
	return &left
}

// errCheckpointMoved: the predecessor saved its last position after we had looked
// for where to start, and may have been killed before it confirmed that position
// to the slot. The stream would then bring events that Kafka has below the offsets
// which were saved with it. The relay only looks after these offsets, so it would
// publish the events twice.
var errCheckpointMoved = fmt.Errorf("the predecessor's checkpoint moved while the slot was taken: %w", net.ErrClosed)

// errClaimedBetween: another relay has claimed the checkpoint after we had read it, and before our own claim. It may have
// had the slot, as when this process was frozen, and published events from beyond the WAL's end that this session knows.
// The session would not look for these in Kafka.
var errClaimedBetween = fmt.Errorf("another relay may have had the slot since this session began: %w", net.ErrClosed)

// unchanged looks again before a gap is noted because the slot is further than the
// checkpoint allows: that was read before the slot's position was. Another instance may
// have gone on, and stopped, in between.
func (r *recovery) unchanged(ctx context.Context, left *checkpoint.Checkpoint, gap *checkpoint.Gap) error {
	if gap == nil || gap.Reason != checkpoint.SlotMoved && gap.Reason != checkpoint.SlotMissing || left == nil || r.opt.Store == nil {
		return nil
	}
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	now, err := r.opt.Store.Load(call)
	if err != nil {
		return err
	}
	same := now != nil && now.LSN == left.LSN && now.Owner == left.Owner && now.SavedAt.Equal(left.SavedAt) &&
		(now.Ahead == nil) == (left.Ahead == nil) && (now.Ahead == nil || *now.Ahead == *left.Ahead)
	if !same {
		return errCheckpointMoved
	}
	return nil
}

// claim takes the checkpoint, now that the slot is ours, and reads it again: the
// predecessor went on until it lost the slot. It must come before anything is
// made of what is read. A predecessor that is frozen, or has not noticed yet, can
// make no partition known to us any more, and writes to none that it cannot make
// known.
func (r *recovery) claim(ctx context.Context, h slot.History, cluster string, before *checkpoint.Checkpoint) (*checkpoint.Checkpoint, error) {
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	ahead := int64(r.opt.Reserve)
	if before != nil && h.LSN > before.LSN && !r.gaps.unwritten() {
		ahead += int64(h.LSN - before.LSN) // the slot is there already, and rightly so
	}
	c, err := r.opt.Store.Claim(call, checkpoint.Checkpoint{SystemID: h.SystemID, Timeline: h.Timeline, KafkaCluster: cluster, Ahead: &ahead}, r.opt.Instance)
	if errors.Is(err, checkpoint.ErrNoStore) {
		if err := r.beginWithout(ctx, before, err); err != nil {
			return nil, err
		}
		r.withoutCheckpoint.Store(true)
		return before, nil // we may still read what was left
	}
	if err == nil && c != nil {
		r.epoch = c.Epoch
	}
	if err == nil {
		r.onlyClaim.Store(c == nil || c.Epoch == epochOf(before)+1)
		r.claimed.Store(true)
		r.historyHidden.Store(false)
	}
	return c, err
}

// epochOf is zero where there is no checkpoint.
func epochOf(c *checkpoint.Checkpoint) int64 {
	if c == nil {
		return 0
	}
	return c.Epoch
}

// lsnOf is zero where there is no checkpoint.
func lsnOf(c *checkpoint.Checkpoint) pglogrepl.LSN {
	if c == nil {
		return 0
	}
	return c.LSN
}
