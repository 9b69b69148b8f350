package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestCleanup: published rows go, and the plan says how many. When the slot is lost afterwards,
// the relay still fills the gap by itself, and the proof that nothing is missing covers the rows
// that are gone.
func TestCleanup(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.createTopic("tick")
	o.insertOld("order", 1, 200, 7)
	if plan := o.planCleanup(); plan.Rows != 0 || plan.Kept["unpublished"] != 200 || plan.Blocked == nil {
		t.Errorf("nothing is published: %+v", plan)
	}
	r := o.start("--poll-interval", "1s")
	o.insertOld("order", 201, 2300, 7)
	o.awaitDeletable(2500)
	testkit.Await(t, "the relay to have counted deleted rows", func() bool {
		return query[bool](o, `select deleted is not null from walpost.checkpoint where slot = $1`, o.slot)
	})
	before := o.rows()
	if _, stderr, code := o.run("hold", "add", "--aggregate", "order/3"); code != 2 || !strings.Contains(stderr, "--reason is missing") {
		t.Errorf("a hold without a reason: exit %d\n%s", code, stderr)
	}
	if out := o.must("hold", "add", "--aggregate", "order/3", "--reason", "a lawsuit"); !strings.Contains(out, "it covers 357 rows now") {
		t.Errorf("the rows of a hold are not counted: %s", out)
	}
	if _, stderr, code := o.run("hold", "add", "--aggregate", "Order/4", "--reason", "misspelt"); code != 0 || !strings.Contains(stderr, "hold 2 covers no row") {
		t.Errorf("a hold without rows: exit %d\n%s", code, stderr)
	}
	plan := o.planCleanup()
	if plan.Rows != 2500-357 || plan.Kept["held"] != 357 {
		t.Errorf("with a hold: %+v", plan)
	}
	if out := o.must("cleanup", "--retention-published", "24h"); !strings.Contains(out, fmt.Sprintf("%d rows deleted", plan.Rows)) || before-o.rows() != plan.Rows {
		t.Errorf("%s, and %d rows are gone; planned were %d", out, before-o.rows(), plan.Rows)
	}
	o.replayWhatIsLeft(357)
	o.must("hold", "remove", "1", "--reason", "it is over")
	o.must("cleanup", "--retention-published", "24h")
	if n := query[int](o, `select count(*)::int from `+o.table+` where aggregate_type = 'order'`); n != 0 {
		t.Errorf("%d rows are left", n)
	}

	r.stop()
	o.exec(`select pg_drop_replication_slot('` + o.slot + `')`)
	o.insertOld("order", 2501, 50, 7)
	o.must("init")
	if plan := o.planCleanup(); plan.Rows != 0 || plan.Kept["gap"] != 50 {
		t.Errorf("with a gap: %+v", plan)
	}
	r = o.start("--poll-interval", "1s", "--retention-published", "24h", "--retention-interval", "1s")
	testkit.Await(t, "a closed gap", func() bool {
		return query[bool](o, `select bool_and(closed_at is not null) from walpost.gap where slot = $1`, o.slot)
	})
	o.insertOld("order", 2551, 50, 7)
	testkit.Await(t, "a relay that cleans up", func() bool {
		o.exec(`insert into ` + o.table + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) values (gen_random_uuid(), 'tick', 'x', 'Tick', '{}', now())`)
		return query[int](o, `select count(*)::int from `+o.table+` where aggregate_type = 'order'`) == 0
	})
	o.awaitConfirmed()
	testkit.Await(t, "its metrics", func() bool { return r.metric("walpost_cleanup_deleted_rows_total") == 100 })
	o.noRepeats("order", 2600)
	text := o.must("verify", "--settle", "0s")
	const complete = "is in its topic exactly once, under its key, and in order per aggregate; the rows of 2,600 have since been deleted"
	if !strings.Contains(text, "; every one "+complete) && !strings.Contains(text, "; it "+complete) {
		t.Error(text)
	}
	r.stop()
}

// TestI9CleanupOfADeletedTopic: the table has the last copy of the events of a topic that was deleted. Their rows stay from when the relay
// finds the topic missing until they are in the new one. An invented topic keeps no row.
func TestI9CleanupOfADeletedTopic(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.createTopic("tick")
	o.insertOld("order", 1, 10, 3)
	r := o.start("--poll-interval", "1s", "--quarantine-topic-missing-after", "1s")
	o.awaitDeletable(10)
	o.insertMany("invented", 1, 1, 1)
	o.awaitQuarantined("topic", 1)
	if plan := o.planCleanup(); plan.Rows != 10 || plan.Blocked != nil {
		t.Errorf("beside an invented topic: %+v", plan)
	}
	r.stop()
	refuses := func(when string, flags ...string) {
		t.Helper()
		var stderr string
		var code int
		testkit.Await(t, "a turn between the relay's own cleanups", func() bool {
			_, stderr, code = o.run(append([]string{"cleanup", "--retention-published", "24h"}, flags...)...)
			return code != 1 || !strings.Contains(stderr, "another process is deleting")
		})
		if code != 3 || !strings.Contains(stderr, "topic "+o.topic("order")) || !strings.Contains(stderr, "walpost recover") {
			t.Fatalf("%s: exit %d\n%s", when, code, stderr)
		}
	}

	o.deleteTopic("order")
	o.insertMany("order", 11, 2, 3)
	r = o.start("--quarantine-topic-missing-after", "1h", "--retention-published", "24h", "--retention-interval", "3s")
	r.await("the missing topic", func(s admin.Status) bool {
		_, held := holdOf(s, o.topic("order"), "UNKNOWN_TOPIC_OR_PARTITION")
		return held
	})
	refuses("the events wait in the relay", "--admin-listen", r.Admin())
	r.awaitSaid("cannot delete published rows")
	r.kill() // a soft stop would wait for the two events, and end with code 1
	r = o.start("--quarantine-topic-missing-after", "1s")
	o.awaitQuarantined("topic", 3)
	refuses("the events wait in quarantine")

	o.createTopic("order")
	refuses("the topic is there again")
	o.wantGap(r, "kafka_lost")
	o.must("recover", "--wait", "1m")
	o.inOrder("order", 12)
	r.stop()
}

// TestI9CleanupWithoutBrokers checks that no row is deleted while neither a relay nor Kafka can vouch for its topic.
func TestI9CleanupWithoutBrokers(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.createTopic("tick")
	o.insertOld("order", 1, 10, 3)
	r := o.start("--poll-interval", "1s")
	o.awaitDeletable(10)
	r.stop()
	before := o.rows()
	cleanup := []string{"cleanup", "--dsn", o.dsn, "--slot", o.slot, "--admin-listen", "off", "--retention-published", "24h"}
	if stdout, stderr, code := o.runPlain(append(cleanup, "--plan")...); code != 0 || !strings.Contains(stdout, "10 rows") {
		t.Errorf("--plan: exit %d\n%s%s", code, stdout, stderr)
	}
	if _, stderr, code := o.runPlain(append(cleanup, "--yes")...); code != 3 || o.rows() != before {
		t.Errorf("exit %d, and %d of %d rows remain\n%s", code, o.rows(), before, stderr)
	}
}

// TestI9CleanupOfATopicWithoutEvents: no event waits for the deleted topic. The rows stay, until an operator says that it was deleted on purpose.
func TestI9CleanupOfATopicWithoutEvents(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.createTopic("tick")
	o.insertOld("order", 1, 10, 3)
	r := o.start("--poll-interval", "1s", "--quarantine-topic-missing-after", "1s")
	o.awaitDeletable(10)
	testkit.DeleteTopic(t, o.brokers, o.topic("order"))
	testkit.Await(t, "an event in quarantine", func() bool { // the broker may still take the first ones
		o.insertMany("order", 11, 1, 1)
		return query[bool](o, `select exists (select from walpost.quarantine)`)
	})
	o.awaitConfirmed()
	o.exec(`update walpost.quarantine set state = 'discarded', resolved_at = now()`)
	cleanup := []string{"cleanup", "--retention-published", "24h", "--admin-listen", r.Admin()}
	before := o.rows()
	_, stderr, code := o.run(cleanup...)
	if code != 3 || !strings.Contains(stderr, o.topic("order")+" had records and is missing") || o.rows() != before {
		t.Fatalf("exit %d, and %d of %d rows are left\n%s", code, o.rows(), before, stderr)
	}
	forget := func(name string, more ...string) []string {
		return append([]string{"cleanup", "--admin-listen", r.Admin(), "--forget-topic", o.topic(name)}, more...)
	}
	for _, refused := range [][]string{forget("order"), forget("tick", "--reason", "a topic that exists")} {
		if _, stderr, code := o.run(refused...); code != 2 {
			t.Errorf("%v: exit %d\n%s", refused, code, stderr)
		}
	}
	o.must(forget("order", "--plan")...)
	if _, stderr, code := o.run(cleanup...); code != 3 {
		t.Fatalf("after a plan: exit %d\n%s", code, stderr)
	}
	o.must(forget("order", "--reason", "the service is gone")...)
	if !query[bool](o, `select exists (select from walpost.operator_log where reason = 'the service is gone')`) {
		t.Error("the reason is not in the operator log")
	}
	o.must(cleanup...)
	if left := o.rows(); left != before-10 {
		t.Errorf("%d of %d rows are left, want ten fewer", left, before)
	}
	r.stop()
}

// TestI9QuietTopicDeleted: two topics are deleted, and get no event. status names them, also where it cannot ask the relay. Each way of its hint ends the finding.
func TestI9QuietTopicDeleted(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	for _, name := range []string{"order", "cart"} {
		o.createTopic(name)
		o.insertMany(name, 1, 10, 3)
	}
	r := o.start()
	o.awaitConfirmed()
	testkit.DeleteTopic(t, o.brokers, o.topic("order"))
	testkit.DeleteTopic(t, o.brokers, o.topic("cart"))
	testkit.Await(t, "status names both topics", func() bool {
		_, stderr, code := o.run("status")
		return code == 3 && strings.Count(stderr, "had records and was deleted") == 2
	})
	if _, body, err := r.get("/metrics"); err != nil || !strings.Contains(string(body), `walpost_deleted_topics{slot="`+o.slot+`"} 2`) {
		t.Errorf("no metric counts them: %v\n%s", err, body)
	}
	o.must("cleanup", "--forget-topic", o.topic("cart"), "--reason", "the service is gone")
	testkit.Await(t, "the gauge to drop the forgotten topic", func() bool {
		_, body, err := r.get("/metrics")
		return err == nil && strings.Contains(string(body), `walpost_deleted_topics{slot="`+o.slot+`"} 1`)
	})
	o.createTopic("order")
	o.wantGap(r, "kafka_lost")
	o.must("recover", "--wait", "1m")
	if records := o.read("order"); len(records) != 10 {
		t.Errorf("%d records, want 10", len(records))
	}
	o.must("status")
	r.stop()
}

// TestI9TopicDeletedWithItsRights: Kafka does not tell a principal without rights whether a topic exists. So the rows
// stay, until the rights are back or an operator gives the topic up.
func TestI9TopicDeletedWithItsRights(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{SASL: true, Authorizer: true})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	for _, name := range []string{"order", "cart"} {
		o.createTopic(name)
		o.insertOld(name, 1, 10, 3)
	}
	r := o.start("--poll-interval", "1s")
	o.createTopic("tick")
	o.awaitDeletable(20)
	r.stop()
	testkit.DeleteTopic(t, o.brokers, o.topic("cart"))
	allow(t, cluster, "User:"+kafkaserver.User, o.topic("tick"), kafka.ACLOperationTypeAll)
	limited := *o
	limited.brokers = cluster.SASLAddr()
	r = limited.start(scramLogin(t)...)
	names := func(topics int) func() bool {
		return func() bool {
			_, stderr, _ := o.run("status")
			return strings.Count(stderr, "had records and was deleted") == topics
		}
	}
	testkit.Await(t, "status names both topics", names(2))
	before := o.rows()
	if o.says(3, "grant", "cleanup", "--retention-published", "24h"); o.rows() != before {
		t.Fatalf("%d of %d rows are left", o.rows(), before)
	}
	o.must("cleanup", "--forget-topic", o.topic("cart"), "--reason", "the service is gone")
	allow(t, cluster, "User:"+kafkaserver.User, o.topic("order"), kafka.ACLOperationTypeAll)
	testkit.Await(t, "status names none", names(0))
	o.says(0, "20 rows", "cleanup", "--retention-published", "24h")
	r.await("the tail", func(s admin.Status) bool { return s.Protection.Tail == nil })
	r.stop()
}

// TestI9CleanupWhileTheRelayRecovers: a topic is made again while no relay runs. From the start of the next one until it has noted
// the gap, neither its own cleanup nor the command deletes a row.
func TestI9CleanupWhileTheRelayRecovers(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.createTopic("tick")
	o.insertOld("order", 1, 10, 3)
	r := o.start("--poll-interval", "1s")
	o.awaitDeletable(10)
	r.stop()
	testkit.DeleteTopic(t, o.brokers, o.topic("order"))
	o.createTopic("order")
	before := o.rows()
	r = o.start("--retention-published", "24h", "--retention-interval", "1s")
	r.await("the slot", func(s admin.Status) bool { return s.Slot.Streaming })
	testkit.Await(t, "the gap", func() bool {
		_, stderr, code := o.run("cleanup", "--retention-published", "24h", "--admin-listen", r.Admin())
		if code == 0 || o.rows() != before {
			t.Fatalf("exit %d, and %d of %d rows are left\n%s", code, o.rows(), before, stderr)
		}
		return strings.Contains(stderr, "all rows may be missing in Kafka")
	})
	r.stop()
}

// TestI9CleanupWithoutARelay: no relay runs that could tell of a deleted topic. The command asks Kafka itself, and each
// of its hints leads to a cleanup that deletes the rows.
func TestI9CleanupWithoutARelay(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := newOutbox(t, 0)
	for _, name := range []string{"order", "cart", "tick"} {
		o.createTopic(name)
	}
	o.insertOld("order", 1, 10, 3)
	o.insertOld("cart", 1, 10, 3)
	r := o.start("--poll-interval", "1s")
	o.awaitDeletable(20)
	r.stop()
	cleanup, before := []string{"cleanup", "--retention-published", "24h"}, o.rows()
	refuses := func(words string) {
		t.Helper()
		if o.says(3, words, cleanup...); o.rows() != before {
			t.Fatalf("%d of %d rows are left", o.rows(), before)
		}
	}
	o.deleteTopic("cart")
	refuses(o.topic("cart") + " had records and is missing")
	o.must("cleanup", "--forget-topic", o.topic("cart"), "--reason", "the service is gone")
	o.makeAnew("order")
	refuses("topic " + o.topic("order") + " has lost records")

	// The relay of another database has the same slot name, and knows nothing of these topics.
	other, _ := privateOutbox(t, pgserver.Options{})
	other.slot = o.slot
	other.must("init")
	r = other.publishTen()
	r.awaitReady()
	r.await("its look at Kafka", func(s admin.Status) bool { return s.CleanupWaits == nil })
	cleanup = append(cleanup, "--admin-listen", r.Admin())
	refuses("topic " + o.topic("order") + " has lost records")
	r.stop()

	unasked := *o
	unasked.brokers = []string{"127.0.0.1:1"}
	if unasked.says(3, "retry when Kafka is reachable", cleanup...); o.rows() != before {
		t.Fatalf("without an answer of Kafka, %d of %d rows are left", o.rows(), before)
	}
	unasked.brokers = nil
	unasked.says(0, "kafka.brokers", append(cleanup, "--plan")...)

	o.createTopic("cart") // recover publishes all rows that Kafka lacks
	r = o.start("--poll-interval", "1s")
	o.wantGap(r, "kafka_lost")
	o.must("recover", "--wait", "1m")
	o.noRepeats("order", 10)
	o.awaitDeletable(20)
	r.stop()
	o.says(0, "20 rows deleted", cleanup...)
}

// replayWhatIsLeft: cleanup has deleted the old rows but for so many. A replay of their time says that it is not complete.
func (o *outbox) replayWhatIsLeft(rows int) {
	o.t.Helper()
	const deleted = "cleanup has deleted rows of that time"
	again := func(selection ...string) []string {
		return append([]string{"replay", "--to-topic", o.topic("again"), "--rate", "0"}, selection...)
	}
	o.createTopic("again")
	if plan := o.must(again("--from", "50h", "--to", "46h", "--plan")...); !strings.Contains(plan, deleted) {
		o.t.Errorf("the plan does not tell of deleted rows:\n%s", plan)
	}
	stdout, stderr, code := o.run(again("--from", "50h", "--to", "46h")...)
	if code != 3 || !strings.Contains(stdout, fmt.Sprintf("%d events republished", rows)) || !strings.Contains(stderr, deleted) {
		o.t.Errorf("replay of a time with deleted rows: exit %d\n%s%s", code, stdout, stderr)
	}
	// These lack nothing.
	o.must(again("--event", query[string](o, `select min(event_id::text) from `+o.table+` where aggregate_type = 'order'`))...)
	o.must(again("--from", "1h")...)
}

// TestCleanupThatFails: a relay that cannot delete published rows publishes, and says so after a
// while.
func TestCleanupThatFails(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	r := o.start("--retention-published", "24h", "--retention-interval", "1s", "--retention-time-column", "missing")
	o.insertMany("order", 1, 1, 1)
	r.await("a failed cleanup that names the missing column", func(s admin.Status) bool {
		return s.Ready && slices.ContainsFunc(s.Findings, func(f diagnose.StatusFinding) bool {
			return f.Code == health.CleanupFailed && strings.Contains(value(f.Detail), `"missing" does not exist`)
		})
	})
}

// TestI9CleanupBesideAnotherRelay: two relays publish one table. What is deleted while the slot of the
// second one is gone, that one has never published: its gap stays open.
func TestI9CleanupBesideAnotherRelay(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	second := *o
	second.slot = testkit.Unique("second")
	second.prefix = second.slot
	for _, name := range []string{"order", "tick"} {
		o.createTopic(name)
		second.createTopic(name)
	}
	first := o.start("--poll-interval", "1s")
	o.insertMany("order", 1, 10, 3)
	o.awaitConfirmed()
	second.must("init")
	r := second.start("--poll-interval", "1s", "--snapshot", "none")
	o.insertMany("order", 11, 10, 3)
	testkit.Await(t, "the relay to have counted deleted rows", func() bool {
		return query[bool](o, `select deleted is not null from walpost.checkpoint where slot = $1`, second.slot)
	})
	r.stop()
	o.insertOld("order", 21, 5, 3)
	second.dropSlot()
	o.awaitDeletable(5)
	o.must("cleanup", "--retention-published", "24h")
	second.must("init")
	r = second.start("--poll-interval", "1s")
	testkit.Await(t, "an attempt to fill the gap", func() bool {
		return query[bool](o, `select closed_at is not null or backfill_outcome is not null from walpost.gap where slot = $1`, second.slot)
	})
	if problem := query[string](o, `select coalesce(backfill_error ->> 'text', '') from walpost.gap where slot = $1 and closed_at is null union all select 'it is closed'`, second.slot); !strings.Contains(problem, "5 rows were deleted since the gap began") {
		t.Errorf("the gap: %s", problem)
	}
	r.stop()
	first.stop()
}

// TestPartitionsAhead: the application cannot write where a partition is missing. So the relay makes them also
// while no row can be deleted, and while there is little room for WAL.
func TestPartitionsAhead(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o, r := partitioned(t, 0)
	r.stop()
	partitions := func() int {
		return query[int](o, `select count(*)::int from pg_partition_tree('outbox_events') where isleaf`)
	}
	flags := []string{"--retention-published", "24h", "--retention-interval", "1s", "--retention-partitions-ahead", "1", "--poll-interval", "1s"}
	r = o.start(append(flags, "--retention-time-column", "missing")...)
	testkit.Await(t, "a partition though nothing is deleted", func() bool { return partitions() == 3 })
	r.stop()

	idle := o.slot + "_idle"
	o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, idle)
	t.Cleanup(func() { execAfter(t, o.dsn, `select pg_drop_replication_slot('`+idle+`')`) })
	o.exec(`select count(pg_logical_emit_message(false, 'filler', repeat(md5(n::text), 32768))) from generate_series(1, 5) n`)
	r = o.start(append(flags, "--guard-wal-budget", "2MiB")...)
	r.awaitReady()
	testkit.Await(t, "little room for WAL", func() bool { return r.metric("walpost_wal_guard_stage") >= 2 })
	o.exec(`do $$ declare p regclass; begin
		select relid into p from pg_partition_tree('outbox_events') where isleaf and relid::text like '%\_p2%';
		execute 'drop table ' || p; end $$`)
	testkit.Await(t, "a partition though there is little room for WAL", func() bool { return partitions() == 3 })
	r.stop()
}
