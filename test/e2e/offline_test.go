package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestOffline: what an operator asks a relay for can be done without one, by the command
// itself.
func TestOffline(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	name := o.topic("doc")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
	r := o.start()
	o.insertLarge("doc", "a", 1, 2_000_000)
	o.insertLarge("doc", "b", 2, 2_000_000)
	o.insertLarge("doc", "c", 3, 2_000_000)
	for n := 4; n <= 9; n++ {
		o.insertLarge("doc", string(rune('a'+n%3)), n, 10)
	}
	o.awaitQuarantined("refused", 3)
	o.awaitQuarantined("behind", 6)
	r.stop()
	ids := query[[]int64](o, `select array_agg(id order by id) from walpost.quarantine where slot = $1 and state = 'refused'`, o.slot)

	_, stderr, code := o.run("quarantine", "retry", "--all", "--wait", "10ms")
	if code != 1 || !strings.Contains(stderr, "--offline") {
		t.Errorf("retry without a relay: exit %d\n%s", code, stderr)
	}
	if _, stderr, code := o.run("quarantine", "retry", "--all", "--offline"); code != 3 || !strings.Contains(stderr, "MESSAGE_TOO_LARGE") {
		t.Errorf("retry of what is refused still: exit %d\n%s", code, stderr)
	}
	// The shell of an operator may lack the relay's topic template.
	shell := *o
	shell.prefix += "_other"
	refuses := func(args ...string) {
		t.Helper()
		if _, stderr, code := shell.run(args...); code != 4 || !strings.Contains(stderr, "--topic '"+o.prefix+".<aggregate_type>'") {
			t.Fatalf("%v with another template: exit %d\n%s", args, code, stderr)
		}
	}
	refuses("quarantine", "discard", fmt.Sprint(ids[0]), "--offline", "--reason", "test data")
	refuses("replay", "--from", "1h")
	refuses("drain")
	o.must("quarantine", "discard", fmt.Sprint(ids[0]), "--offline", "--reason", "test data")
	if n := o.quarantined("behind"); n != 4 {
		t.Errorf("%d events are held, want those of two keys", n)
	}
	alterTopic(t, o.brokers, name, "max.message.bytes", "20000000")
	testkit.Await(t, "an empty quarantine", func() bool {
		_, _, _ = o.run("quarantine", "retry", "--all", "--offline")
		return o.quarantined("refused")+o.quarantined("behind") == 0
	})
	o.inOrder("doc", 8)

	o.insertLarge("doc", "a", 10, 10)
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	refuses("recover", "--offline")
	if out := o.says(0, "the backfill published", "recover", "--offline"); strings.Contains(out, `{"`) {
		t.Errorf("recover: %s", out)
	}
	// Another cluster than before may be a mistake in this one command.
	other := *o
	other.brokers = privateKafka(t, kafkaserver.Options{}).Addr()
	if _, stderr, code := other.run("drain"); code != 4 || !strings.Contains(stderr, "published to another Kafka cluster") {
		t.Errorf("drain with other brokers: exit %d\n%s", code, stderr)
	}
	o.must("drain")
	if ids := o.missing("doc"); len(ids) > 1 {
		t.Errorf("%d events are missing, and one was discarded", len(ids))
	}
}
