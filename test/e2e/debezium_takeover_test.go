package e2e

import (
	"encoding/json"
	"strings"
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
	r = o.takeover(connector, worker, "--settle", "0s", "--terminate")
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("order", 100)
	if left := query[int](o, `select count(*)::int from pg_replication_slots where slot_name = $1`, o.slot); left != 0 {
		t.Error("slot.drop.on.stop=true, and the slot is there after a clean stop")
	}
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
