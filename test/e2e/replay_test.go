package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// same demands that each record is one that a relay has published, byte for byte, and gives
// their numbers.
func same(t *testing.T, first, again []topic.Record) map[int]int {
	t.Helper()
	said := func(r topic.Record) string { return fmt.Sprintf("%q %q %q", r.Key, r.Value, r.Headers) }
	there, seen := map[string]bool{}, map[int]int{}
	for _, r := range first {
		there[said(r)] = true
	}
	for _, r := range again {
		seen[number(t, r)]++
		if !there[said(r)] {
			t.Errorf("published again, and never before in this form: %s", said(r))
		}
	}
	return seen
}

// numbers are those from first to last, once each.
func numbers(first, last int) map[int]int {
	list := map[int]int{}
	for n := first; n <= last; n++ {
		list[n] = 1
	}
	return list
}

// TestReplay: events are published again as they were, in order, beside a relay that runs
// and is killed afterwards without taking them for its own.
func TestReplay(t *testing.T) {
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		o.createTopic("user")
		r := o.start()
		o.insertMany("order", 1, 300, 7)
		between := query[string](o, `select to_char(clock_timestamp() at time zone 'utc', 'YYYY-MM-DD HH24:MI:SS.US')`)
		o.insertMany("order", 301, 100, 7)
		o.insertMany("user", 1, 50, 7)
		o.awaitConfirmed()
		if _, stderr, code := o.run("replay"); code != 2 || !strings.Contains(stderr, "no events are selected") {
			t.Errorf("without a filter: exit %d\n%s", code, stderr)
		}
		selection := []string{"--to", between, "--in-topic", o.prefix + ".o*", "--rate", "0"}
		var plan struct {
			Events int
			Bytes  int
			Topics map[string]int
			There  int  `json:"still_in_topics"`
			All    bool `json:"topics_read"`
		}
		must.OK(t, json.Unmarshal([]byte(o.must(append([]string{"replay", "--plan", "-o", "json"}, selection...)...)), &plan))
		if plan.Events != 300 || plan.Topics[o.topic("order")] != 300 || plan.There != 300 || !plan.All || plan.Bytes < 300*150 {
			t.Errorf("plan: %+v", plan)
		}
		if n := len(o.read("order")); n != 400 {
			t.Errorf("the plan has published something: %d records", n)
		}
		o.must(append([]string{"replay"}, selection...)...)
		o.must("replay", "--aggregate", "user/3")
		first, again := split(o.read("order"))
		if diff := cmp.Diff(numbers(1, 300), same(t, first, again)); diff != "" {
			t.Errorf("events by time and topic (-want +got):\n%s", diff)
		}
		checkNumbers(t, again, 300)
		if _, again := split(o.read("user")); len(again) != 7 || string(again[0].Key) != "3" {
			t.Errorf("%d events of one aggregate, want 7", len(again))
		}

		// The last of a relay's own events are in the checkpoint's tail, with the replayed.
		r.kill()
		r = o.start()
		o.insertMany("order", 401, 100, 7)
		o.awaitConfirmed()
		r.stop()
		first, _ = split(o.read("order"))
		if repeats := checkNumbers(t, first, 500); repeats != 0 {
			t.Errorf("%d repeats", repeats)
		}
	})
}

// TestReplayDebezium: with a connector's configuration they are what that makes.
func TestReplayDebezium(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.createTopic("again")
	connector, worker := o.connectorFiles(with("value.converter", "org.apache.kafka.connect.json.JsonConverter",
		"transforms.outbox.table.expand.json.payload", "true", "transforms.outbox.table.fields.additional.placement", "type:header:eventType"))
	r := o.runDebezium(connector, worker)
	r.awaitStream()
	o.debeziumRows(1, 50, 3)
	o.awaitConfirmed()
	stdout, stderr, code := o.runPlain("replay", "--debezium", connector, "--worker", worker, "--brokers", strings.Join(o.brokers, ","),
		"--aggregate", "order/1", "--to-topic", o.topic("again"))
	if code != 0 {
		t.Fatalf("exit %d\n%s%s", code, stdout, stderr)
	}
	there := map[string]bool{}
	for _, rec := range o.read("order") {
		there[fmt.Sprintf("%q %q %q", rec.Key, rec.Value, withoutRun(rec))] = true
	}
	_, again := split(o.read("again"))
	for _, rec := range again {
		if said := fmt.Sprintf("%q %q %q", rec.Key, rec.Value, withoutRun(rec)); !there[said] {
			t.Errorf("never published in this form: %s", said)
		}
	}
	if len(again) != 17 {
		t.Errorf("%d events of one aggregate, want 17", len(again))
	}
	r.stop()
}

// withoutRun leaves out the headers that tell one run of a connector from another.
func withoutRun(r topic.Record) (list []string) {
	for _, h := range r.Headers {
		if !strings.HasPrefix(h.Key, "__debezium.context.") {
			list = append(list, h.Key+"="+string(h.Value))
		}
	}
	return list
}

// TestReplayRefuses: nothing is published that would take the place of something newer, or
// come between the events of an aggregate in quarantine; and nothing that was given up.
func TestReplayRefuses(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("doc"), Partitions: 1})
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("last"), Partitions: 1, Config: map[string]string{"cleanup.policy": "compact"}})
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("new"), Partitions: 1, Config: map[string]string{"cleanup.policy": "compact"}})
	r := o.start()
	o.insertMany("last", 1, 10, 2)
	o.insertLarge("doc", "a", 1, 10)
	o.insertLarge("doc", "a", 2, 3_000_000)
	o.insertLarge("doc", "b", 3, 10)
	o.insertLarge("doc", "c", 4, 3_000_000)
	o.awaitQuarantined("refused", 2)
	o.awaitConfirmed()
	o.must("quarantine", "discard", query[string](o, `select id::text from walpost.quarantine where slot = $1 and convert_from(key, 'UTF8') = 'c'`, o.slot), "--reason", "test data")
	refused := func(want string, args ...string) {
		t.Helper()
		if stdout, stderr, code := o.run(append([]string{"replay"}, args...)...); code != 4 || !strings.Contains(stderr, want) {
			t.Errorf("%v: exit %d, want 4 with %q\n%s%s", args, code, want, stdout, stderr)
		}
	}
	refused("1 aggregates, such as a in", "--in-topic", o.topic("doc"))
	refused("1 aggregates, such as", "--aggregate", "doc/a", "--plan")
	refused("is compacted", "--in-topic", o.topic("last"))
	o.must("replay", "--in-topic", o.topic("doc"), "--without-quarantined")
	if _, again := split(o.read("doc")); len(again) != 1 || number(t, again[0]) != 3 {
		t.Errorf("%d events republished, want the one of b", len(again))
	}
	o.must("replay", "--in-topic", o.topic("last"), "--to-topic", o.topic("new"))
	o.must("replay", "--in-topic", o.topic("last"), "--overwrite")
	if _, again := split(o.read("new")); len(again) != 10 {
		t.Errorf("%d events in the new topic, want 10", len(again))
	}
	if _, stderr, code := o.run("replay", "--aggregate", "doc/c"); code != 3 {
		t.Errorf("a discarded event: exit %d\n%s", code, stderr)
	}
	// Rows that make no event wait for no others, and no others wait for them.
	o.insertMany("no topic", 1, 3, 1)
	o.awaitQuarantined("refused", 4)
	o.awaitConfirmed()
	if out := o.must("replay", "--from", "1h", "--overwrite", "--in-topic", o.topic("last"), "--plan"); strings.Contains(out, "quarantine") {
		t.Errorf("events of another topic count:\n%s", out)
	}
	o.exec(`insert into walpost.gap (slot, from_lsn, reason, description) values ($1, '0/1', 'slot_moved', 'test')`, o.slot)
	if out := o.must("replay", "--aggregate", "last", "--aggregate", "no topic", "--overwrite", "--plan"); !strings.Contains(out, "skip 3 events that are in quarantine because their rows are not valid events") ||
		!strings.Contains(out, `run "walpost recover" first`) {
		t.Errorf("plan:\n%s", out)
	}
	r.stop()
}

// TestReplayBesideAnOpenTransaction: what was written since it began is left out, and replay says so, and how it is published later.
func TestReplayBesideAnOpenTransaction(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{}) // elsewhere, slots wait for the open transaction
	o.createTopic("order")
	o.start()
	o.insertMany("order", 1, 5, 1)
	long, err := testkit.Connect(t, o.db.Config().ConnString()).Begin(t.Context())
	must.OK(t, err)
	_, err = long.Exec(t.Context(), `select pg_current_xact_id()`)
	must.OK(t, err)
	o.insertMany("order", 6, 3, 1)
	o.awaitConfirmed()
	out := o.must("replay", "--from", "1h")
	if !strings.Contains(out, "5 events republished") || !strings.Contains(out, "3 rows that were written from") {
		t.Errorf("replay says:\n%s", out)
	}
	must.OK(t, long.Rollback(t.Context()))
	again := regexp.MustCompile(`--from \S+ --to \S+`).FindString(out)
	if out := o.must(append([]string{"replay"}, strings.Fields(again)...)...); !strings.Contains(out, "3 events republished") || strings.Contains(out, "skipped") {
		t.Errorf("replay %s says:\n%s", again, out)
	}
}

var runName = regexp.MustCompile(`run ([a-z0-9]{12})`)

// TestReplayResumes: a run that was stopped or killed goes on where it was. Nothing is
// missing, the order stays, and only a kill repeats something.
func TestReplayResumes(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	for name, test := range map[string]struct {
		signal  syscall.Signal
		repeats int // at most; 4500 were it to begin again
	}{"interrupted": {syscall.SIGINT, 0}, "killed": {syscall.SIGKILL, 4000}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const events = 20000 // 40 s at this rate, so that the replay outlasts the signals on a busy machine
			o := newOutbox(t, kafkaMajor)
			o.createTopic("order")
			o.createTopic("again")
			r := o.start()
			o.insertMany("order", 1, events, 7)
			o.awaitConfirmed()
			args := append([]string{"replay", "--in-topic", o.topic("order"), "--to-topic", o.topic("again"), "--rate", "500"}, o.flags()...)
			run, last := "", 0
			for range 2 {
				p := o.startArgs(io.Discard, args...)
				o.awaitCount("again", last+1500)
				p.signal(test.signal)
				if code := p.wait(); code == 0 || test.signal == syscall.SIGINT && !strings.Contains(p.logText(), "walpost replay --resume") {
					t.Errorf("exit %d:\n%s", code, p.logText())
				}
				run = runName.FindStringSubmatch(p.logText())[1]
				if !strings.Contains(p.logText(), "500 per second") {
					t.Errorf("another rate:\n%s", p.logText())
				}
				args = append([]string{"replay", "--resume", run}, o.flags()...)
				last = len(o.read("again"))
			}
			if _, stderr, code := o.run("replay", "--resume", run, "--rate", "0"); code != 0 {
				t.Fatalf("exit %d\n%s", code, stderr)
			}
			first, _ := split(o.read("order"))
			_, again := split(o.read("again"))
			same(t, first, again)
			repeats := checkNumbers(t, again, events)
			t.Logf("%d repeats", repeats)
			if repeats > test.repeats {
				t.Errorf("%d repeats", repeats)
			}
			if _, stderr, code := o.run("replay", "--resume", run); code != 2 || !strings.Contains(stderr, "is finished: it has published 20000 events") {
				t.Errorf("once more: exit %d\n%s", code, stderr)
			}
			if n := query[int](o, `select count(*) from walpost.operator_log where slot = $1 and run = $2 and command = 'walpost replay'`, o.slot, run); n < 4 {
				t.Errorf("%d rows in the log", n)
			}
			r.stop()
		})
	}
}

// TestI2ReplayIntoANewCompactedTopic: the relay has moved there, and the old events are to follow. No command that
// walpost takes or names makes an old event the last of its key.
func TestI2ReplayIntoANewCompactedTopic(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.publishTen().stop()
	o.prefix += ".state"
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 1, Config: map[string]string{"cleanup.policy": "compact"}})
	r := o.start()
	r.awaitReady()
	o.says(4, "stop the relay", "replay", "--from", "1h")
	o.insertMany("order", 11, 2, 2)
	r.awaitPublished(2)
	o.awaitConfirmed()
	// Two of the three keys have a newer event there.
	v := o.verify(3)
	for _, f := range v.Findings {
		if key := query[string](o, `select aggregate_id from `+o.table+` where event_id = $1`, f.ID); key != "2" {
			t.Errorf("an event of key %s is to be published again: %+v", key, f)
		}
	}
	if !strings.Contains(v.Text, "are only in another topic") {
		t.Error(v.Text)
	}
	o.must(strings.Fields(v.Replay)[1:]...)
	o.verify(0)
	r.stop()
}

// TestI2RelayStartsDuringAReplay: the replay fills a new compacted topic, and a supervisor starts the relay meanwhile. The replay
// says so, also where a standby decodes. Its hint makes the newest event of each key the last one.
func TestI2RelayStartsDuringAReplay(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o, there, _, _ := onStandby(t, 17)
	there.must("init", "--create-table")
	r := there.start()
	o.insertMany("order", 1, 60, 3)
	r.awaitPublished(60)
	r.stop()
	there.prefix += ".state"
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: there.topic("order"), Partitions: 1, Config: map[string]string{"cleanup.policy": "compact"}})
	r = there.start() // it notes the new template
	r.awaitReady()
	there.says(4, "stop the relay", "replay", "--from", "1h")
	r.stop()
	said := make(chan string, 1)
	go func() { said <- there.says(4, "a relay has started", "replay", "--from", "1h", "--rate", "1") }()
	testkit.Await(t, "the replay's first event", func() bool { return len(there.read("order")) > 0 })
	r = there.start()
	if hint := <-said; !strings.Contains(hint, "a new replay with --overwrite") || strings.Contains(hint, "--resume") {
		t.Error(hint)
	}
	o.insertMany("order", 61, 3, 3)
	r.awaitPublished(3)
	r.stop()
	if out := there.must("replay", "--from", "1h", "--overwrite"); !strings.Contains(out, "63 events republished") {
		t.Error(out)
	}
}

// TestReplayWhileRowsMove: after VACUUM FULL other rows of the same transaction have the places of the selected ones. The replay
// publishes none of those, and says that it is not complete.
func TestReplayWhileRowsMove(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	o.createTopic("again")
	r := o.start()
	o.insertMany("order", 1, 601, 2)
	o.awaitConfirmed()
	key := query[string](o, `delete from outbox_events where seq = 1 returning aggregate_id`)
	command := []string{"replay", "--aggregate", "order/" + key, "--to-topic", o.topic("again")}
	p := o.startArgs(io.Discard, slices.Concat(command, o.flags(), []string{"--rate", "5"})...)
	o.awaitCount("again", 1)
	o.exec(`vacuum full outbox_events`)
	if code := p.wait(); code != 3 || !strings.Contains(p.logText(), "of 300 events were republished") {
		t.Errorf("exit %d:\n%s", code, p.logText())
	}
	o.says(0, "300 events republished", command...)
	for _, record := range o.read("again") {
		if string(record.Key) != key {
			t.Fatalf("an event of aggregate %s is published", record.Key)
		}
	}
	r.stop()
}
