package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestI9QuarantineLostByAFailover: the standby has the rows, and its slot is advanced past them, as Patroni does. It lacks their
// entries in quarantine. The relay that has set them aside publishes them from the table, before newer events.
func TestI9QuarantineLostByAFailover(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{Major: 17})
	o.createTopic("order")
	standby := standbyOf(t, primary, pgserver.StandbyOptions{Settings: map[string]string{"hot_standby_feedback": "on"}})
	there := o.at(standby)
	made := make(chan error, 1)
	go func() {
		_, err := there.db.Exec(t.Context(), `select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
		made <- err
	}()
	testkit.Await(t, "a slot on the standby", func() bool {
		o.exec(`select pg_log_standby_snapshot()`)
		return len(made) > 0
	})
	must.OK(t, <-made)
	r := o.viaHosts(primary.Addr(), standby.Addr()).start("--poll-interval", "1s", "--quarantine-topic-missing-after", "3s")
	o.insertMany("order", 1, 3, 1)
	r.awaitPublished(3)
	o.awaitConfirmed()

	lock := testkit.Connect(t, o.dsn)
	testkit.ExecOn(t, lock, `begin; lock walpost.quarantine in exclusive mode`) // until the standby is cut off
	o.insertMany("late", 1, 2, 1)
	testkit.Await(t, "the rows on the standby", func() bool { return there.rows() == 5 })
	must.OK(t, standby.Detach(t.Context()))
	testkit.ExecOn(t, lock, `rollback`)
	o.awaitQuarantined("topic", 2)
	o.awaitConfirmed()
	there.exec(`select pg_replication_slot_advance($1, $2::text::pg_lsn)`, o.slot,
		query[string](o, `select confirmed_flush_lsn::text from pg_replication_slots where slot_name = $1`, o.slot))
	must.OK(t, primary.Kill9(t.Context()))
	there.createTopic("late")
	must.OK(t, standby.Promote(t.Context()))

	there.insertMany("late", 3, 1, 1)
	there.awaitCount("late", 3)
	there.awaitClosed(counterReset)
	r.awaitReady()
	there.awaitConfirmed()
	r.stop()
	there.inOrder("late", 3)
	there.inOrder("order", 3)
}

// TestDecidedDuringARefill: a refill has set events aside, and an operator decides on them. Then the stream brings the
// same events, because the slot is older than the refill. The decisions hold.
func TestDecidedDuringARefill(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o := newOutbox(t, 0)
	name := o.topic("doc")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1, Config: map[string]string{"max.message.bytes": "3000"}})
	r := o.start()
	o.insertLarge("doc", "a", 1, 10)
	o.awaitCount("doc", 1)
	o.awaitConfirmed()
	r.stop()
	o.exec(`alter publication ` + o.slot + ` drop table ` + o.table)
	o.insertLarge("doc", "a", 2, 10)
	o.exec(`alter publication ` + o.slot + ` add table ` + o.table)
	unwanted := o.insertLarge("doc", "a", 100, 5000)
	o.insertLarge("doc", "a", 3, 10)
	cut := o.insertLarge("doc", "b", 4, 5000)
	stall := newFile(t)
	r = o.startBinary(failpoints(t), []string{failpoint.Env + "=relay.before-open=stall:" + stall + "@2"}) // the first session finds the gap
	o.awaitQuarantined("refused", 2)
	number := func(id string) string {
		return query[string](o, `select coalesce(number, id)::text from walpost.quarantine where slot = $1 and event_id = $2 and commit_lsn = '0/0'`, o.slot, id)
	}
	o.must("quarantine", "discard", number(unwanted), "--reason", "test data")
	payload := filepath.Join(t.TempDir(), "small.json")
	must.OK(t, os.WriteFile(payload, []byte(`{"n": 4}`), 0o600))
	o.says(1, "", "quarantine", "replace", number(cut), "--payload", payload, "--reason", "cut", "--wait", "1s")
	alterTopic(t, o.brokers, name, "max.message.bytes", "20000") // Kafka would take both now
	must.OK(t, os.Remove(stall))
	o.insertLarge("doc", "a", 5, 10)
	o.awaitCount("doc", 5)
	o.awaitConfirmed()
	o.awaitNewerTopics()
	r.stop()
	o.says(0, "the quarantine is empty", "quarantine", "list")
	o.inOrder("doc", 5)
	o.must("verify", "--settle", "0s")
}
