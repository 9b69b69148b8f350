package sink

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
)

// TestFindTruncated: a command learns of a partition that has lost records, and of one that does not tell.
func TestFindTruncated(t *testing.T) { virtual(t, testFindTruncated) }
func testFindTruncated(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
	var mended atomic.Bool
	withoutLeader(c, &mended)
	k, p := newRig(t, c, nil).Client(), Partition{Topic: "t", Number: 1}
	defer k.CloseIdle()
	_, err := k.FindTruncated(t.Context(), map[Partition]int64{p: 5})
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Partition != 1 || !strings.HasPrefix(problem.Hint(e), "start broker 7") {
		t.Errorf("without a leader: %v", err)
	}
	mended.Store(true)
	if short, err := k.FindTruncated(t.Context(), map[Partition]int64{p: 5}); err != nil || short == nil || *short != p {
		t.Errorf("with an empty leader: %v, %v", short, err)
	}
	if short, err := k.FindTruncated(t.Context(), map[Partition]int64{p: 0, {Topic: "deleted", Number: 0}: 5}); err != nil || short != nil {
		t.Errorf("with a deleted topic: %v, %v", short, err)
	}
}
