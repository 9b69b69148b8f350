package relay

import (
	"testing"
	"testing/synctest"

	"github.com/walpost/walpost/sink"
)

// TestKafkaGetsItsIDLate: a cluster that had no id when the session began is compared with the one before as soon as it
// has one.
func TestKafkaGetsItsIDLate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			before, later string
			changed       bool
		}{{"k", "", false}, {"k", "k", false}, {"k", "l", true}, {"", "", false}, {"", "k", true}} {
			l := &left{loaded: leftAt(50, 0), cluster: new(string)}
			l.loaded.KafkaCluster = c.before
			l.claimed = l.loaded
			b := withLeft(t, l)
			b.start()
			_, end := b.commit(row{"1", "a", "x"})
			b.awaitConfirmed(end)
			b.kafka.updateStatus(func(status *sink.Status) { status.Cluster = c.later })
			if got := b.relay.checkpointer.ClusterChanged(); got != c.changed {
				t.Errorf("before %q, later %q: changed is %t", c.before, c.later, got)
			}
		}
	})
}
