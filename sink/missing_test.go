package sink

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

// TestI2LongTopicIsHeldByItsHash: a predecessor has left records of a topic with a long name, and of a key in another one.
func TestI2LongTopicIsHeldByItsHash(t *testing.T) {
	t.Parallel()
	whole, partly := strings.Repeat("a", longKey+1), strings.Repeat("b", longKey+1)
	hash := func(topic string) string {
		sum := sha256.Sum256([]byte(topic))
		return string(sum[:])
	}
	q := newQuarantine(nil, nil, quarantineWriter{})
	q.begin(Quarantine{Groups: []Group{{Topic: hash(whole), All: true}, {Topic: hash(partly), Key: []byte("k")}}})
	if !q.holds(&Record{Topic: whole}) || !q.holds(&Record{Topic: partly, Key: []byte("k")}) || q.holds(&Record{Topic: partly}) {
		t.Error("other records are held than those of the groups")
	}
}

// TestProbedTopicsAreLimited checks that topics do not pile up before a metadata refresh, and that one beyond the limit is found later.
func TestProbedTopicsAreLimited(t *testing.T) { virtual(t, testProbedTopicsAreLimited) }
func testProbedTopicsAreLimited(t *testing.T) {
	r := newRig(t, newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t")), func(*Options) {})
	for i := range maxProbed {
		r.TopicUsable(fmt.Sprint("missing", i))
	}
	if r.TopicUsable("t") || len(r.topics) != maxProbed {
		t.Errorf("the sink keeps %d topics before its first refresh, want %d", len(r.topics), maxProbed)
	}
	r.start(t)
	r.until(t, "the topic that exists", func() bool { return r.TopicUsable("t") })
}
