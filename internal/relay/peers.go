package relay

import (
	"context"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// leastPeerRecords is the least number of records that are scanned in a partition that only a peer has written.
const leastPeerRecords = 10_000

// includePeers makes the scan find what other slots or cursors of the same tables have published. Their producers count as this
// installation's, and their partitions are added.
func (t *term) includePeers(ctx context.Context, plan *sink.Recovery, peers []*checkpoint.Checkpoint, from origin) error {
	if len(peers) == 0 {
		return nil
	}
	anyProducer := len(plan.Producers) == 0 && len(plan.Offsets) > 0
	topics := make(map[string]bool)
	for _, peer := range peers {
		anyProducer = anyProducer || len(peer.Producers) == 0
		plan.Producers = append(plan.Producers, peer.Producers...)
		for p := range peer.Offsets {
			if _, known := plan.Offsets[p]; !known {
				topics[p.Topic] = true
			}
		}
	}
	if len(topics) > 0 {
		// The application may choose the timestamps, so the scan also goes back by records. Each event takes at least one position.
		since := &dedup.Since{Topics: func(name string) bool { return topics[name] }, All: from.tables || from.stored == nil || from.stored.Unpublished == nil}
		if !since.All {
			since.Time = t.now().Add(-*from.stored.Unpublished - continuity.ClockDifference)
			since.Records = max(int64(from.walEnd-from.history.LSN), leastPeerRecords)
		}
		if err := t.widen(ctx, plan, widening{since: since}); err != nil {
			return err
		}
	}
	if anyProducer {
		for p := range plan.Offsets {
			plan.Inherited[p] = true
		}
	}
	return nil
}
