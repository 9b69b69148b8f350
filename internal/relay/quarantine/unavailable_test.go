package quarantine

import (
	"context"
	"slices"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// tries notes how many events the relay lets be tried; zero is all.
type tries struct {
	Store
	most []int
}

func (s *tries) TryAgain(_ context.Context, _ string, most int) error {
	s.most = append(s.most, most)
	return nil
}

type nothingBack struct{ Sink }

func (nothingBack) PartitionsBack(string) bool { return false }

// TestAllFollowAnEventThatItsPartitionTakes: the sink does not say again that the partition is back. An event that is refused
// again has no others tried: that would never end.
func TestAllFollowAnEventThatItsPartitionTakes(t *testing.T) {
	t.Parallel()
	for refused, want := range map[bool][]int{false: {0}, true: nil} {
		q, store := newKeeper(t), &tries{}
		q.opt.Store = store
		q.sink.Sink = nothingBack{}
		rel := newRelease(nil, []checkpoint.Quarantined{{Topic: "t", Key: []byte("a"), Reason: sink.Unavailable}})
		rel.refusedKeys = map[string]bool{keyName("t", []byte("a")): refused}
		q.schedule.probes.noteFlowing(rel)
		for range 2 {
			q.schedule.probes.scheduleRetries(t.Context(), []string{"t"})
		}
		if !slices.Equal(store.most, want) {
			t.Errorf("refused again: %t; tried %v, want %v", refused, store.most, want)
		}
	}
}
