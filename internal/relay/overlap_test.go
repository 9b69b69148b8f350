package relay

import (
	"context"
	"testing"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

// newestRecords is a Kafka whose newest records begin at offset 7 of the selected topics.
type newestRecords struct{ Kafka }

func (newestRecords) OffsetsSince(_ context.Context, since sink.Since) (map[sink.Partition]int64, error) {
	found := map[sink.Partition]int64{}
	for _, topic := range []string{"ours", "other"} {
		if since.All && since.Topics(topic) {
			found[sink.Partition{Topic: topic}] = 7
		}
	}
	return found, nil
}

// TestOverlapOffsets: the scan after a snapshot skips the oldest records only if it cannot remember them all.
func TestOverlapOffsets(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.useKafka(newestRecords{})
	term := b.relay.current()
	term.checkpointer.noteTopic("ours")
	if got := term.overlapOffsets(t.Context(), dedup.DefaultMaxEvents); got != nil {
		t.Errorf("a snapshot that fits the scan: %v", got)
	}
	if got := term.overlapOffsets(t.Context(), dedup.DefaultMaxEvents+1); len(got) != 1 || got[sink.Partition{Topic: "ours"}] != 7 {
		t.Errorf("a larger snapshot: %v", got)
	}
}
