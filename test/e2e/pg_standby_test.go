package e2e

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestStandbyForAMoment: a proxy leads to a standby for a moment, at the start and while
// the relay streams, as in a switchover.
func TestStandbyForAMoment(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{Major: 17})
	o.createTopic("order")
	standby := standbyOf(t, primary, pgserver.StandbyOptions{})
	via, line := o.viaProxy()
	astray := func(int) string { return standby.Addr() }
	line.Route(astray)
	r := via.start()
	for n := range 2 {
		s := r.await("word of the standby", func(s admin.Status) bool { return strings.Contains(value(s.Detail), "is a standby") })
		if value(s.Reason) != "postgres_unreachable" || !strings.Contains(value(s.Hint), "target_session_attrs=standby") {
			t.Errorf("reason %s, hint %q", value(s.Reason), value(s.Hint))
		}
		o.insertMany("order", 10*n+1, 10, 3)
		line.Route(nil)
		r.awaitPublished(uint64(10 * (n + 1)))
		line.Route(astray)
		line.Cut()
	}
	line.Route(nil)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 20)
}

// TestDecodingOnAStandby: the DSN asks for a standby. The primary in the same DSN
// gets everything but the slot, also the checkpoint.
func TestDecodingOnAStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	for _, major := range []int{16, 18} {
		primary := testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true})
		standby := standbyOf(t, primary, pgserver.StandbyOptions{})
		o := bareOutbox(t, primary.DSN("postgres"), testkit.Kafka(t).Addr())
		o.createTopic("order")
		there := o.viaHosts(primary.Addr(), standby.Addr()).withParam("target_session_attrs", "standby")
		there.must("init", "--create-table")
		if n := query[int](o, `select count(*) from pg_replication_slots where slot_type = 'logical'`); n != 0 {
			t.Errorf("%d logical slots on the primary", n)
		}
		for _, kill := range []bool{true, false} {
			r := there.start()
			r.awaitReady()
			published := query[int](o, `select count(*) from `+o.table)
			o.insertMany("order", published+1, 10, 3)
			r.awaitPublished(10)
			if s, _ := r.status(); s.Protection.Checkpoint != nil {
				t.Errorf("no checkpoint: %s", *s.Protection.Checkpoint)
			}
			there.must("status")
			if kill {
				r.kill()
			} else {
				r.stop()
			}
		}
		o.insertMany("order", 21, 10, 3)
		there.must("drain")
		o.noRepeats("order", 30)
		there.must("slot", "drop", "--reason", "the test is over")
	}
}

// TestDecodingStandbyIsPromoted: the standby that decodes becomes the primary, and the old
// primary a standby without the slot. The relay goes on where the slot is, also when it is
// started again, and status looks there, too.
func TestDecodingStandbyIsPromoted(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	primary := testkit.PrivatePostgres(t, pgserver.Options{Major: 17, FsyncOff: true})
	standby := standbyOf(t, primary, pgserver.StandbyOptions{})
	o := bareOutbox(t, primary.DSN("postgres"), testkit.Kafka(t).Addr())
	o.createTopic("order")
	o.viaHosts(primary.Addr(), standby.Addr()).withParam("target_session_attrs", "standby").must("init", "--create-table")
	must.OK(t, primary.Stop(t.Context(), pgserver.Fast))
	must.OK(t, standby.Promote(t.Context()))
	other := standbyOf(t, standby, pgserver.StandbyOptions{})
	there := o.at(standby).viaHosts(other.Addr(), standby.Addr()).withParam("target_session_attrs", "standby")
	for n := range 2 {
		r := there.start()
		there.insertMany("order", 10*n+1, 10, 3)
		r.awaitPublished(10)
		r.awaitReady()
		there.must("status")
		r.stop()
	}
	there.must("slot", "drop", "--reason", "to decode on the new standby")
	there.must("init")
	there.insertMany("order", 21, 10, 3)
	r := there.start()
	r.awaitPublished(10)
	r.awaitReady()
	r.stop()
	if !query[bool](o.at(other), `select exists (select from pg_replication_slots where slot_name = $1)`, o.slot) {
		t.Error("the new standby does not have the slot")
	}
	o.noRepeats("order", 30)
}

// TestI9AdvancedOnAStandby: after a kill the relay finds out whether the slot was advanced, also
// on a standby. What it writes for that, and for the cleanup, is written on the primary.
func TestI9AdvancedOnAStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, there, _, standby := onStandby(t, 17)
	there.must("init", "--create-table")
	r := there.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	its := o.at(standby)
	testkit.Await(t, "a slot that is further than the checkpoint", func() bool {
		o.exec(`select pg_logical_emit_message(true, 'noise', repeat('x', 1000))`)
		return query[bool](its, `select confirmed_flush_lsn > lsn from pg_replication_slots, walpost.checkpoint where slot_name = $1 and slot = $1`, o.slot)
	})
	r.kill()
	o.insertMany("order", 11, 5, 3)
	end := query[string](o, `select pg_current_wal_lsn()::text`)
	testkit.Await(t, "a slot that nobody uses, and its events", func() bool {
		return query[bool](its, `select not active and pg_last_wal_replay_lsn() >= $2::text::pg_lsn from pg_replication_slots where slot_name = $1`, o.slot, end)
	})
	its.exec(`select pg_replication_slot_advance($1, $2::text::pg_lsn)`, o.slot, end)
	r = there.start()
	o.insertMany("order", 16, 5, 3)
	there.wantGap(r, "slot_moved")
	there.recovers(r, 20)
	for _, command := range [][]string{
		{"verify"}, {"peek"}, {"kafka-only"}, {"quarantine", "list"}, {"replay", "--from", "1h", "--plan"}, {"cleanup", "--retention-published", "24h", "--plan"},
	} {
		if out, stderr, code := there.run(command...); code != 0 {
			t.Errorf("%s: exit %d\n%s%s", command, code, out, stderr)
		}
	}
	r.stop()
	r = there.start("--retention-published", "24h", "--retention-interval", "1s")
	o.createTopic("old")
	o.insertOld("old", 1, 5, 3)
	testkit.Await(t, "the deletion of published rows", func() bool {
		o.insertMany("order", 21, 1, 1)
		return query[int](o, `select count(*)::int from `+o.table+` where aggregate_type = 'old'`) == 0
	})
	r.stop()
}

// TestSnapshotOnAStandby: the rows that are there are read from the standby, and the slot is made there.
func TestSnapshotOnAStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, there, _, standby := onStandby(t, 17)
	there.must("init", "--create-table", "--snapshot", "initial")
	o.insertMany("order", 1, 10, 3)
	r := there.start("--snapshot", "initial")
	r.awaitStream()
	o.insertMany("order", 11, 10, 3)
	r.awaitPublished(20)
	r.stop()
	if !query[bool](o.at(standby), `select exists (select from pg_replication_slots where slot_name = $1)`, o.slot) {
		t.Error("the standby does not have the slot")
	}
	o.noRepeats("order", 20)
}

// TestStandbyIsCutOff: the standby that decodes gets nothing more from its primary, where
// events are committed. Nothing is green over that, and the hint mends it.
func TestStandbyIsCutOff(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, there, _, standby := onStandby(t, 17)
	there.must("init", "--create-table")
	r := there.start("--poll-interval", "1s")
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	r.awaitReady()
	its := o.at(standby)
	its.exec(`select pg_wal_replay_pause()`)
	o.insertMany("order", 11, 20, 3)
	r.await("a lag", func(s admin.Status) bool {
		return s.Slot.LagBytes != nil && *s.Slot.LagBytes > 1000 && s.LagSeconds != nil && *s.LagSeconds > 1
	})
	s := r.awaitReason("standby_behind")
	if !strings.Contains(value(s.Detail), standby.Addr()) || !strings.Contains(value(s.Hint), "pg_wal_replay_resume()") {
		t.Errorf("detail %q, hint %q", value(s.Detail), value(s.Hint))
	}
	if out, stderr, code := there.run("status", "--admin-listen", r.Admin()); code != 3 || !strings.Contains(out+stderr, "pg_wal_replay_resume()") || strings.Contains(out, "lag 0 B") {
		t.Errorf("status: exit %d\n%s%s", code, out, stderr)
	}
	its.exec(`select pg_wal_replay_resume()`)
	r.awaitPublished(30)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 30)
}

// TestSeveralStandbys: the standby with the slot is the one to read. While it is away the relay waits, and
// recover makes no other slot. When it is gone for good, recover makes the slot on another one.
func TestSeveralStandbys(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, there, primary, holder := onStandby(t, 17)
	there.must("init", "--create-table")
	other := standbyOf(t, primary, pgserver.StandbyOptions{})
	all := there.viaHosts(primary.Addr(), other.Addr(), holder.Addr())
	r := all.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	for n := range 2 { // while it runs, and when it starts
		if n > 0 {
			r.stop()
		}
		must.OK(t, holder.Stop(t.Context(), pgserver.Fast))
		if n > 0 {
			r = all.start()
		}
		o.insertMany("order", 11+10*n, 10, 3)
		s := r.await("word of the standby that is away", func(s admin.Status) bool { return strings.Contains(value(s.Detail), "may be on "+holder.Addr()) })
		if s.Ready || !strings.Contains(value(s.Hint), "start that server") {
			t.Errorf("ready %t, hint %q", s.Ready, value(s.Hint))
		}
		if _, stderr, code := all.run("recover"); code == 0 || !strings.Contains(stderr, "may be on "+holder.Addr()) {
			t.Errorf("recover: exit %d\n%s", code, stderr)
		}
		startAgain(t, holder)
		r.awaitPublished(uint64(20 - 10*n))
		r.awaitReady()
	}
	r.stop()

	must.OK(t, holder.Stop(t.Context(), pgserver.Fast))
	o.insertMany("order", 31, 10, 3)
	left := there.viaHosts(primary.Addr(), other.Addr())
	left.start().wantExit(4, "does not exist", "walpost recover")
	left.recoverAlone()
	r = left.start()
	r.awaitPublished(10)
	r.awaitReady()
	startAgain(t, holder)
	if _, stderr, code := all.runJSON("status"); code != 3 || !strings.Contains(stderr, holder.Addr()) || !strings.Contains(stderr, "pg_drop_replication_slot('"+o.slot+"')") {
		t.Errorf("status does not tell of the other slot: exit %d\n%s", code, stderr)
	}
	o.at(holder).exec(`select pg_drop_replication_slot($1)`, o.slot)
	if out := all.must("status"); strings.Contains(out, holder.Addr()) {
		t.Errorf("status tells of a slot that is gone:\n%s", out)
	}
	r.stop()
	o.noRepeats("order", 40)
}

// TestStandbyOfADeadPrimary: another standby is promoted, which lacks the end, so that the one that decodes
// cannot follow it. The relay says so, also while the new primary is not as far as the old one was. What was
// committed there is not taken for published, and comes when the standby is made anew.
func TestStandbyOfADeadPrimary(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, there, primary, standby := onStandby(t, 17)
	next := standbyOf(t, primary, pgserver.StandbyOptions{})
	there = there.viaHosts(primary.Addr(), standby.Addr(), next.Addr())
	there.must("init", "--create-table")
	r := there.start("--poll-interval", "1s")
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	must.OK(t, next.Detach(t.Context()))
	o.exec(`create table noise as select generate_series(1, 100000)`)
	end := query[string](o, `select pg_current_wal_lsn()::text`)
	its := o.at(standby)
	testkit.Await(t, "the end on the standby that decodes", func() bool {
		return query[bool](its, `select pg_last_wal_replay_lsn() >= $1::text::pg_lsn`, end)
	})
	must.OK(t, primary.Kill9(t.Context()))
	must.OK(t, next.Promote(t.Context()))
	o.at(next).insertMany("order", 11, 10, 3)
	if s := r.awaitReason("standby_behind"); !strings.Contains(value(s.Hint), "primary_conninfo") {
		t.Errorf("hint %q", value(s.Hint))
	}
	r.stop()
	r = there.start("--poll-interval", "1s")
	r.awaitReason("standby_behind")
	r.stop()
	must.OK(t, standby.Stop(t.Context(), pgserver.Fast))
	now := o.at(next)
	there = now.viaHosts(next.Addr(), standbyOf(t, next, pgserver.StandbyOptions{}).Addr()).withParam("target_session_attrs", "standby")
	there.recoverAlone()
	r = there.start()
	now.awaitClosed(counterReset)
	r.awaitReady()
	r.stop()
	if ids := now.missing("order"); len(ids) > 0 {
		t.Errorf("%d events are missing", len(ids))
	}
}

// TestDecodingStandbyMadeAnew: the primary dies, a standby is promoted that lacks the newest events, and the
// one that decodes is made anew from that. Nothing is missing then, also not the numbers that the new
// primary has skipped.
func TestDecodingStandbyMadeAnew(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, there, primary, _ := onStandby(t, 17)
	next := standbyOf(t, primary, pgserver.StandbyOptions{})
	there.must("init", "--create-table")
	r := there.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	end := query[string](o, `select pg_current_wal_lsn()::text`)
	its := o.at(next)
	testkit.Await(t, "the rows on the other standby", func() bool {
		return query[bool](its, `select pg_last_wal_replay_lsn() >= $1::text::pg_lsn`, end)
	})
	must.OK(t, next.Detach(t.Context()))
	o.insertMany("order", 101, 5, 3)
	r.awaitPublished(15)
	r.stop()
	must.OK(t, primary.Kill9(t.Context()))
	must.OK(t, next.Promote(t.Context()))
	now := o.at(next)
	now.insertMany("order", 11, 10, 3)
	anew := standbyOf(t, next, pgserver.StandbyOptions{})
	there = now.viaHosts(next.Addr(), anew.Addr()).withParam("target_session_attrs", "standby")
	there.start().wantExit(4, "does not exist", "walpost recover")
	there.recoverAlone()
	r = there.start()
	now.insertMany("order", 21, 10, 3)
	r.awaitPublished(20)
	now.awaitClosed(counterReset)
	r.awaitReady()
	there.wantKafkaOnly(r, 101, 102, 103, 104, 105)
	r.stop()
	if ids := now.missing("order"); len(ids) > 0 {
		t.Errorf("%d events are missing", len(ids))
	}
}

// TestSynchronizedStandbyAway: the documented set-up for failover slots keeps events back
// while the standby is away. The relay waits, says why, and goes on.
func TestSynchronizedStandbyAway(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	for _, major := range []int{17, 18} {
		o, primary := privateOutbox(t, pgserver.Options{Major: major})
		o.createTopic("order")
		standby := standbyOf(t, primary, pgserver.StandbyOptions{SyncSlots: true})
		r := o.start()
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		must.OK(t, standby.Stop(t.Context(), pgserver.Fast))
		o.insertMany("order", 11, 10, 3)
		s := r.awaitReason("standby_missing")
		if !strings.Contains(value(s.Hint), "synchronized_standby_slots") {
			t.Errorf("hint %q", value(s.Hint))
		}
		startAgain(t, standby)
		r.awaitPublished(20)
		if s, _ := r.status(); value(s.Reason) == "standby_missing" {
			t.Error("events flow, and the relay says that it waits")
		}
		r.awaitReady()
		r.stop()
		o.noRepeats("order", 20)
	}
}

// TestSynchronizedStandbyHangs: the standby stays connected, so the server gives no warning. The relay names it all the same.
func TestSynchronizedStandbyHangs(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{Major: 18, Settings: map[string]string{"wal_sender_timeout": "1h"}})
	standby := standbyOf(t, primary, pgserver.StandbyOptions{SyncSlots: true})
	r := o.publishTen("--poll-interval", "1s")
	goOn := freeze(t, query[int](o.at(standby), `select pid from pg_stat_wal_receiver`))
	o.insertMany("order", 11, 10, 3)
	if s := r.awaitReason("standby_missing"); !strings.Contains(value(s.Detail), "has not received WAL") {
		t.Errorf("detail %q", value(s.Detail))
	}
	goOn()
	r.awaitPublished(20)
	r.awaitReady()
	r.stop()
}

// TestWalsenderHangs: the server answers, and has the slot in use. No new connection helps, so the relay names the process.
func TestWalsenderHangs(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{FsyncOff: true})
	r := o.publishTen("--poll-interval", "1s")
	sender := query[int](o, `select active_pid from pg_replication_slots where slot_name = $1`, o.slot)
	goOn := freeze(t, sender)
	o.insertMany("order", 11, 10, 3)
	if s := r.awaitReason("postgres_silent"); !strings.Contains(value(s.Hint), fmt.Sprintf("pg_terminate_backend(%d)", sender)) {
		t.Errorf("hint %q", value(s.Hint))
	}
	o.exec(`select pg_terminate_backend($1)`, sender)
	goOn()
	r.awaitPublished(20)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 20)
}

// freeze stops one process of a private server, until goOn or the end of the test.
func freeze(t *testing.T, pid int) (goOn func()) {
	t.Helper()
	must.OK(t, syscall.Kill(pid, syscall.SIGSTOP))
	goOn = sync.OnceFunc(func() { _ = syscall.Kill(pid, syscall.SIGCONT) })
	t.Cleanup(goOn)
	return goOn
}

// TestFailoverSlot: with failover slots and a DSN of both servers, the relay goes on
// after the death of the primary, without an operator.
func TestFailoverSlot(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	for _, major := range []int{17, 18} {
		o, primary := privateOutbox(t, pgserver.Options{Major: major})
		o.createTopic("order")
		standby := standbyOf(t, primary, pgserver.StandbyOptions{SyncSlots: true, Synchronous: true})
		both := o.viaHosts(primary.Addr(), standby.Addr())
		r := both.start("--poll-interval", "1s")
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		awaitSynced(t, o, standby)
		if out, _, _ := both.run("status"); !strings.Contains(out, standby.Addr()) || !strings.Contains(out, "has the slot") {
			t.Errorf("status does not tell that a failover keeps the slot:\n%s", out)
		}
		bare := *both
		bare.slot = testkit.Unique("other") // one that no standby synchronizes
		o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, bare.slot)
		if out, _, _ := bare.run("status"); !strings.Contains(out, "would lose the slot") {
			t.Errorf("status does not tell that a failover loses the slot:\n%s", out)
		}
		o.exec(`select pg_drop_replication_slot($1)`, bare.slot)
		o.insertMany("order", 11, 10, 3)
		must.OK(t, primary.Kill9(t.Context()))
		must.OK(t, standby.Promote(t.Context()))
		now := o.at(standby)
		now.exec(`alter system set synchronized_standby_slots = ''`)
		now.exec(`select pg_reload_conf()`)
		now.insertMany("order", 21, 10, 3)
		r.awaitPublished(30)
		r.awaitReady()
		r.stop()
		o.noRepeats("order", 30)
	}
}

// TestFailoverWouldLoseTheSlot: that is a problem where failover slots are set up, and none where they are not.
func TestFailoverWouldLoseTheSlot(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{Major: 17})
	o.createTopic("order")
	standby := standbyOf(t, primary, pgserver.StandbyOptions{})
	both := o.viaHosts(primary.Addr(), standby.Addr())
	r := both.start("--poll-interval", "1s")
	r.awaitReady()
	const metric, words = "walpost_standby_slot_problems", "would lose the slot"
	if out := both.must("status"); !strings.Contains(out, words) {
		t.Errorf("status does not tell:\n%s", out)
	}
	testkit.Await(t, "the first look", func() bool {
		_, body := r.code("/metrics")
		return strings.Contains(body, "\n"+metric+"{")
	})
	if n := r.metric(metric); n != 0 {
		t.Errorf("%v problems, though nobody has set up failover slots", n)
	}
	there := o.at(standby)
	there.exec(`alter system set hot_standby_feedback = off`) // without it, the server copies nothing
	there.exec(`alter system set sync_replication_slots = on`)
	there.exec(`select pg_reload_conf()`)
	testkit.Await(t, "a problem", func() bool { return r.metric(metric) == 1 })
	if out, stderr, code := both.runJSON("status"); code != 3 || !strings.Contains(stderr, words) || !strings.Contains(stderr, "hot_standby_feedback = on") {
		t.Errorf("status: exit %d\n%s%s", code, out, stderr)
	}
	r.stop()
}

// TestAsynchronousFailover: the standby that is promoted lacks the end of the WAL. The
// relay goes on by itself, whether that held events or only other tables' rows, and names
// the events.
func TestAsynchronousFailover(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	for _, events := range []int{0, 5} {
		o, primary := privateOutbox(t, pgserver.Options{Major: 17})
		o.createTopic("order")
		standby := standbyOf(t, primary, pgserver.StandbyOptions{SyncSlots: true})
		r := o.viaHosts(primary.Addr(), standby.Addr()).start("--poll-interval", "1s")
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		awaitSynced(t, o, standby)
		must.OK(t, primary.Asynchronous())
		must.OK(t, standby.Detach(t.Context()))
		if events > 0 {
			o.insertMany("order", 101, events, 3)
		}
		o.exec(`create table noise as select generate_series(1, 100000)`)
		r.awaitPublished(uint64(10 + events))
		o.awaitConfirmed()
		must.OK(t, primary.Kill9(t.Context()))
		must.OK(t, standby.Promote(t.Context()))
		now := o.at(standby)
		now.insertMany("order", 11, 10, 3)
		r.awaitPublished(uint64(20 + events))
		r.awaitReady()
		if ids := now.missing("order"); len(ids) > 0 {
			t.Errorf("%d events are missing", len(ids))
		}
		if n := len(o.read("order")); n != 20+events {
			t.Errorf("%d records, want %d", n, 20+events)
		}
		if events > 0 {
			now.wantKafkaOnly(r, 101, 102, 103, 104, 105)
		} else {
			now.wantNothingKafkaOnly(r)
		}
		r.stop()
	}
}

// TestTakenForASynchronousStandby: with synchronous_standby_names = '*' every commit waits
// for the relay. Its own must not, and it says what is wrong.
func TestTakenForASynchronousStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o, _ := privateOutbox(t, pgserver.Options{Major: major})
		o.createTopic("first")
		o.createTopic("second")
		r := o.start("--poll-interval", "1s")
		o.insertMany("first", 1, 5, 1)
		r.awaitPublished(5)
		o.exec(`alter system set synchronous_standby_names = '*'`)
		o.exec(`select pg_reload_conf()`)
		s := r.awaitReason("synchronous_standby")
		if !strings.Contains(value(s.Hint), "synchronous_standby_names") {
			t.Errorf("hint %q", value(s.Hint))
		}
		o.insertMany("second", 1, 5, 1) // a topic that is new makes a checkpoint necessary
		r.awaitPublished(10)
		if _, stderr, code := o.run("status"); code != 3 || !strings.Contains(stderr, "synchronous standby") {
			t.Errorf("status: exit %d\n%s", code, stderr)
		}
		o.exec(`set synchronous_commit = local`)
		o.exec(`alter system reset synchronous_standby_names`)
		o.exec(`select pg_reload_conf()`)
		r.awaitReady()
		r.stop()
	})
}

// TestSetAsideByASynchronousStandby: the server takes the relay for one, and Kafka refuses an event. The relay does not
// wait for itself when it stores the event, also where its role may not see who the standbys are.
func TestSetAsideByASynchronousStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	for _, sees := range []bool{true, false} {
		t.Run(fmt.Sprintf("sees standbys: %v", sees), func(t *testing.T) {
			t.Parallel()
			o, _ := privateOutbox(t, pgserver.Options{})
			o.createTopic("order")
			as := o
			if !sees {
				o.exec(`create role plain login replication`)
				o.exec(`grant usage on schema walpost to plain`)
				o.exec(`grant select, insert, update, delete on all tables in schema walpost to plain`)
				o.exec(`grant usage, update on all sequences in schema walpost to plain`)
				as = o.asRole("plain")
			}
			r := as.start()
			o.insertMany("order", 1, 1, 1)
			r.awaitPublished(1)
			o.exec(`set synchronous_commit = local`)
			o.exec(`alter system set synchronous_standby_names = '*'`)
			o.exec(`select pg_reload_conf()`)
			testkit.Await(t, "the relay to count as a standby", func() bool {
				return query[int](o, `select count(*) from pg_stat_replication where sync_state = 'sync'`) == 1
			})
			o.insertLarge("order", "a", 2, 3_000_000)
			o.awaitQuarantined("refused", 1)
			o.awaitConfirmed()
			o.exec(`alter system reset synchronous_standby_names`)
			o.exec(`select pg_reload_conf()`)
			r.stop()
		})
	}
}
