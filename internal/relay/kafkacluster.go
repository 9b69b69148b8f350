package relay

import (
	"context"
	"errors"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// errAnotherKafka ends a term: offsets and producers mean nothing in another cluster. The old one may have
// lost its disks, a name may lead elsewhere, or an operator may have moved.
var errAnotherKafka = errors.New("connected to another Kafka cluster")

// watchKafka is the chore that notices another cluster, and records that Kafka has lost records.
func (c *chores) watchKafka(ctx context.Context) {
	switch t := c.current(); {
	case c.kafka == nil || !t.started.Load():
	case c.checkpointer.clusterChanged():
		c.restartSession(errAnotherKafka)
	default:
		c.checkpointer.findLost(ctx, t.tracker.Mark())
	}
}

// clusterChanged reports whether another cluster answers than at the term's start, or one that had no id then.
func (c *checkpointer) clusterChanged() bool {
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	now := c.sink.Status().Cluster
	return now != "" && now != c.cluster
}

// noteKafkaMoved reports whether the cluster differs from that of the checkpoint, or else of the last term.
// If so, it notes a gap for what was published there.
func (c *checkpointer) noteKafkaMoved(stored *checkpoint.Checkpoint, cluster string, to pglogrepl.LSN) bool {
	before := c.cluster // only a term's start writes it
	if stored != nil {
		for p := range stored.Offsets {
			c.noteTopic(p.Topic)
		}
		if stored.KafkaCluster != "" {
			before = stored.KafkaCluster
		}
	}
	if !continuity.AnotherKafka(before, cluster) {
		return false
	}
	c.mu.Lock()
	published := len(c.topics) > 0 || c.status.published.Load() > 0 // without a checkpoint no topic is known
	c.mu.Unlock()
	if published {
		c.gaps.Note(continuity.KafkaMoved(before, cluster, to, c.gaps.Open()))
	}
	return true
}

// findLost checks the other partitions of topics that have lost records, and notes the gap.
func (c *checkpointer) findLost(ctx context.Context, to pglogrepl.LSN) {
	if c.kafka.FindLost(ctx) {
		c.writeLock.Lock()
		defer c.writeLock.Unlock()
		c.noteLost(to)
	}
}

// noteLost notes what the sink knows to be missing. The caller holds writeLock, so no checkpoint is written
// between the sink's answer and the gap.
func (c *checkpointer) noteLost(to pglogrepl.LSN) {
	t := c.current()
	if t.started.Load() {
		c.noteKafkaMoved(nil, c.sink.Status().Cluster, to)
	}
	c.noting.Store(true)
	defer c.noting.Store(false)
	lost := c.kafka.Lost()
	if len(lost) == 0 {
		return
	}
	for p := range lost {
		delete(t.claim.unsaved, p) // it counts records that are gone
	}
	c.gaps.Note(continuity.KafkaLost(lost, to, c.gaps.Open()))
}

// lossUnwritten reports whether the relay knows of a loss or a gap that the database lacks.
//
// A loss goes from the sink through noteLost to the gap book, and from there to the database. It is looked
// for in that order, so it cannot pass unseen: the caller reads kafka before the call, and the database after it.
func (c *checkpointer) lossUnwritten(kafka *sink.Status) bool {
	return kafka.Lost || c.noting.Load() || c.gaps.Unwritten()
}

// cleanupWaits says why the database may not show yet that Kafka lacks records, or is empty. Until it does,
// the table may have the last copy of published events. See lossUnwritten for kafka.
func (t *term) cleanupWaits(kafka *sink.Status) string {
	switch {
	case t.kafka == nil:
	case t.starting():
		return "the relay has not yet checked whether Kafka still has the published events"
	case t.checkpointer.lossUnwritten(kafka):
		return "the relay has found a gap but has not yet recorded it"
	case !t.replayed.Load(), kafka.HoldCount == 0 && t.replaying():
		// Only an event shows that its topic is missing.
		return "the relay has not yet checked whether the topics exist for the events that were pending at startup"
	}
	return ""
}
