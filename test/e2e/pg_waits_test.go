package e2e

import (
	"io"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/sink"
)

// TestSynchronousStandbyMissing: every commit waits for a standby that is not there, as after the failover of a
// pair. The relay, status and a command that writes name it, and go on when the hint was followed.
func TestSynchronousStandbyMissing(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	const said = "commits wait for a synchronous standby"
	o, _ := privateOutbox(t, pgserver.Options{})
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 5, 1)
	r.awaitPublished(5)
	r.stop()
	o.exec(`alter publication ` + o.slot + ` set (publish = 'update')`)
	o.insertMany("order", 6, 5, 1)
	o.exec(`alter publication ` + o.slot + ` set (publish = 'insert')`)
	o.exec(`alter system set synchronous_standby_names = 'gone'`)
	o.exec(`select pg_reload_conf()`)

	r = o.start()
	if s := r.awaitReason("standby_missing"); !strings.Contains(value(s.Detail), said) || !strings.Contains(value(s.Hint), "start that standby") {
		t.Errorf("%q, hint %q", value(s.Detail), value(s.Hint))
	}
	if _, stderr, code := o.run("status"); code != 3 || !strings.Contains(stderr, "error: "+said) {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	command := o.startArgs(io.Discard, append([]string{"maintenance", "start", "--for", "1s", "--reason", "test"}, o.flags()...)...)
	command.awaitSaid(said)
	o.exec(`alter system reset synchronous_standby_names`)
	o.exec(`select pg_reload_conf()`)
	r.awaitPublished(5)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 10)
}

// TestPollingWithoutSynchronousStandby checks that a polling relay names the standby for which its cursor's commit waits.
func TestPollingWithoutSynchronousStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o := newPolledOutbox(t, testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true}).DSN("postgres"))
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 5, 1)
	r.awaitPublished(5)
	o.exec(`set synchronous_commit = local`)
	o.exec(`alter system set synchronous_standby_names = 'gone'`)
	o.exec(`select pg_reload_conf()`)
	o.insertMany("order", 6, 5, 1)
	r.awaitReason("standby_missing")
	o.exec(`alter system reset synchronous_standby_names`)
	o.exec(`select pg_reload_conf()`)
	o.awaitCount("order", 10)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 10)
}

// TestQuarantineWithoutSynchronousStandby checks that the standby stays the reason after a write to the quarantine has timed out.
func TestQuarantineWithoutSynchronousStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{})
	r := o.publishTen()
	o.exec(`set synchronous_commit = local`)
	o.exec(`alter system set synchronous_standby_names = 'gone'`)
	o.exec(`select pg_reload_conf()`)
	o.insertLarge("order", "a", 1, 2_000_000)
	r.awaitReason("standby_missing")
	r.await("a second failed write", func(s admin.Status) bool {
		if reason := value(s.Reason); reason != "standby_missing" {
			t.Fatalf("the reason has become %q", reason)
		}
		hold, _ := holdOf(s, "", sink.NotKept)
		return hold.Attempts > 1
	})
	o.exec(`alter system reset synchronous_standby_names`)
	o.exec(`select pg_reload_conf()`)
	r.awaitReady()
	o.awaitQuarantined("refused", 1)
	r.stop()
}

// TestStandbyAwayWithAGap: nothing flows, so the standby comes before the gap.
func TestStandbyAwayWithAGap(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	const said = "until every standby in synchronized_standby_slots has received them"
	o, _ := privateOutbox(t, pgserver.Options{Major: 18})
	o.createTopic("order")
	r := o.start("--poll-interval", "1s")
	o.insertMany("order", 1, 5, 1)
	r.awaitPublished(5)
	o.exec(`select pg_create_physical_replication_slot('gone', true)`)
	o.exec(`alter system set synchronized_standby_slots = 'gone'`)
	o.exec(`select pg_reload_conf()`)
	o.insertMany("order", 6, 5, 1)
	r.awaitReason("standby_missing")
	// The gap must begin behind these events: then the relay waits for the stream before it fills the gap.
	end := query[string](o, `select pg_current_wal_lsn()::text`)
	for range 2 {
		r.await("a look at the publication", func(s admin.Status) bool {
			return s.Slot.CurrentLSN != nil && query[bool](o, `select $1::text::pg_lsn >= $2::text::pg_lsn`, *s.Slot.CurrentLSN, end)
		})
		o.exec(`select pg_logical_emit_message(true, 'test', '')`)
		end = query[string](o, `select pg_current_wal_lsn()::text`)
	}
	o.exec(`alter publication ` + o.slot + ` set (publish = 'insert')`)
	o.insertMany("order", 11, 5, 1)
	r.await("the standby before the gap", func(s admin.Status) bool {
		return len(s.Gaps) > 0 && s.Gaps[0].ID > 0 && value(s.Reason) == "standby_missing"
	})
	_, stderr, _ := o.run("status", "--admin-listen", r.Admin())
	if first, _, _ := strings.Cut(stderr[max(strings.Index(stderr, "error: "), 0):], "\n"); !strings.Contains(first, said) {
		t.Errorf("status:\n%s", stderr)
	}
	command := o.startArgs(io.Discard, append([]string{"recover", "--admin-listen", r.Admin()}, o.flags()...)...)
	command.awaitSaid(said)
	o.exec(`alter system reset synchronized_standby_slots`)
	o.exec(`select pg_reload_conf()`)
	r.awaitPublished(15)
	command.wait()
	r.stop()
}

// TestGapWaitsForAStandby: rows from the table wait for a standby of synchronized_standby_slots, as those of the stream do.
func TestGapWaitsForAStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{Major: 18})
	standby := standbyOf(t, primary, pgserver.StandbyOptions{SyncSlots: true})
	o.publishTen().stop()
	must.OK(t, standby.Stop(t.Context(), pgserver.Fast))
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.insertMany("order", 11, 5, 3)
	o.must("init")
	r := o.start()
	r.awaitReason("standby_missing")
	if n := len(o.read("order")); n != 10 {
		t.Fatalf("Kafka has %d events, and the standby 10", n)
	}
	startAgain(t, standby)
	r.awaitPublished(5)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 15)
}

// TestSlotOnAPausedStandby: the command says why it waits, and goes on.
func TestSlotOnAPausedStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{Major: 18})
	standby := standbyOf(t, primary, pgserver.StandbyOptions{})
	its := testkit.Connect(t, o.viaHosts(standby.Addr()).dsn)
	_, err := its.Exec(t.Context(), `select pg_wal_replay_pause()`)
	must.OK(t, err)
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.insertMany("order", 1, 5, 1)
	there := o.viaHosts(primary.Addr(), standby.Addr()).withParam("target_session_attrs", "standby")
	command := o.startArgs(io.Discard, append([]string{"recover"}, there.flags()...)...)
	command.awaitSaid("pg_wal_replay_resume()")
	_, err = its.Exec(t.Context(), `select pg_wal_replay_resume()`)
	must.OK(t, err)
	command.awaitSaid("recreated slot")
}

// TestSlotOnAStandbyOfAQuietPrimary: the role may not make the primary log its running transactions. The command names the grant.
func TestSlotOnAStandbyOfAQuietPrimary(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{Major: 18})
	standby := standbyOf(t, primary, pgserver.StandbyOptions{})
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.exec(`create role plain login replication; grant select on ` + o.table + ` to plain; ` + strings.Join(checkpoint.Grants("plain"), "; "))
	o.exec(`alter system set bgwriter_delay = '10s'`) // else it logs them by itself
	o.exec(`select pg_reload_conf()`)
	there := o.asRole("plain").viaHosts(primary.Addr(), standby.Addr()).withParam("target_session_attrs", "standby")
	command := o.startArgs(io.Discard, append([]string{"recover"}, there.flags()...)...)
	const grant = `grant execute on function pg_log_standby_snapshot() to "plain"`
	command.awaitSaid(grant)
	o.exec(grant)
	command.awaitSaid("recreated slot")
}
