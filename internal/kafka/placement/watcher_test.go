package placement

import (
	"testing"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
)

func TestIgnoredTopicIsNotSampled(t *testing.T) {
	t.Parallel()
	w := NewWatcher("", zap.NewNop())
	w.Ignore("heartbeats")
	w.Add(map[client.Partition]int64{{Topic: "heartbeats"}: 5, {Topic: "events"}: 5})
	if next := <-w.queue; next.topic != "events" || len(w.queue) > 0 {
		t.Errorf("queued %s and %d more", next.topic, len(w.queue))
	}
}
