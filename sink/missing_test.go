package sink

import (
	"crypto/sha256"
	"strings"
	"testing"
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
