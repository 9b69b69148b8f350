package relay

import (
	"context"
	"maps"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

// A slot that is older than the initial snapshot brings the events committed in between again: the overlap. The
// deduplication scan of the stream's term finds those that the snapshot has delivered.

// overlapOffsets returns where that scan begins if the snapshot may have left more records than it can remember.
// Rows are read oldest first, so the overlap is among the newest records. With nil the checkpoint's offsets stay.
func (t *term) overlapOffsets(ctx context.Context, rows int) map[sink.Partition]int64 {
	inherited := t.opt.Predecessor != nil && t.opt.Predecessor() != nil // another tool's records count too
	if t.kafka == nil || rows <= dedup.DefaultMaxEvents && !inherited {
		return nil
	}
	t.checkpointer.mu.Lock()
	topics := maps.Clone(t.checkpointer.topics)
	t.checkpointer.mu.Unlock()
	offsets, err := t.kafka.OffsetsSince(ctx, sink.Since{All: true, Topics: func(name string) bool { return topics[name] }})
	if err != nil && ctx.Err() == nil {
		t.log.Warn("cannot find the snapshot's newest records; events committed since the slot was created may be duplicated", zap.Error(err))
	}
	return offsets
}

// settleIfInSnapshot settles a streamed event of the overlap that the snapshot has delivered. The sink would send
// it again after an older event of its key that the snapshot lacked, because its row was deleted.
func (p *pump) settleIfInSnapshot(r *sink.Record) bool {
	t := p.term
	if t.kind != fromStream || t.kafka == nil || !t.kafka.DeliveredDigest(sink.Digest(r)) {
		return false
	}
	t.acked([]sink.Ack{{Tx: r.Tag.Tx, N: 1, Topic: r.Topic, AlreadyInKafka: true}})
	return true
}
