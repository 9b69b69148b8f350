package consumer

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestChangeOfClient joins a group that franz-go leads, and takes over when that member leaves.
func TestChangeOfClient(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	s := newService(t, native)
	k := newTopic(t, 2)
	var owned atomic.Int64
	old, err := kgo.NewClient(kgo.SeedBrokers(k.brokers...), kgo.ConsumerGroup(k.name), kgo.ConsumeTopics(k.name),
		kgo.Balancers(kgo.StickyBalancer(), kgo.RangeBalancer()), kgo.HeartbeatInterval(100*time.Millisecond),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, assigned map[string][]int32) {
			owned.Store(int64(len(assigned[k.name])))
		}))
	must.OK(t, err)
	defer old.Close()
	testkit.Await(t, "the old client's partitions", func() bool { return owned.Load() == 2 })
	runner, _ := s.start(k.options(0), apply)
	testkit.Await(t, "a partition for each", func() bool { return owned.Load() == 1 && len(runner.Partitions()) == 1 })
	k.publish(2, 1, 3, []byte(`{}`))
	s.awaitApplied(3)
	old.LeaveGroup()
	s.awaitApplied(6)
	s.checkApplied(6)
}
