package e2e

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// loseOrders recreates the topic of orders under a relay, after 10 events. Ten more wait when it returns.
func (o *outbox) loseOrders() *relay {
	o.t.Helper()
	o.createTopic("user")
	r := o.publishTen("--quarantine-topic-missing-after", "1s")
	o.insertMany("user", 1, 1, 1)
	r.awaitPublished(11)
	o.deleteTopic("order")
	o.insertMany("order", 11, 10, 3)
	o.awaitQuarantined("topic", 10)
	o.createTopic("order")
	o.wantGap(r, "kafka_lost")
	testkit.Await(o.t, "the reason of the wait", func() bool {
		return query[int](o, `select count(*) from walpost.quarantine where state = 'topic' and reason = 'records_lost'`) == 10
	})
	return r
}

// TestRecreatedTopicWaits: a recreated topic gets nothing until an operator has decided, and other topics flow.
// Then it has each event once and in order (I2).
func TestRecreatedTopicWaits(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for _, offline := range []bool{false, true} {
		t.Run(fmt.Sprintf("recover with a full quarantine, offline=%t", offline), func(t *testing.T) {
			t.Parallel()
			o := newOutbox(t, 0)
			r := o.loseOrders()
			o.says(3, "new events of these topics wait in quarantine", "status")
			o.says(0, `after "walpost recover"`, "quarantine", "list")

			r.kill() // the wait outlives the process
			const small = "--quarantine-max-events=20"
			r = o.start(small)
			o.insertMany("order", 21, 10, 3)
			o.insertMany("user", 2, 4, 1)
			o.awaitQuarantined("topic", 20)
			r.awaitPublished(4)
			o.insertMany("order", 31, 10, 3)
			r.awaitReason("quarantine")
			if n := len(o.read("order")); n > 0 {
				t.Fatalf("%d records before an operator has decided", n)
			}
			if offline {
				r.kill()
				t.Log(o.must("recover", "--offline"))
			} else {
				t.Log(o.must("recover", "--wait", "1m"))
			}
			if n := o.quarantined("topic"); n > 0 {
				t.Errorf("%d events are left in quarantine", n)
			}
			if offline {
				r = o.start(small)
			}
			o.insertMany("order", 41, 10, 3)
			o.awaitConfirmed()
			r.stop()
			o.inOrder("order", 50)
			o.inOrder("user", 5)
		})
	}
	t.Run("the rows of the oldest waiting events are deleted", func(t *testing.T) {
		t.Parallel()
		o := newOutbox(t, 0)
		o.loseOrders().stop()
		o.exec(`delete from ` + o.table + ` where (payload->>'n')::int between 11 and 15`)
		o.insertMany("order", 21, 10, 3) // only the table and the stream have these
		if stdout, stderr, code := o.run("recover", "--offline"); code != 3 {
			t.Fatalf("exit %d, want 3 for a gap with deleted rows\n%s%s", code, stdout, stderr)
		}
		r := o.start()
		o.awaitCount("order", 30)
		o.awaitConfirmed()
		r.stop()
		o.inOrder("order", 30)
	})
	t.Run("give up", func(t *testing.T) {
		t.Parallel()
		o := newOutbox(t, 0)
		r := o.loseOrders()
		o.must("recover", "--give-up", "the topic starts afresh")
		o.insertMany("order", 21, 10, 3)
		r.awaitPublished(31)
		r.stop()
		o.inOrder("order", 20)
	})
	t.Run("restart with continue", func(t *testing.T) {
		t.Parallel()
		o := newOutbox(t, 0)
		o.loseOrders().stop()
		r := o.start(goOnAfterLoss)
		r.awaitPublished(10)
		o.wantGap(r, "kafka_lost")
		r.stop()
		o.inOrder("order", 10)
	})
}
