package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestNoCoordinators: one broker that wants three replicas of its transactions and of
// its groups, as Kafka does by default, has no coordinator for either. Events flow all the
// same, status names the settings, the next start does not wait for them, and once they are
// mended both protections come back while the relay runs.
func TestNoCoordinators(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	const setting, groups = "transaction.state.log.replication.factor", "offsets.topic.replication.factor"
	cluster := privateKafka(t, kafkaserver.Options{Settings: map[string]string{setting: "3", groups: "3"}})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	o.createTopic("order")
	o.insertMany("order", 1, 100, 7)
	r := o.start()
	r.awaitPublished(100)
	r.awaitReady()
	s := r.await("what is off", func(s admin.Status) bool { return s.Protection.Fence != nil })
	if !strings.Contains(value(s.Protection.Fence), setting) {
		t.Errorf("fence off: %q, want something of %s", value(s.Protection.Fence), setting)
	}
	if !strings.Contains(value(s.Protection.Copy), groups) {
		t.Errorf("copies are not noticed: %q, want something of %s", value(s.Protection.Copy), groups)
	}
	if out, _, _ := o.run("status", "--admin-listen", r.Admin()); !strings.Contains(out, groups) || !strings.Contains(out, setting) {
		t.Errorf("status does not name the settings:\n%s", out)
	}
	o.awaitConfirmed()
	testkit.Await(t, "a note for the next start", func() bool {
		return query[int](o, `select cardinality(in_vain) from walpost.checkpoint where slot = $1`, o.slot) == 2
	})
	must.OK(t, cluster.Configure(map[string]string{setting: "1", groups: "1"}))
	must.OK(t, cluster.Term(t.Context(), 0))
	must.OK(t, cluster.StartAgain(t.Context()))
	l := o.startLoad("order", 101, 20, 31)
	r.await("both protections", func(s admin.Status) bool { return s.Protection.Fence == nil && s.Protection.Copy == nil })
	l.awaitMore(500)
	r.kill()
	r = o.start()
	l.awaitMore(500)
	written := l.stop()
	o.awaitConfirmed()
	if s, _ := r.status(); s.Protection.Fence != nil {
		t.Errorf("fence off: %s", *s.Protection.Fence)
	}
	r.stop()
	o.noRepeats("order", written)
}

// TestOldPartitionOffline: a partition that was written long ago has lost its only
// broker. The next relay does without its end, says so, and delivers all the rest.
func TestOldPartitionOffline(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Brokers: 3})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	old := o.topic("old")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: old, Partitions: 1, Replication: 1})
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 6, Replication: 3})
	r := o.start()
	o.insertMany("old", 1, 10, 3)
	o.insertMany("order", 1, 500, 31)
	r.awaitPublished(510)
	r.awaitFence()
	r.kill()
	leader := leaderOf(t, o.brokers, old, 0)
	must.OK(t, cluster.Kill9(t.Context(), leader))
	o.insertMany("order", 501, 500, 31)
	r = o.start()
	r.await("events of the other topic", func(s admin.Status) bool { return s.Published.Events == 500 })
	r.awaitSaid("deduplication scan skipped a partition")
	if s, _ := r.status(); s.Protection.Fence != nil {
		t.Errorf("fence off: %s", *s.Protection.Fence)
	}
	r.awaitReady()
	must.OK(t, cluster.StartAgain(t.Context(), leader))
	o.insertMany("old", 11, 10, 3)
	r.awaitPublished(510)
	r.await("both protections", func(s admin.Status) bool { return s.Protection.Fence == nil && s.Protection.Tail == nil })
	r.stop()
	o.noRepeats("order", 1000)
	checkNumbers(t, o.read("old"), 20)
}

// TestReplicaGone: a partition that was written has lost one of its two replicas, and wants
// both. The next relay has its fence, and writes there once the topic wants only one.
func TestReplicaGone(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Brokers: 3})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	old := o.topic("old")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{
		Name: old, Partitions: 1, Replication: 2, Config: map[string]string{"min.insync.replicas": "2"},
	})
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 6, Replication: 3})
	r := o.start()
	o.insertMany("old", 1, 10, 3)
	o.insertMany("order", 1, 500, 31)
	r.awaitPublished(510)
	r.awaitFence()
	o.awaitConfirmed()
	r.kill()
	must.OK(t, cluster.Kill9(t.Context(), leaderOf(t, o.brokers, old, 0)))
	o.insertMany("order", 501, 500, 31)
	r = o.start()
	r.await("events of the other topic", func(s admin.Status) bool { return s.Published.Events == 500 })
	if s, _ := r.status(); s.Protection.Fence != nil {
		t.Errorf("fence off: %s", *s.Protection.Fence)
	}
	alterTopic(t, o.brokers, old, "min.insync.replicas", "1")
	o.insertMany("old", 11, 10, 3)
	r.awaitPublished(510)
	r.await("both protections", func(s admin.Status) bool { return s.Protection.Fence == nil && s.Protection.Tail == nil })
	r.stop()
	o.noRepeats("order", 1000)
	checkNumbers(t, o.read("old"), 20)
}

// TestCheckpointLocked: another session locks the checkpoint, so that it can be read
// and not written. Events flow to new topics, and after a start; when the lock is gone,
// the checkpoint is written again, and the next relay sees no gap.
func TestCheckpointLocked(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	o.createTopic("late")
	r := o.start()
	o.insertMany("order", 1, 100, 7)
	r.awaitPublished(100)
	r.awaitReady()
	lock, err := testkit.Connect(t, o.dsn).Begin(t.Context())
	must.OK(t, err)
	_, err = lock.Exec(t.Context(), `lock table walpost.checkpoint in share mode`)
	holder := fmt.Sprint("walpost.checkpoint is locked by PID ", lock.Conn().PgConn().PID())
	must.OK(t, err)
	o.insertMany("late", 1, 100, 7)
	off := func(s admin.Status) bool {
		why := value(s.Protection.Checkpoint)
		return strings.Contains(why, "a lock") && strings.Contains(why, holder)
	}
	r.awaitPublished(200)
	r.await("what is off", off)
	r.kill()
	o.insertMany("order", 101, 100, 7)
	r = o.start()
	testkit.AwaitWithin(t, 2*time.Minute, "events after a start", func() bool {
		s, ok := r.status()
		return ok && s.Published.Events >= 100 && s.InFlight.Events == 0 && off(s)
	})
	must.OK(t, lock.Rollback(t.Context()))
	r.await("the checkpoint", func(s admin.Status) bool { return s.Protection.Checkpoint == nil })
	o.insertMany("order", 201, 100, 7)
	o.awaitConfirmed()
	r.kill()
	r = o.start()
	r.awaitReady() // it would not be with a gap
	r.stop()
	o.noRepeats("order", 300)
	checkNumbers(t, o.read("late"), 100)
}
