package sink

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kversion"
)

// TestTopicIDs: only topics that exist have one, and an older broker is not asked.
func TestTopicIDs(t *testing.T) { virtual(t, testTopicIDs) }
func testTopicIDs(t *testing.T) {
	for want, versions := range map[int]*kversion.Versions{0: kversion.V2_7_0(), 2: kversion.V2_8_0()} {
		r := newRig(t, newCluster(t, kfake.SeedTopics(3, "a", "b"), kfake.MaxVersions(versions)), nil).start(t)
		if ids, err := r.TopicIDs(r.ctx, []string{"a", "missing", "b"}); err != nil || len(ids) != want {
			t.Errorf("%v, %v; want %d ids", ids, err, want)
		}
	}
}
