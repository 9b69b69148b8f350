package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// dropSlotInUse drops the slot from under a running relay, which may reconnect between the two calls.
func (o *outbox) dropSlotInUse() {
	o.t.Helper()
	testkit.Await(o.t, "a dropped slot", func() bool {
		_, err := o.db.Exec(o.t.Context(), `select pg_terminate_backend(active_pid, 1000), pg_drop_replication_slot(slot_name)
			from pg_replication_slots where slot_name = $1`, o.slot)
		return err == nil
	})
}

// awaitStatusElsewhere waits until status has a text without the help of a local relay, and returns its output.
func (o *outbox) awaitStatusElsewhere(text string) (said string) {
	o.t.Helper()
	testkit.Await(o.t, "a status with "+text, func() bool {
		stdout, stderr, _ := o.run("status", "--admin-listen", "off")
		said = stdout + stderr
		return strings.Contains(said, text)
	})
	o.t.Log(said)
	if strings.Contains(said, "no relay is running") || strings.Contains(said, "Next: walpost run") || strings.Contains(said, "--offline") {
		o.t.Error("status does not know that a relay is running")
	}
	return said
}

// TestSlotLostAgainDuringBackfill also checks that the port and the counters outlast both recoveries.
func TestSlotLostAgainDuringBackfill(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{})
	r := o.publishTen(unattended()...)
	r.signal(syscall.SIGSTOP)
	o.dropSlotInUse()
	o.insertMany("order", 11, 10, 3)
	r.signal(syscall.SIGCONT)
	r.awaitSaid("backfilling possibly missing events")
	r.awaitPublished(20) // the backfill then waits for the count of deleted rows
	o.dropSlotInUse()
	o.insertMany("order", 21, 10, 3)

	r.awaitPublished(30)
	r.awaitReady()
	o.wantRecoveries(2)
	o.noRepeats("order", 30)
	if n := r.metric("walpost_events_published_total"); n != 30 {
		t.Errorf("the counter shows %v events, want 30", n)
	}
	if n := strings.Count(r.logText(), `"msg":"admin listener"`); n != 1 {
		t.Errorf("the port was opened %d times", n)
	}
}

func TestInterruptedAttemptsLeaveTheHourlyLimit(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	o.dropSlot()
	o.insertMany("order", 11, 10, 3)
	o.start().wantExit(4, "does not exist", "") // records the gap
	o.exec(`alter system set synchronous_standby_names = 'absent'`)
	o.exec(`select pg_reload_conf()`)
	r := o.start(unattended()...)
	testkit.Await(t, "two attempts that wait for the standby", func() bool { // the entry of such an attempt is committed locally
		o.exec(`select pg_terminate_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'`)
		return query[int](o, `select count(distinct run) from walpost.operator_log where reason = $1`, stored.AutomaticRecovery) >= 2
	})
	o.exec(`alter system reset synchronous_standby_names`)
	o.exec(`select pg_reload_conf()`)
	r.awaitReady()
	o.noRepeats("order", 20)
}

// TestFailoverDuringWaitingRecovery also checks what status shows of the wait.
func TestFailoverDuringWaitingRecovery(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, first := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	o.dropSlot()
	o.insertMany("order", 11, 10, 3)
	second := standbyOf(t, first, pgserver.StandbyOptions{})
	batch := testkit.Connect(t, o.dsn)
	testkit.ExecOn(t, batch, "begin; select pg_current_xact_id()")
	r := o.viaHosts(first.Addr(), second.Addr()).start(unattended()...)
	if said := o.awaitStatusElsewhere("waiting to recreate the slot"); !strings.Contains(said, fmt.Sprint("PID ", batch.PgConn().PID())) {
		t.Error("status does not name the open transaction")
	}

	must.OK(t, first.Stop(t.Context(), pgserver.Fast))
	r.await("an attempt that finds only the standby", func(s admin.Status) bool { return s.Detail != nil && strings.Contains(*s.Detail, "standby") })
	must.OK(t, second.Promote(t.Context()))
	r.awaitReady()
	o.at(second).noRepeats("order", 20)
}

func TestRecoveryAtConnectionLimitClosesItsAnnouncement(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{})
	o.exec(`create role limited login replication`)
	o.must("init", "--grant-relay", "limited")
	o.publishTen().stop()
	o.dropSlot()
	o.insertMany("order", 11, 10, 3)
	batch := testkit.Connect(t, o.dsn)
	testkit.ExecOn(t, batch, "begin; select pg_current_xact_id()")
	r := o.asRole("limited").start(unattended()...)
	o.awaitStatusElsewhere("waiting to recreate the slot")

	o.exec(`alter role limited connection limit 1`)
	o.exec(`select pg_terminate_backend(pid) from pg_stat_activity where usename = 'limited' and application_name !~ '^walpost-waits/'`)
	r.awaitReason("too_many_connections")
	testkit.Await(t, "the end of the announcement", func() bool {
		return query[bool](o, `select not exists (select from pg_stat_activity where application_name ~ '^walpost-waits/')`)
	})
	testkit.ExecOn(t, batch, "rollback")
	o.exec(`alter role limited connection limit 12`)
	r.awaitReady()
	o.noRepeats("order", 20)
}

func TestStatusElsewhereShowsWaitForOperator(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	o.dropSlot()
	r := o.start("--stay-alive")
	o.awaitStatusElsewhere("waiting for an operator")
	o.must("recover")
	r.awaitReady()
	o.must("status", "--admin-listen", "off")
}

func TestPromotedServerWithoutSlotIsNoClone(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, first := privateOutbox(t, pgserver.Options{})
	o.publishTen()
	second := standbyOf(t, first, pgserver.StandbyOptions{})
	must.OK(t, second.Promote(t.Context()))
	o = o.at(second)
	o.insertMany("order", 11, 10, 3)
	r := o.start(unattended()...)
	r.awaitReason("copy")
	must.OK(t, first.Stop(t.Context(), pgserver.Fast))
	r.awaitReady()
	o.noRepeats("order", 20)
}

func TestI6TemplateCloneRecordsDoubtBeforeItExits(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	o.exec(`create database staging template ` + o.db.Config().Database)
	clone := *o
	clone.dsn = server.DSN("staging")
	production := o.start()
	production.awaitReady()
	testkit.Await(t, "a relay that finds production's", func() bool { // that one joins its group in the background
		r := clone.start(unattended()...)
		return r.wait() == 4 && strings.Contains(r.logText(), "is a clone")
	})

	production.stop()
	o.dropSlot()
	clone.wantNoRecovery("is a clone")
}

func TestI6ConnectorCloneWithoutPublicationRecordsDoubt(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true})
	o := bareDebezium(t, server.DSN("postgres"))
	o.createTopic("order")
	connector, worker := o.connectorFiles(nil)
	o.exec(`create database staging template ` + o.db.Config().Database)
	clone := *o
	clone.dsn = server.DSN("staging")
	clone.db = testkit.Connect(t, clone.dsn)
	clone.exec(`drop publication ` + o.slot)
	o.runDebezium(connector, worker).awaitReady()

	connector, worker = clone.connectorFiles(nil)
	testkit.Await(t, "a relay that finds production's", func() bool { // that one joins its group in the background
		code := clone.runDebezium(connector, worker).wait()
		saved, err := checkpoint.Read(t.Context(), clone.db, o.slot)
		must.OK(t, err)
		return code == 4 && saved.InDoubt != ""
	})
}
