package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestQuarantineAnotherSlotName: a slot gets another name. What it has in quarantine stays with it, because its relay
// may only be stopped, and comes along when the slot is dropped. Newer events wait behind it.
func TestQuarantineAnotherSlotName(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	old := refusingLarge(t)
	r := old.start()
	old.insertLarge("doc", "a", 1, 2_000_000)
	old.awaitQuarantined("refused", 1)
	old.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	old.awaitConfirmed()
	r.stop()
	if _, stderr, code := old.run("slot", "drop", "--reason", "renamed"); code != 4 || !strings.Contains(stderr, "1 event in quarantine") {
		t.Errorf("drop of a slot with an event in quarantine: exit %d\n%s", code, stderr)
	}

	renamed := *old
	o := &renamed
	o.slot = testkit.Unique("renamed")
	if _, stderr, code := o.run("recover"); code != 4 || !strings.Contains(stderr, "--slot "+old.slot) {
		t.Errorf("recover with a name that never existed: exit %d\n%s", code, stderr)
	}
	if _, stderr, _ := o.run("quarantine", "list"); !strings.Contains(stderr, "--slot "+old.slot) {
		t.Errorf("quarantine list with a name that never existed:\n%s", stderr)
	}
	if _, stderr, code := o.run("init"); code != 4 || !strings.Contains(stderr, `1 event remains in the quarantine of slot "`+old.slot) {
		t.Errorf("init while the old slot exists: exit %d\n%s", code, stderr)
	}
	if n := old.quarantined("refused"); n != 1 {
		t.Fatalf("%d events are left to the relay that is only stopped, want 1", n)
	}
	old.insertMany("order", 11, 2, 3) // the application goes on writing
	old.must("slot", "drop", "--leave-gap")
	o.must("init")
	if n := o.quarantined("refused"); n != 1 {
		t.Fatalf("%d events came along from the old slot, want 1", n)
	}
	r = o.start()
	o.awaitCount("order", 12)
	o.insertLarge("doc", "a", 2, 10)
	o.awaitQuarantined("behind", 1)
	if _, stderr, code := o.run("status"); code != 3 || !strings.Contains(stderr, "MESSAGE_TOO_LARGE") {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	o.takeLarge()
	o.retryAll()
	o.awaitCount("doc", 2)
	o.awaitConfirmed()
	r.stop()
	o.inOrder("doc", 2)
	o.inOrder("order", 12)
	if n := query[int](o, "select count(*) from walpost.gap where closed_at is null"); n != 0 {
		t.Errorf("%d gaps stay open, and keep cleanup from their rows", n)
	}
}

// TestQuarantineOfADroppedSlot: two relays publish the table. One slot is dropped, and leaves an event in quarantine.
// A third slot has it, though the other relay runs.
func TestQuarantineOfADroppedSlot(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	dropped := refusingLarge(t)
	r := dropped.start()
	dropped.insertLarge("doc", "a", 1, 2_000_000)
	dropped.awaitQuarantined("refused", 1)
	dropped.awaitConfirmed()
	r.stop()
	other, third := *dropped, *dropped
	other.slot, third.slot = testkit.Unique("other"), testkit.Unique("third")
	other.exec("update walpost.quarantine set state = 'published'") // a new slot does not start beside quarantined events
	other.must("init")
	r = other.start()
	r.awaitReady()
	other.exec("update walpost.quarantine set state = 'refused' where slot = $1", dropped.slot)
	dropped.must("slot", "drop", "--skip-undelivered", "--reason", "test")
	third.must("init")
	if n := third.quarantined("refused"); n != 1 {
		t.Errorf("%d events came along from the slot that was dropped, want 1", n)
	}
	r.stop()
}

// TestI2QuarantineOff: an operator turns the quarantine off while it has events. The relay publishes no later ones of their aggregates, and
// says what to do.
func TestI2QuarantineOff(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := refusingLarge(t)
	r := o.start()
	o.insertLarge("doc", "a", 1, 2_000_000)
	o.insertMany("order", 1, 10, 3)
	o.awaitQuarantined("refused", 1)
	o.awaitCount("order", 10)
	r.stop()
	r = o.start("--quarantine=false")
	o.insertLarge("doc", "a", 2, 10)
	if s := r.awaitReason("quarantine"); !strings.Contains(value(s.Hint), "set quarantine.enabled to true") {
		t.Errorf("hint %q", value(s.Hint))
	}
	r.stop()
	r = o.start()
	o.takeLarge()
	o.retryAll()
	o.awaitCount("doc", 2)
	r.stop()
	o.inOrder("doc", 2)
}

// TestQuarantineFullAtTheStart: the quarantine is full, and the relay is started again. It reads what it had
// read before, has no room for that, and still releases what an operator wants released.
func TestQuarantineFullAtTheStart(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for _, way := range []string{"retry", "discard"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			o := refusingLarge(t)
			flags := []string{"--quarantine-max-events", "1000", "--in-flight-bytes", "1MiB"}
			r := o.start(flags...)
			o.insertLarge("doc", "0", 1, 2_000_000)
			o.insertMany("doc", 2, 5_000, 1)
			r.awaitSaid("the quarantine is full")
			r.kill()
			r = o.start(flags...)
			r.awaitSaid("the quarantine is full")
			o.insertMany("order", 1, 10, 3)
			published := 5_000
			if way == "retry" {
				o.takeLarge()
				o.retryAll()
				published++
			} else {
				o.must("quarantine", "discard", "--code", "MESSAGE_TOO_LARGE", "--reason", "test data")
			}
			o.awaitCount("doc", published)
			o.awaitCount("order", 10)
			o.awaitConfirmed()
			r.stop()
			o.inOrder("doc", published)
		})
	}
}

// TestQuarantineTopicGoesAtARetry: the topic is deleted just before its event is tried again. The event comes by
// itself when there is a topic, as status says.
func TestQuarantineTopicGoesAtARetry(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := refusingLarge(t)
	r := o.start("--quarantine-topic-missing-after", "1s")
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.insertLarge("doc", "a", 1, 2_000_000)
	o.awaitQuarantined("refused", 1)
	o.deleteTopic("doc")
	_, stderr, code := o.run("quarantine", "retry", "--all", "--wait", "1ms")
	t.Logf("retry: exit %d\n%s", code, stderr)
	testkit.Await(t, "an event that was tried", func() bool {
		return query[bool](o, `select reason = 'UNKNOWN_TOPIC_OR_PARTITION' or obstacle is not null from walpost.quarantine where slot = $1`, o.slot)
	})
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("doc"), Partitions: 1, Config: map[string]string{"max.message.bytes": "20000000"}})
	o.awaitCount("doc", 1)
	r.awaitPublished(11) // what comes out of quarantine counts, too
	o.awaitConfirmed()
	r.stop()
}

// TestQuarantineReleaseLostByAFailover: an event out of quarantine is in Kafka, and the new primary does not know that it was
// being published. The relay finds it in Kafka, also one that was replaced, and newer events of its aggregate follow.
func TestQuarantineReleaseLostByAFailover(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := refusingLarge(t)
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.insertLarge("doc", "a", 1, 2_000_000)
	o.insertLarge("doc", "a", 2, 10)
	o.insertLarge("doc", "b", 3, 2_000_000)
	o.insertLarge("doc", "b", 4, 10)
	o.awaitQuarantined("behind", 2)
	o.exec(`create function lose() returns trigger language plpgsql as $$
		begin update walpost.checkpoint set releasing = '{}' where slot = new.slot; return null; end $$`)
	o.exec(`create trigger lose after update on walpost.checkpoint for each row when (new.releasing <> '{}') execute function lose()`)
	replaced := query[string](o, `select id::text from walpost.quarantine where slot = $1 and key = 'b' and state = 'refused'`, o.slot)
	payload := filepath.Join(t.TempDir(), "small.json")
	must.OK(t, os.WriteFile(payload, []byte(`{"n": 3}`), 0o600))
	o.must("quarantine", "replace", replaced, "--payload", payload, "--reason", "cut")
	o.awaitQuarantined("published", 2)
	o.takeLarge()
	o.retryAll()
	o.exec(`drop trigger lose on walpost.checkpoint`)
	o.insertLarge("doc", "a", 5, 10)
	o.awaitCount("doc", 5)
	o.awaitConfirmed()
	r.stop()
	o.inOrder("doc", 5)
	if n := query[int](o, `select count(*) from walpost.gap where slot = $1`, o.slot); n > 0 {
		t.Errorf("%d gaps were noted, and the slot is the one of before", n)
	}
}

// TestTopicAllowedLater: events wait in quarantine because topics.allow lacks their topic. When it is allowed, newer
// events of their aggregates wait for them.
func TestTopicAllowedLater(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("invoice")
	r := o.start("--topics-allow", o.createTopic("order"))
	o.insertMany("order", 1, 1, 1)
	o.insertMany("invoice", 1, 4, 2)
	testkit.Await(t, "four events in quarantine", func() bool { return o.quarantined("refused")+o.quarantined("behind") == 4 })
	o.awaitConfirmed()
	r.stop()
	r = o.start()
	o.insertMany("invoice", 5, 4, 2)
	o.awaitConfirmed()
	o.retryAll()
	o.awaitCount("invoice", 8)
	r.stop()
	o.inOrder("invoice", 8)
}
