package e2e

import (
	"encoding/json"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestDebeziumTakeover: Debezium had published a part of what it had not confirmed. None
// of it comes twice, also when walpost is killed in the middle and begins again;
// without the checkpoint tables it is said that this cannot be promised.
func TestDebeziumTakeover(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for name, protected := range map[string]bool{"protected": true, "unprotected": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const published, backlog, rows = 5_000, 20_000, 21_000
			o := bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
			if !protected {
				o.exec("drop schema walpost cascade")
			}
			o.createTopic("order")
			release := o.holdSlot()
			o.debeziumRows(1, backlog, 97)
			o.publishAs("order", 1, published)
			connector, worker := o.connectorFiles(nil)
			r := o.takeover(connector, worker, "--settle", "0s")
			r.awaitSaid("waiting for the slot to be released")
			r.awaitSaid("Debezium Streaming from 127.0.0.1")
			if got := len(o.read("order")); got != published {
				t.Errorf("%d records while Debezium has the slot, want %d", got, published)
			}
			release()
			o.awaitUnderWay("order", published+(backlog-published)/3)
			r.kill()
			r = o.runDebezium(connector, worker)
			o.debeziumRows(backlog+1, rows-backlog, 97)
			o.awaitConfirmed()
			r.stop()
			repeats := checkNumbers(t, o.read("order"), rows)
			t.Logf("%d repeats", repeats)
			if repeats != 0 && protected {
				t.Errorf("%d repeats", repeats)
			}
			if said := strings.Contains(r.logText(), "running without a checkpoint: a crash duplicates in-flight events"); said == protected {
				t.Errorf("the missing checkpoint is said: %v", said)
			}
		})
	}
}

// TestDebeziumTakeoverTerminates: a session that has the slot is ended, and the exit code
// of a slot that is missing is that of a decision.
func TestDebeziumTakeoverTerminates(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.createTopic("order")
	o.holdSlot()
	o.debeziumRows(1, 100, 7)
	connector, worker := o.connectorFiles(map[string]string{"slot.drop.on.stop": "true"})
	r := o.takeover(connector, worker, "--settle", "0s", "--wait", "50ms")
	if code := r.wait(); code != 1 || !strings.Contains(r.logText(), "was not released within 50ms: it is in use by PID ") {
		t.Errorf("exit code %d, want 1", code)
	}
	if code := o.takeover(connector, worker, "--terminate").wait(); code != 4 {
		t.Errorf("--terminate with slot.drop.on.stop=true: exit code %d, want 4", code)
	}
	keeping, _ := o.connectorFiles(nil)
	r = o.takeover(keeping, worker, "--settle", "0s", "--terminate")
	o.awaitConfirmed()
	r.stop()
	r = o.runDebezium(connector, worker)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 100)
	if left := query[int](o, `select count(*)::int from pg_replication_slots where slot_name = $1`, o.slot); left != 1 || !strings.Contains(r.logText(), "walpost slot drop") {
		t.Errorf("slot.drop.on.stop=true has left %d slots, or the log does not name the command that drops it", left)
	}
	o.dropSlot()
	r = o.takeover(connector, worker)
	if code := r.wait(); code != 4 || !strings.Contains(r.logText(), "does not exist: slot.drop.on.stop=true") {
		t.Errorf("exit code %d, want 4", code)
	}
}

// TestDebeziumTakeoverAgain: walpost had the slot, Debezium had it in between, and
// walpost's checkpoint tells where to begin to look for what that has published. A topic of another service,
// which Debezium could have written, is not in it.
func TestDebeziumTakeoverAgain(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.createTopic("order")
	theirs := o.createTopic("theirs")
	connector, worker := o.connectorFiles(nil)
	for turn := range 2 {
		o.debeziumRows(1+500*turn, 500, 7)
		o.publishAs("order", 1+500*turn, 300+500*turn)
		if turn == 1 { // a topic that walpost has never seen
			o.createTopic("late")
			o.exec(`insert into ` + o.table + ` (aggregatetype, aggregateid, type, payload)
				select 'late', (n % 3)::text, 'Created', json_build_object('n', n) from generate_series(1, 50) n`)
			o.publishAs("late", 1, 20)
		}
		r := o.takeover(connector, worker, "--settle", "0s")
		o.awaitConfirmed()
		r.stop()
		o.awaitSlotFree()
		if kept := query[int](o, `select count(*) from walpost.checkpoint_offset where topic = $1`, theirs); kept > 0 {
			t.Errorf("turn %d: %d partitions of another service are in the checkpoint", turn, kept)
		}
	}
	o.noRepeats("order", 1000)
	o.noRepeats("late", 50)
}

// TestRunAfterDebezium: Debezium gets the slot again, and leaves unconfirmed records without trace headers.
func TestRunAfterDebezium(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, name := range []string{"new process", "running process", "slot moved"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
			o.exec(`alter table out add trace text default 'traceparent=00-' || md5(random()::text) || '-00f067aa0ba902b7-01'`)
			o.createTopic("order")
			connector, worker := o.connectorFiles(nil)
			r := o.runDebezium(connector, worker, "--trace-column", "trace")
			o.debeziumRows(1, 100, 7)
			o.awaitConfirmed()
			testkit.Await(t, "a checkpoint that names its producers", func() bool {
				return query[bool](o, `select cardinality(producers) > 0 from walpost.checkpoint`)
			})
			if name == "running process" {
				r.signal(syscall.SIGSTOP)
				o.exec(`select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1`, o.slot)
			} else {
				r.stop()
			}
			o.awaitSlotFree()
			o.debeziumRows(101, 100, 7)
			if name == "slot moved" {
				o.exec(`select pg_switch_wal()`)
				o.exec(`select pg_replication_slot_advance($1, pg_current_wal_lsn())`, o.slot)
			}
			release := o.holdSlot()
			o.debeziumRows(201, 100, 7)
			if r.Running() {
				r.signal(syscall.SIGCONT)
			} else {
				r = o.runDebezium(connector, worker, "--trace-column", "trace")
			}
			r.awaitReason("another_program")
			o.publishAs("order", 101, 250)
			release()
			r.awaitSaid("the slot is free")
			o.awaitConfirmed()
			r.stop()
			o.noRepeats("order", 300)
			moved := query[bool](o, `select exists (select from walpost.gap where reason = 'slot_moved')`)
			if moved != (name == "slot moved") {
				t.Errorf("a gap was recorded: %t", moved)
			}
		})
	}
}

// TestTakeoverOfACopyAwaitsDebezium: while Debezium reads the original slot, both would publish each event.
func TestTakeoverOfACopyAwaitsDebezium(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.createTopic("order")
	connector, worker := o.connectorFiles(nil)
	release := o.holdSlot()
	o.exec(`select pg_copy_logical_replication_slot($1, $2, false)`, o.slot, o.slot+"_copy")
	o.slot += "_copy"
	o.debeziumRows(1, 100, 7)
	r := o.takeover(connector, worker, "--settle", "0s", "--slot", o.slot)
	r.awaitSaid("waiting for the slot to be released")
	o.publishAs("order", 1, 60)
	release()
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("order", 100)
}

// TestRowAgainAfterDebezium: the application writes a row again that Debezium has published and
// confirmed. It says the same as the record that is there, and is published all the same.
func TestRowAgainAfterDebezium(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.createTopic("order")
	o.debeziumRows(1, 1, 1)
	o.publishAs("order", 1, 1)
	o.exec(`select pg_replication_slot_advance($1, pg_current_wal_lsn())`, o.slot)
	for _, s := range []string{
		"create table kept as table " + o.table, "delete from " + o.table, "insert into " + o.table + " select * from kept", "drop table kept",
	} {
		o.exec(s)
	}
	connector, worker := o.connectorFiles(nil)
	r := o.takeover(connector, worker, "--settle", "0s")
	o.awaitConfirmed()
	r.stop()
	if n := len(o.read("order")); n != 2 {
		t.Errorf("%d records, want that of each row", n)
	}
}

// TestTakeoverOfAnotherPlugin: Debezium read its slot with a plugin that walpost does not
// read. The plan's own statements lead to a slot that goes on without a gap.
func TestTakeoverOfAnotherPlugin(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.dropSlot()
	o.exec("drop publication " + o.slot)
	o.exec("select pg_create_logical_replication_slot($1, 'test_decoding')", o.slot)
	o.createTopic("order")
	confirm := func() { o.exec("select count(*) from pg_logical_slot_get_changes($1, null, null)", o.slot) }
	o.debeziumRows(1, 100, 7)
	o.publishAs("order", 1, 100)
	connector, worker := o.connectorFiles(nil)
	stdout, stderr, code := o.runPlain("debezium", "takeover", connector, "--worker", worker, "--plan", "-o", "json")
	var plan struct {
		Steps []struct {
			Text  string
			Do    []string
			IsSQL bool `json:"is_sql"`
		}
	}
	if err := json.Unmarshal([]byte(stdout), &plan); err != nil || code != 4 || len(plan.Steps) < 6 {
		t.Fatalf("exit code %d, %v: %s%s", code, err, stdout, stderr)
	}
	position, name := "", ""
	for _, step := range plan.Steps {
		for _, do := range step.Do {
			switch {
			case strings.HasPrefix(do, "walpost init "):
				args := append(strings.Fields(do)[1:], "--worker", worker) // runPlain has removed that flag from the plan
				if _, stderr, code := o.runPlain(args...); code != 0 {
					t.Fatalf("%s: exit code %d: %s", do, code, stderr)
				}
			case strings.Contains(do, " --slot "):
				name = do[strings.Index(do, " --slot ")+len(" --slot "):]
			case !step.IsSQL || strings.Contains(do, "drop"):
			case strings.Contains(do, "pg_current_wal_insert_lsn"):
				position = query[string](o, strings.Replace(do, "()", "()::text", 1))
			case strings.Contains(do, "restart_lsn"):
				testkit.Await(t, step.Text, func() bool {
					o.exec("checkpoint")
					confirm()
					return query[bool](o, strings.Replace(do, "THAT POSITION", position, 1))
				})
				o.debeziumRows(101, 100, 7)
			default:
				o.exec(do)
			}
		}
	}
	o.debeziumRows(201, 100, 7)
	o.slot = name
	r := o.takeover(connector, worker, "--settle", "0s", "--slot", name)
	o.awaitCount("order", 300)
	r.stop()
	o.noRepeats("order", 300)
}
