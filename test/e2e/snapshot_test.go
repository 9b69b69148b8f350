package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	service "github.com/walpost/walpost/outbox"
)

// TestSnapshot: rows that were there before the slot are published once, in the
// order of their key, and what is written meanwhile follows after them.
func TestSnapshot(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, major := range testkit.Majors(t) {
		o := bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
		o.createTopic("order")
		o.must("init", "--create-table", "--snapshot", "initial")
		if n := query[int](o, "select count(*) from pg_replication_slots where slot_name = $1", o.slot); n != 1 {
			t.Fatal("init has not created the slot")
		}
		o.insertMany("order", 1, 20_000, 97)
		open := testkit.Connect(t, o.dsn)
		inFlight, err := open.Begin(t.Context()) // begun before the snapshot, committed after it
		must.OK(t, err)
		r := o.start("--snapshot", "initial")
		o.insertMany("order", 20_001, 500, 97)
		must.OK(t, inFlight.Commit(t.Context()))
		r.await("the stream", func(s admin.Status) bool { return s.Slot.Streaming })
		o.insertMany("order", 20_501, 500, 97)
		o.awaitCount("order", 21_000)
		o.awaitConfirmed()
		r.kill()
		if strings.Contains(r.logText(), "the database may lack events") {
			t.Error("the relay warns of the slot that it has made itself")
		}
		r = o.start("--snapshot", "initial") // the checkpoint says that it is done
		r.awaitReady()
		o.insertMany("order", 21_001, 10, 97)
		o.awaitConfirmed()
		r.stop()
		seen := map[int]int{}
		for _, rec := range o.read("order") {
			seen[number(t, rec)]++
		}
		for n := 1; n <= 21_010; n++ {
			if seen[n] != 1 {
				t.Fatalf("PostgreSQL %d: event %d came %d times", major, n, seen[n])
			}
		}
		if n := query[int](o, "select count(*) from pg_replication_slots where temporary and database = current_database()"); n != 0 {
			t.Errorf("%d temporary slots are left", n)
		}
	}
}

// TestRowsBeforeInit: a service was first. init says how many of its events the slot
// does not bring, and what it proposes brings them.
func TestRowsBeforeInit(t *testing.T) {
	t.Parallel()
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
	o.createTopic("order")
	if _, err := service.Migrate(t.Context(), o.db, service.MigrateOptions{}); err != nil {
		t.Fatal(err)
	}
	o.insertMany("order", 1, 2, 1)
	stdout, stderr, code := o.run("init")
	if code != 0 || !strings.Contains(stderr, "2 rows are older than the slot") || !strings.Contains(stderr, "--snapshot initial") || !strings.Contains(stdout, "--snapshot initial") {
		t.Errorf("init: exit %d\n%s%s", code, stdout, stderr)
	}
	o.insertMany("order", 3, 2, 1)
	r := o.start("--snapshot", "initial")
	o.awaitCount("order", 4)
	o.awaitConfirmed()
	r.stop()
	if n := len(o.read("order")); n != 4 {
		t.Errorf("%d events, want 4", n)
	}
	if strings.Contains(r.logText(), "will follow newer ones") {
		t.Errorf("a warning, though the snapshot came first:\n%s", r.logText())
	}
}

// withOlderRows is a database that has two rows in its outbox, and nothing of walpost, as a copy without walpost's schema.
func withOlderRows(t *testing.T) *outbox {
	t.Helper()
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
	o.createTopic("order")
	_, err := service.Migrate(t.Context(), o.db, service.MigrateOptions{})
	must.OK(t, err)
	o.insertMany("order", 1, 2, 1)
	return o
}

// wantUndecided demands that new events flow, and that status and cleanup fail for the older rows.
func (o *outbox) wantUndecided(r *relay, commands ...string) {
	o.t.Helper()
	o.insertMany("order", 3, 1, 1)
	r.awaitPublished(1)
	r.awaitReady()
	r.awaitSaid("rows that are older than the")
	text, stderr, code := o.run("status")
	report, _, _ := o.run("status", "-o", "json")
	if code != 3 || !strings.Contains(text, "older rows") || !strings.Contains(report, `"older_rows_undecided": true`) || !strings.Contains(report, `"healthy": false`) {
		o.t.Fatalf("status: exit %d\n%s%s%s", code, text, stderr, report)
	}
	for _, command := range commands {
		if !strings.Contains(text+stderr, command) {
			o.t.Errorf("status does not name %s:\n%s%s", command, text, stderr)
		}
	}
	if _, stderr, code := o.run("cleanup", "--retention-published", "1h"); code != 3 || !strings.Contains(stderr, "an operator must decide") || !strings.Contains(stderr, "--snapshot none") {
		o.t.Errorf("cleanup: exit %d\n%s", code, stderr)
	}
}

func (o *outbox) awaitDecided() {
	o.t.Helper()
	testkit.Await(o.t, "status without the older rows", func() bool {
		text, _, code := o.run("status")
		return code == 0 && !strings.Contains(text, "older rows")
	})
	if why := o.planCleanup().Blocked; why != nil && strings.Contains(*why, "an operator must decide") {
		o.t.Errorf("cleanup: %s", *why)
	}
}

// TestRowsBeforeTheCursor: the same with source poll, where only the first relay can publish them.
func TestRowsBeforeTheCursor(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, first := range []bool{true, false} {
		t.Run(fmt.Sprint("decided at the first start: ", first), func(t *testing.T) {
			t.Parallel()
			o := withOlderRows(t)
			o.polled = true
			o.must("init")
			decision := "initial"
			if !first {
				r := o.start()
				r.awaitReady()
				r.stop()
				r = o.start("--snapshot", "initial") // too late, so it decides nothing
				o.wantUndecided(r, "walpost replay", "--snapshot none")
				r.stop()
				o.must("replay", "--from", "1h")
				decision = "none"
			}
			r := o.start("--snapshot", decision)
			o.awaitCount("order", 2)
			o.awaitDecided()
			r.stop()
		})
	}
}

// TestRowsBeforeInitStayVisible: status fails until the operator decides, and new events flow. A late snapshot
// says what it does to the order.
func TestRowsBeforeInitStayVisible(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, decision := range []string{"initial", "none"} {
		t.Run(decision, func(t *testing.T) {
			t.Parallel()
			o := withOlderRows(t)
			o.must("init")
			r := o.start()
			o.wantUndecided(r, "--snapshot initial", "--snapshot none")
			o.awaitConfirmed()
			r.stop()
			r = o.start("--snapshot", decision)
			r.awaitReady()
			if decision == "initial" {
				o.awaitCount("order", 3)
				r.awaitSaid("will follow newer ones")
			}
			o.awaitDecided()
			r.stop()
		})
	}
}

// TestSnapshotInterrupted: killed in the middle, it resumes and sends
// nothing twice.
func TestSnapshotInterrupted(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	const rows = 60_000
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
	o.createTopic("order")
	o.must("init", "--create-table", "--snapshot", "initial")
	o.insertMany("order", 1, rows, 997)
	for _, at := range []int{rows / 5, rows / 2} {
		r := o.start("--snapshot", "initial")
		o.awaitUnderWay("order", at)
		r.kill()
	}
	first, second := o.start("--snapshot", "initial"), o.start("--snapshot", "initial")
	o.insertMany("order", rows+1, 100, 997)
	o.awaitCount("order", rows+100)
	testkit.Await(t, "the slot", func() bool {
		return query[int](o, "select count(*) from pg_replication_slots where slot_name = $1", o.slot) == 1
	})
	o.awaitConfirmed()
	for _, r := range []*relay{first, second} {
		r.stop()
	}
	seen := map[int]int{}
	for _, rec := range o.read("order") {
		seen[number(t, rec)]++
	}
	for n := 1; n <= rows+100; n++ {
		if seen[n] != 1 {
			t.Fatalf("event %d came %d times", n, seen[n])
		}
	}
}
