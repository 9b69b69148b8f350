package progress

import (
	"context"
	"maps"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// This file records the gaps that stored offsets would hide: another Kafka cluster, and lost records.

// NoteTopic remembers a topic that has events of the slot.
func (c *Checkpointer) NoteTopic(topic string) {
	c.topicsMu.Lock()
	defer c.topicsMu.Unlock()
	c.topics[topic] = true
}

// Topics returns the topics of NoteTopic.
func (c *Checkpointer) Topics() map[string]bool {
	c.topicsMu.Lock()
	defer c.topicsMu.Unlock()
	return maps.Clone(c.topics)
}

// ClusterChanged reports whether another cluster answers than at the claim's start, or one that had no id then.
func (c *Checkpointer) ClusterChanged() bool {
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	now := c.opt.Sink.Status().Cluster
	return now != "" && now != c.cluster
}

// NoteKafkaMoved reports whether the cluster differs from that of the checkpoint, or else of the last claim.
// If so, it notes a gap for what was published there.
func (c *Checkpointer) NoteKafkaMoved(stored *checkpoint.Checkpoint, cluster string, to pglogrepl.LSN) bool {
	before := c.cluster // only Adopt writes it
	if stored != nil {
		for p := range stored.Offsets {
			c.NoteTopic(p.Topic)
		}
		if stored.KafkaCluster != "" {
			before = stored.KafkaCluster
		}
	}
	if !continuity.AnotherKafka(before, cluster) {
		return false
	}
	if len(c.Topics()) > 0 || c.opt.Relay.State().HasPublished { // without a checkpoint no topic is known
		c.opt.Gaps.Note(continuity.KafkaMoved(before, cluster, to, c.opt.Gaps.Open()))
	}
	return true
}

// FindLost checks the other partitions of topics that have lost records, and notes the gap.
func (c *Checkpointer) FindLost(ctx context.Context, to pglogrepl.LSN) {
	if c.opt.Kafka.FindLost(ctx) {
		c.writeLock.Lock()
		defer c.writeLock.Unlock()
		c.noteLost(to)
	}
}

// NoteLost notes what the sink knows to be missing, without asking Kafka.
func (c *Checkpointer) NoteLost(ctx context.Context, to pglogrepl.LSN) error {
	return c.WithLock(ctx, func() error {
		c.noteLost(to)
		return nil
	})
}

// noteLost is NoteLost for a caller that holds writeLock. No checkpoint is written between the sink's answer and the gap.
// A standby notes no loss. Its successor may have repaired that, and would not know that its offsets were lowered (I13).
func (c *Checkpointer) noteLost(to pglogrepl.LSN) {
	claim := c.claim.Load()
	if claim.Started() {
		c.NoteKafkaMoved(nil, c.opt.Sink.Status().Cluster, to)
	}
	c.noting.Store(true)
	defer c.noting.Store(false)
	lost := c.opt.Kafka.Lost()
	if len(lost) == 0 || c.standby.Load() {
		return
	}
	for p := range lost {
		claim.forget(p) // it counts records that are gone
	}
	c.opt.Gaps.Note(continuity.KafkaLost(lost, to, c.opt.Gaps.Open()))
}

// LossUnwritten reports whether the relay knows of a loss or a gap that the database lacks.
//
// A loss goes from the sink through noteLost to the gap book, and from there to the database. It is looked
// for in that order, so it cannot pass unseen: the caller reads kafka before the call, and the database after it.
func (c *Checkpointer) LossUnwritten(kafka *sink.Status) bool {
	return kafka.Lost || c.noting.Load() || c.opt.Gaps.Unwritten()
}
