package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestGuardReleases: no relay runs, and the slot holds back more WAL than it may. It is let go,
// and the next relay publishes from the table what it had.
func TestGuardReleases(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{Major: kafkaMajor, FsyncOff: true})
	o.createTopic("order")
	r := o.start("--poll-interval", "1s")
	o.insertMany("order", 1, 100, 7)
	o.awaitConfirmed()
	testkit.Await(t, "a checkpoint that tells what is published", func() bool {
		return query[bool](o, `select published_before is not null and lsn > '0/0' from walpost.checkpoint where slot = $1`, o.slot)
	})
	r.stop()
	o.insertMany("order", 101, 50, 7)
	for range 2 {
		o.exec(`select count(pg_logical_emit_message(false, 'filler', repeat(md5(n::text), 32768))) from generate_series(1, 40) n`)
		o.exec(`checkpoint`) // tells the slot that no transaction is open; PostgreSQL does so by itself every some seconds
	}
	budget := []string{"--guard-wal-budget", "72MiB"}
	stdout, _, code := o.run(append([]string{"status", "-o", "json"}, budget...)...)
	var status struct {
		Guard struct {
			Stage  string
			HeldBy string `json:"held_by"`
		} `json:"wal_guard"`
	}
	if err := json.Unmarshal([]byte(stdout), &status); err != nil || code != 3 || status.Guard.Stage != "release" || status.Guard.HeldBy != "slot" {
		t.Errorf("%v, exit code %d: %+v", err, code, status)
	}
	if stdout, stderr, code := o.run(append([]string{"guard", "--once"}, budget...)...); code != 3 || !strings.HasPrefix(stdout, "release: slot") {
		t.Errorf("exit code %d: %s%s", code, stdout, stderr)
	}
	o.must(append([]string{"guard", "--once", "--guard-on-critical", "release"}, budget...)...)
	if stdout, stderr, code := o.run(append([]string{"guard", "--once"}, budget...)...); code != 0 || !strings.HasPrefix(stdout, "calm: ") {
		t.Errorf("afterwards exit code %d: %s%s", code, stdout, stderr)
	}

	// The relay would wait for this lock, which every role may take.
	o.exec(`create role stranger login password 'x'`)
	stranger := testkit.Connect(t, server.DSNAs(query[string](o, `select current_database()::text`), "stranger", "x"))
	testkit.ExecOn(t, stranger, `select pg_advisory_lock(hashtextextended('walpost snapshot `+o.slot+`', 0))`)
	if _, stderr, code := o.runJSON("status"); code != 3 || !strings.Contains(stderr, "(role stranger) holds the lock") || !strings.Contains(stderr, "pg_terminate_backend") {
		t.Errorf("beside a stranger, exit code %d: %s", code, stderr)
	}
	testkit.ExecOn(t, stranger, `select pg_advisory_unlock_all()`)

	r = o.start("--poll-interval", "1s")
	testkit.Await(t, "a closed gap", func() bool {
		return query[bool](o, `select count(*) = 1 and bool_and(closed_at is not null) from walpost.gap where slot = $1 and reason = 'released'`, o.slot)
	})
	o.insertMany("order", 151, 10, 7)
	o.awaitConfirmed()
	o.noRepeats("order", 160)
	o.must("verify", "--settle", "0s")
	r.stop()
}

// TestGuardNamesOthers: others hold the WAL that fills the disk. Every command names them, and nothing
// is done to the relay's slot.
func TestGuardNamesOthers(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{Major: kafkaMajor, FsyncOff: true, Settings: map[string]string{"archive_mode": "on", "archive_command": "false"}})
	o.createTopic("order")
	r := o.start("--poll-interval", "1s")
	o.insertMany("order", 1, 10, 7)
	o.awaitConfirmed()
	budget := []string{"--guard-wal-budget", "40MiB"}
	o.exec(`select pg_create_physical_replication_slot('backup', true)`)
	o.exec(`select count(pg_logical_emit_message(false, 'filler', repeat(md5(n::text), 32768))) from generate_series(1, 80) n`)
	testkit.Await(t, "guard to name the others", func() bool {
		o.exec(`checkpoint`)
		stdout, stderr, code := o.run(append([]string{"guard", "--once"}, budget...)...)
		return code == 3 && strings.HasPrefix(stdout, "release: ") && strings.Contains(stdout, `another slot, "backup", retains 8`) &&
			strings.Contains(stdout, "a failing archiver retains") && !strings.Contains(stdout, o.slot) && strings.Contains(stderr, "hint: ")
	})
	stdout, stderr, code := o.run(append([]string{"status"}, budget...)...)
	if code != 3 || !strings.Contains(stdout, `another slot, "backup", retains`) || !strings.Contains(stderr, "a failing archiver retains") {
		t.Errorf("status: exit code %d\n%s%s", code, stdout, stderr)
	}
	if stdout, _, code := o.run("status"); code != 0 || !strings.Contains(stdout, `another slot, "backup", retains`) {
		t.Errorf("status without a budget: exit code %d\n%s", code, stdout)
	}
	r.stop()
	r = o.start(append(budget, "--poll-interval", "1s")...)
	r.awaitReady()
	testkit.Await(t, "the relay's last stage", func() bool { return r.metric("walpost_wal_guard_stage") == 4 })
	if stdout, stderr, code := o.run("status", "--admin-listen", r.Admin()); code != 3 || !strings.Contains(stdout, "release") || !strings.Contains(stderr, "a failing archiver retains") {
		t.Errorf("status beside a relay that has a budget: exit code %d\n%s%s", code, stdout, stderr)
	}
	r.stop()
	if _, stderr, code := o.run(append([]string{"guard", "--once", "--guard-on-critical", "release"}, budget...)...); code != 3 || query[int](o, `select count(*)::int from walpost.gap`) > 0 {
		t.Errorf("the slot is let go for the WAL of others: exit code %d\n%s", code, stderr)
	}
}
