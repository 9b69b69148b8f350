package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestMaintenance: announced work explains a delay, and is shown everywhere. It makes nothing
// ready, and hides no gap.
func TestMaintenance(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	if _, _, code := o.run("status"); code != 3 {
		t.Errorf("status without a relay: exit %d", code)
	}
	if _, stderr, code := o.run("maintenance", "start", "--for", "5h", "--reason", "x"); code != 2 || !strings.Contains(stderr, "at most 4h") {
		t.Errorf("for too long: exit %d\n%s", code, stderr)
	}
	o.must("maintenance", "start", "--for", "30m", "--reason", "broker upgrade")
	out, stderr, code := o.run("status")
	if code != 0 || !strings.Contains(out, "broker upgrade") || !strings.Contains(stderr, "expected during maintenance: slot") {
		t.Errorf("status in maintenance: exit %d\n%s%s", code, out, stderr)
	}

	away, line := o.viaProxy()
	r := away.start()
	r.awaitReady()
	r.await("maintenance", func(s admin.Status) bool { return s.Maintenance != nil && s.Maintenance.Reason == "broker upgrade" })
	if _, metrics, err := r.get("/metrics"); err != nil || !strings.Contains(string(metrics), `walpost_maintenance{slot="`+o.slot+`"} 1`) {
		t.Errorf("the metrics do not tell of it (%v)", err)
	}
	line.Refuse()
	line.Cut()
	testkit.Await(t, "no readiness, and why", func() bool {
		code, body, err := r.get("/readyz")
		return err == nil && code == 503 && strings.Contains(string(body), "broker upgrade")
	})
	if _, stderr, code := o.run("status", "--admin-listen", r.Admin()); code != 0 || !strings.Contains(stderr, "expected during maintenance") {
		t.Errorf("status while PostgreSQL is away: exit %d\n%s", code, stderr)
	}
	// The database itself cannot say that it is in maintenance. The relay can.
	out, stderr, code = away.run("status", "--admin-listen", r.Admin())
	if code != 0 || !strings.Contains(out, "broker upgrade") || !strings.Contains(stderr, "expected during maintenance") {
		t.Errorf("status that cannot ask PostgreSQL: exit %d\n%s%s", code, out, stderr)
	}
	if _, stderr, code := away.run("status"); code != 1 {
		t.Errorf("status without anybody to ask: exit %d\n%s", code, stderr)
	}
	must.OK(t, line.Accept())
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	r.stop()

	o.exec(`select pg_replication_slot_advance($1, pg_current_wal_lsn())`, o.slot)
	r = o.start()
	o.wantGap(r, "slot_moved") // status has exit code 3
	o.must("maintenance", "stop")
	if _, _, code := o.run("maintenance", "stop"); code != 3 {
		t.Errorf("stop when there is none: exit %d", code)
	}
	r.await("the end of maintenance", func(s admin.Status) bool { return s.Maintenance == nil })
}

// TestMaintenanceStopped: PostgreSQL is killed right after the maintenance was ended. That is no
// announced delay.
func TestMaintenanceStopped(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	away, line := o.viaProxy()
	r := away.start()
	r.awaitReady()
	o.must("maintenance", "start", "--for", "4h", "--reason", "upgrade")
	r.await("maintenance", func(s admin.Status) bool { return s.Maintenance != nil })
	o.must("maintenance", "stop", "--admin-listen", r.Admin())
	line.Refuse()
	line.Cut()
	if out, stderr, code := away.run("status", "--admin-listen", r.Admin()); code != 1 || strings.Contains(stderr, "expected during maintenance") {
		t.Errorf("status: exit %d\n%s%s", code, out, stderr)
	}
	must.OK(t, line.Accept())

	// A relay that cannot read it any more is named.
	r.awaitReady()
	o.must("maintenance", "start", "--for", "4h", "--reason", "upgrade")
	r.await("maintenance", func(s admin.Status) bool { return s.Maintenance != nil })
	line.Refuse()
	line.Cut()
	if _, stderr, code := o.run("maintenance", "stop", "--admin-listen", r.Admin()); code != 1 || !strings.Contains(stderr, "restart the relay") {
		t.Errorf("stop that the relay does not hear of: exit %d\n%s", code, stderr)
	}
}
