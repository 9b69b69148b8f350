package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestQuarantineAndGap: a gap is filled from a table that also has the rows of events in
// quarantine. None of them comes twice, in their order, and what an operator has discarded
// or replaced stays as it is.
func TestQuarantineAndGap(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	name := o.topic("doc")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
	r := o.start("--poll-interval", "1s")
	// While this transaction is open, it cannot be told which rows are younger than others.
	old, err := testkit.Connect(t, o.dsn).Begin(t.Context())
	must.OK(t, err)
	_, err = old.Exec(t.Context(), `select pg_current_xact_id()`)
	must.OK(t, err)
	o.insertLarge("doc", "a", 1, 10)
	o.insertLarge("doc", "a", 2, 3_000_000)
	o.insertLarge("doc", "a", 3, 10)
	o.insertLarge("doc", "given up", 4, 3_000_000)
	o.awaitQuarantined("refused", 2)
	o.awaitQuarantined("behind", 1)
	o.must("quarantine", "discard", query[string](o, `select id::text from walpost.quarantine where slot = $1 and key = 'given up'`, o.slot), "--reason", "test")
	o.awaitConfirmed()
	r.stop()
	must.OK(t, old.Rollback(t.Context()))
	before := o.numbers()

	o.exec(`alter publication ` + o.slot + ` drop table ` + o.table)
	o.insertLarge("doc", "a", 5, 10)
	o.exec(`alter publication ` + o.slot + ` add table ` + o.table)
	o.insertLarge("doc", "a", 6, 10)
	r = o.start("--poll-interval", "1s")
	testkit.Await(t, "a closed gap", func() bool {
		return query[bool](o, `select count(*) > 0 and bool_and(closed_at is not null) from walpost.gap where slot = $1`, o.slot)
	})
	o.insertLarge("doc", "a", 7, 10)
	o.awaitConfirmed()
	o.awaitQuarantined("behind", 4)
	after := o.numbers()
	for id, number := range before {
		if after[id] != number {
			t.Errorf("event %s was number %d, and is %d", id, number, after[id])
		}
	}
	if n := query[int](o, `select count(*) from walpost.quarantine where slot = $1 and commit_lsn > '0/0' and noted_at = (select max(noted_at) from walpost.quarantine where slot = $1)`, o.slot); n != 1 {
		t.Error("an event of the stream has no position")
	}
	r.kill()
	r = o.start("--poll-interval", "1s")
	alterTopic(t, o.brokers, name, "max.message.bytes", "20000000")
	o.retryAll()
	o.awaitConfirmed()
	o.inOrder("doc", 6)
	r.stop()
}

// numbers are those of the events in quarantine, by event id.
func (o *outbox) numbers() map[string]int64 {
	o.t.Helper()
	var found struct {
		List []struct {
			ID      int64
			EventID string `json:"event_id"`
		}
	}
	must.OK(o.t, json.Unmarshal([]byte(o.must("quarantine", "list", "-o", "json")), &found))
	numbers := map[string]int64{}
	for _, e := range found.List {
		numbers[e.EventID] = e.ID
	}
	return numbers
}

// TestQuarantineNothingBehind: an event is discarded behind which nothing waits. The next
// one of its aggregate goes on.
func TestQuarantineNothingBehind(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("doc"), Partitions: 1})
	r := o.start()
	o.insertLarge("doc", "a", 1, 3_000_000)
	o.awaitQuarantined("refused", 1)
	o.must("quarantine", "discard", "--code", "MESSAGE_TOO_LARGE", "--reason", "test")
	o.insertLarge("doc", "a", 2, 10)
	o.awaitCount("doc", 1)
	o.awaitConfirmed()
	r.awaitReady()
	r.stop()
}

// TestQuarantineRestored: the database is restored to a time when events were in quarantine
// that are in Kafka since. They do not come again.
func TestQuarantineRestored(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	name := o.topic("doc")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
	r := o.start()
	o.insertLarge("doc", "b", 1, 10)
	o.insertLarge("doc", "a", 2, 3_000_000)
	o.insertLarge("doc", "a", 3, 10)
	o.awaitQuarantined("behind", 1)
	o.createTopic("order")
	o.insertLarge("order", "c", 1, 10) // a published event makes the relay save its checkpoint
	o.awaitConfirmed()
	testkit.Await(t, "the checkpoint to pass the entries", func() bool { // a restore to an earlier moment is a gap
		return query[bool](o, `select lsn > (select max(commit_lsn) from walpost.quarantine) from walpost.checkpoint`)
	})
	snapshot, err := server.Snapshot(t.Context())
	must.OK(t, err)
	alterTopic(t, o.brokers, name, "max.message.bytes", "20000000")
	o.retryAll()
	o.awaitCount("doc", 3)
	must.OK(t, server.Restore(t.Context(), snapshot, pgserver.Restoration{}))
	o.reconnect()
	o.insertLarge("doc", "a", 4, 10)
	o.awaitCount("doc", 4)
	o.retryAll()
	o.awaitConfirmed()
	o.inOrder("doc", 4)
	r.awaitReady()
	r.stop()
}

// TestReplaceLostByARestore: an operator has replaced an event, and the database is restored to a time before that. The relay
// takes the new form from Kafka. It does not publish the old one, nor the later events again, also when it reads the table.
func TestReplaceLostByARestore(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for name, c := range map[string]struct {
		early    bool // the restored database has the row, and no entry in quarantine
		running  bool // the relay runs during the restore
		slotLost bool
		noRecord bool // the row makes none
		asked    bool // the restored database has the new form, and does not know that it is published
	}{
		"in quarantine":                    {},
		"in quarantine, the slot is lost":  {slotLost: true},
		"in quarantine, a row":             {noRecord: true},
		"asked for, and not yet done":      {asked: true},
		"before quarantine":                {early: true},
		"before quarantine, a relay runs":  {early: true, running: true},
		"before quarantine, slot is lost":  {early: true, slotLost: true},
		"before quarantine, and was a row": {early: true, noRecord: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, server := privateOutbox(t, pgserver.Options{})
			name := o.topic("doc")
			testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
			r := o.start()
			o.insertLarge("doc", "b", 1, 10)
			o.awaitCount("doc", 1)
			o.awaitConfirmed()
			if c.early {
				r.stop()
			}
			payload := filepath.Join(t.TempDir(), "small.json")
			must.OK(t, os.WriteFile(payload, []byte(`{"n": 2}`), 0o600))
			change := []string{"--payload", payload}
			if c.noRecord {
				o.insertLarge("no topic", "c", 2, 10)
				change = []string{"--to-topic", name}
			} else {
				o.insertLarge("doc", "a", 2, 3_000_000)
			}
			o.insertLarge("doc", "a", 3, 10)
			if !c.early {
				o.awaitQuarantined("refused", 1)
				o.awaitConfirmed()
			}
			replace := func(more ...string) []string {
				return slices.Concat([]string{"quarantine", "replace", query[string](o, `select id::text from walpost.quarantine where state = 'refused'`), "--reason", "cut"}, change, more)
			}
			if c.asked {
				r.stop()
				o.says(1, "", replace("--wait", "1s")...)
			}
			snapshot, err := server.Snapshot(t.Context())
			must.OK(t, err)
			if c.early || c.asked {
				r = o.start()
			}
			if !c.asked {
				o.awaitQuarantined("refused", 1)
				o.must(replace()...)
			}
			o.awaitCount("doc", 3)
			if !c.running {
				r.stop()
			}
			alterTopic(t, o.brokers, name, "max.message.bytes", "20000000") // Kafka would take the old form now
			must.OK(t, server.Restore(t.Context(), snapshot, pgserver.Restoration{}))
			o.reconnect()
			o.insertLarge("doc", "a", 4, 10)
			if c.slotLost {
				o.dropSlot()
				o.exec(`update walpost.checkpoint set published_before = (select min(xmin::text::xid8) from ` + o.table + `), written_by = pg_current_xact_id()`) // all rows are read
				o.recover(counterReset, "--offline")
			}
			if !c.running {
				r = o.start()
			}
			o.awaitCount("doc", 4)
			r.awaitReady()
			o.awaitConfirmed()
			o.awaitNewerTopics()
			r.stop()
			o.says(0, "the quarantine is empty", "quarantine", "list")
			o.inOrder("doc", 4)
			o.must("verify", "--settle", "0s")
		})
	}
}

// TestI2DiscardLostByARestore: an operator has discarded event 2, event 3 has followed, and the database is restored to a time before that.
// Kafka would take event 2 now. Nothing publishes it until the operator decides again.
func TestI2DiscardLostByARestore(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for name, c := range map[string]struct {
		held, stopped, slotLost bool // held: the restored database has event 3, in quarantine
		needed                  bool // the operator wants event 2 published after all
		want                    []int
	}{
		"only Kafka has the newer event": {want: []int{1, 3, 4}},
		"published after all":            {needed: true, want: []int{1, 3, 2, 4}},
		"no relay runs":                  {held: true, stopped: true, want: []int{1, 3, 3, 4}},
		"the slot is lost":               {held: true, stopped: true, slotLost: true, want: []int{1, 3, 3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, server := privateOutbox(t, pgserver.Options{})
			testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("doc"), Partitions: 1})
			r := o.start()
			o.insertLarge("doc", "a", 1, 10)
			o.awaitCount("doc", 1)
			o.insertLarge("doc", "a", 2, 3_000_000)
			o.awaitQuarantined("refused", 1)
			if c.held {
				o.insertLarge("doc", "a", 3, 10)
				o.awaitQuarantined("behind", 1)
			}
			o.awaitConfirmed()
			snapshot, err := server.Snapshot(t.Context())
			must.OK(t, err)
			number2 := query[string](o, `select id::text from walpost.quarantine where state = 'refused'`)
			o.must("quarantine", "discard", number2, "--reason", "test data")
			if !c.held {
				o.insertLarge("doc", "a", 3, 10)
			}
			o.awaitCount("doc", 2)
			o.awaitConfirmed()
			if c.stopped {
				r.stop()
			}
			alterTopic(t, o.brokers, o.topic("doc"), "max.message.bytes", "20000000")
			must.OK(t, server.Restore(t.Context(), snapshot, pgserver.Restoration{}))
			o.reconnect()
			o.insertLarge("doc", "a", 4, 10)
			if c.slotLost {
				o.dropSlot()
				o.recover(counterReset, "--offline")
			}
			if c.stopped {
				r = o.start()
			}
			testkit.Await(t, "the reason", func() bool {
				return query[int](o, `select count(*) from walpost.quarantine where reason = 'newer_in_kafka'`) == 1
			})
			const hint = "walpost quarantine list --code newer_in_kafka"
			o.says(3, hint, "status")
			o.says(3, hint, "quarantine", "retry", "--all")
			if c.needed {
				number2 = query[string](o, `select coalesce(number, id)::text from walpost.quarantine where state = 'refused'`)
				o.says(0, "1 event that may have been discarded", "quarantine", "retry", number2, "--plan")
				o.must("quarantine", "retry", number2)
			} else {
				o.must("quarantine", "discard", "--code", "newer_in_kafka", "--reason", "test data")
			}
			o.awaitCount("doc", len(c.want))
			o.awaitConfirmed()
			r.stop()
			var got []int
			for _, rec := range o.read("doc") {
				got = append(got, number(t, rec))
				if late := rec.Headers[len(rec.Headers)-1].Key == "walpost-discarded"; late != (number(t, rec) == 2) {
					t.Errorf("event %d: the header is there: %t", number(t, rec), late)
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("Kafka has the events %v, want %v", got, c.want)
			}
		})
	}
}

// TestI2QuarantineRestoredUnderEventsInFlight: the restore takes event 3 out of a full quarantine, while the newer event 4 is in flight.
// The relay keeps that one before the stream brings event 3 again. It still publishes them in their order.
func TestI2QuarantineRestoredUnderEventsInFlight(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true})
			o := bareOutbox(t, server.DSN("postgres"), testkit.Kafka(t).Addr()).initAs(source)
			testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("doc"), Partitions: 1})
			r := o.start("--quarantine-max-events", "2")
			o.insertLarge("doc", "b", 1, 2_000_000)
			o.awaitQuarantined("refused", 1)
			o.insertLarge("doc", "a", 2, 2_000_000)
			o.awaitQuarantined("refused", 2)
			o.insertLarge("doc", "a", 3, 2_000_000) // so large that it is kept alone
			o.insertLarge("doc", "a", 4, 10)
			r.awaitSaid("the quarantine is full")
			snapshot, err := server.Snapshot(t.Context())
			must.OK(t, err)
			o.must("quarantine", "discard", "1", "--reason", "makes room for one")
			o.awaitQuarantined("behind", 1)
			r.await("only event 4 in flight", func(s admin.Status) bool { return s.Received == 4 && s.InFlight.Events == 1 })
			must.OK(t, server.Restore(t.Context(), snapshot, pgserver.Restoration{}))
			o.reconnect()
			r.awaitSaid("restarting from the")
			o.takeLarge()
			o.retryAll()
			o.awaitCount("doc", 4)
			o.awaitConfirmed()
			o.inOrder("doc", 4)
			r.stop()
		})
	}
}

// TestFullQuarantineStopsARefill: to create the topic does not help then. status gives the hint that does.
func TestFullQuarantineStopsARefill(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	o.startWithMissingTopic(10, "--quarantine-topic-missing-after", "1s").stop()
	o.insertMany("late", 11, 10, 5)
	testkit.Await(t, "the slot is dropped", func() bool {
		_, err := o.db.Exec(t.Context(), `select pg_drop_replication_slot($1)`, o.slot)
		return err == nil
	})
	o.run("recover", "--wait", "1s")
	r := o.start("--quarantine-max-events", "5")
	r.awaitReason("quarantine")
	o.createTopic("late")
	if _, stderr, _ := o.runJSON("status", "--admin-listen", r.Admin()); !strings.Contains(stderr, "raise quarantine.max_events") || strings.Contains(stderr, "create topic") {
		t.Errorf("status:\n%s", stderr)
	}
	o.says(1, "the quarantine is full", "recover", "--wait", "1s", "--admin-listen", r.Admin())
	o.says(1, "the quarantine is full", "quarantine", "retry", "--all", "--wait", "1s", "--admin-listen", r.Admin())
	r.kill()
	o.start()
	testkit.Await(t, "20 events", func() bool { return len(o.read("late")) >= 20 })
	checkNumbers(t, o.read("late"), 20)
}

// TestGapBeforeTheQuarantine: a topic has lost the older events of an aggregate, and its newer ones are in quarantine. Who follows
// status closes the gap first, and the order is kept.
func TestGapBeforeTheQuarantine(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("doc")
	r := o.start()
	o.insertMany("doc", 1, 5, 1)
	o.insertLarge("doc", "0", 6, 2_000_000)
	o.insertMany("doc", 7, 4, 1)
	o.awaitQuarantined("behind", 4)
	o.awaitConfirmed()
	r.stop()
	o.makeAnew("doc")
	r = o.start()
	o.wantGap(r, "kafka_lost")
	o.says(3, "first close the gap", "status")
	o.says(0, "first close the gap", "quarantine", "retry", "--all", "--plan")
	if stdout, stderr, _ := o.run("recover", "--wait", "1m"); !strings.Contains(stdout, "but the quarantine has") { // the older events pass through it
		t.Errorf("recover:\n%s%s", stdout, stderr)
	}
	if _, stderr, _ := o.run("status"); strings.Contains(stderr, "gap") {
		t.Errorf("status:\n%s", stderr)
	}
	alterTopic(t, o.brokers, o.topic("doc"), "max.message.bytes", "20000000")
	o.retryAll()
	o.awaitConfirmed()
	r.stop()
	o.inOrder("doc", 10)
}

// TestReasonAfterARestart: the events that a new relay sets aside before Kafka has told it of their topic have a reason, too.
func TestReasonAfterARestart(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	o.startWithMissingTopic(10, "--quarantine-topic-missing-after", "1s").stop()
	o.insertMany("late", 11, 10, 5)
	o.createTopic("late")
	o.exec(`alter table walpost.quarantine add check (state <> 'topic' or reason <> '')`)
	r := o.start()
	o.awaitCount("late", 20)
	r.stop()
	if strings.Contains(r.logText(), "cannot quarantine events") {
		t.Errorf("an event had no reason:\n%s", r.logText())
	}
	o.inOrder("late", 20)
}

// outboxWithOneRefused has one event in quarantine that is too large, and no relay.
func outboxWithOneRefused(t *testing.T) *outbox {
	t.Helper()
	o := newOutbox(t, 0)
	o.createTopic("doc")
	r := o.start()
	o.insertLarge("doc", "0", 1, 2_000_000)
	o.awaitQuarantined("refused", 1)
	r.stop()
	return o
}

// TestRetryOverruled: another operator discards an event while retry waits for a relay. retry does not call it published.
func TestRetryOverruled(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := outboxWithOneRefused(t)
	var waits sync.WaitGroup
	defer waits.Wait()
	waits.Go(func() {
		o.says(3, "0 events published, 1 discarded", "quarantine", "retry", "--all", "--wait", "3m")
	})
	testkit.Await(t, "the request", func() bool { return query[bool](o, `select retry_at <= now() from walpost.quarantine`) })
	o.must("quarantine", "discard", "--in-topic", o.topic("doc"), "--reason", "not wanted")
}

// TestReplaceOverruled: another operator replaces an event again while the first replace waits for a relay.
func TestReplaceOverruled(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := outboxWithOneRefused(t)
	number, payload := query[string](o, `select id::text from walpost.quarantine`), filepath.Join(t.TempDir(), "payload")
	must.OK(t, os.WriteFile(payload, []byte(`{"n": 1}`), 0o600))
	var waits sync.WaitGroup
	defer waits.Wait()
	waits.Go(func() {
		o.says(3, "concurrently, and the later replacement", "quarantine", "replace", number, "--key", "other", "--reason", "first", "--wait", "3m")
	})
	testkit.Await(t, "the request", func() bool { return query[bool](o, `select resolved_by is not null from walpost.quarantine`) })
	o.says(0, "1 event published", "quarantine", "replace", number, "--payload", payload, "--reason", "second", "--offline")
}
