package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestNewestPrimary: an old primary that comes back among the hosts of the DSN is
// never streamed from while the newest one has rows, whether it is there at the
// start, takes the place of the newest one, or was the only one for a while.
func TestNewestPrimary(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o, old := privateOutbox(t, pgserver.Options{Major: major})
		o.createTopic("order")
		r := o.start()
		o.insertMany("order", 1, 10, 1)
		r.awaitPublished(10)
		r.stop()

		newer := failOver(t, old)
		startAgain(t, old)
		now := o.at(newer)
		now.insertMany("order", 11, 10, 1)
		line := newProxy(t, newer.Addr())
		hosts := o.viaHosts(old.Addr(), line.Addr())
		r = hosts.start("--poll-interval", "1s")
		r.awaitPublished(10)
		hosts.must("status") // status looks at the same server

		// The newest one is away, and the old one answers.
		line.Refuse()
		line.Cut()
		status := r.awaitReason("stale_primary")
		if status.Hint == nil || !strings.Contains(*status.Hint, "restart walpost") {
			t.Errorf("hint %v", status.Hint)
		}
		now.insertMany("order", 21, 10, 1)
		must.OK(t, line.Accept())
		r.awaitPublished(20)
		r.stop()

		// At this start it is away.
		line.Refuse()
		r = hosts.start("--poll-interval", "1s")
		r.awaitReady()
		now.insertMany("order", 31, 10, 1)
		must.OK(t, line.Accept())
		// The WAL of the old one went on by itself: the positions that were reached there
		// mean nothing on the newest one.
		r.awaitPublished(10)
		must.OK(t, old.Stop(t.Context(), pgserver.Fast)) // else two primaries have transactions, after a while
		r.awaitReady()
		if !strings.Contains(r.logText(), "is a newer primary (timeline 2)") {
			t.Error("the log does not say why the stream moved")
		}
		o.noRepeats("order", 40)
	})
}

// TestProxyLeadsToNewPrimary: after a failover a proxy leads new connections to the new
// primary, and the relay's own stay open to the old one, which runs on.
func TestProxyLeadsToNewPrimary(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o, old := privateOutbox(t, pgserver.Options{Major: major})
		o.createTopic("order")
		r := o.start()
		o.insertMany("order", 1, 10, 1)
		r.awaitPublished(10)
		r.stop()
		newer := failOver(t, old)
		startAgain(t, old)

		o.reconnect()
		via, line := o.viaProxy()
		r = via.start("--poll-interval", "1s")
		o.insertMany("order", 11, 10, 1)
		r.awaitPublished(10)
		line.Route(func(int) string { return newer.Addr() })
		o.at(newer).insertMany("order", 21, 10, 1)
		r.awaitPublished(20)
		r.awaitReady()
		if !strings.Contains(r.logText(), "is a newer primary (timeline 2)") {
			t.Error("the log does not say why the stream moved")
		}
		o.noRepeats("order", 30)
	})
}

// TestTwoPrimaries: with a clone among the hosts nothing tells where the rows are.
func TestTwoPrimaries(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	o.createTopic("order")
	must.OK(t, server.Stop(t.Context(), pgserver.Fast))
	clone := testkit.PrivatePostgres(t, pgserver.Options{Major: server.Major(), FsyncOff: true, Data: server.Dir()})
	startAgain(t, server)
	o.reconnect()
	r := o.viaHosts(server.Addr(), clone.Addr()).start()
	status := r.awaitReason("two_primaries")
	if status.Detail == nil || !strings.Contains(*status.Detail, server.Addr()) || !strings.Contains(*status.Detail, clone.Addr()) {
		t.Errorf("detail %v", status.Detail)
	}
	o.insertMany("order", 1, 5, 1)
	must.OK(t, clone.Stop(t.Context(), pgserver.Fast))
	r.awaitPublished(5)
}

// TestTwoServersBehindOneName: a position that was read on one server is never
// used on another. Whichever connection goes astray, the relay tries again.
func TestTwoServersBehindOneName(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o, server := privateOutbox(t, pgserver.Options{Major: major})
		o.createTopic("order")
		must.OK(t, server.Stop(t.Context(), pgserver.Fast))
		clone := testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true, Data: server.Dir()})
		startAgain(t, server)
		o.reconnect()
		// The clone's slot and checkpoint are beyond rows that only the other has.
		ahead := o.at(clone)
		ahead.createTopic("ahead")
		ahead.insertMany("ahead", 1, 1000, 1)
		r := ahead.start()
		r.awaitPublished(1000)
		r.stop()
		via, line := o.viaProxy()
		for astray := range 5 {
			o.insertMany("order", astray*10+1, 10, 1)
			line.Route(func(n int) string {
				if n == astray {
					return clone.Addr()
				}
				return server.Addr()
			})
			r := via.start()
			r.awaitPublished(10)
			r.stop()
		}
		o.noRepeats("order", 50)
	})
}

// TestOldPrimaryInUse: a standby is promoted for a test, while the application goes on with
// the old primary. walpost follows the newer one, and is not green over what it does not see.
// What the hint says restores service.
func TestOldPrimaryInUse(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, old := privateOutbox(t, pgserver.Options{})
	o.createTopic("order")
	newer := failOver(t, old)
	startAgain(t, old)
	o.reconnect()
	hosts := o.viaHosts(old.Addr(), newer.Addr())
	r := hosts.start("--poll-interval", "200ms")
	r.awaitReady() // the application does not write to the old one
	o.insertMany("order", 1, 10, 1)
	status := r.awaitReason("two_primaries")
	if status.Hint == nil || !strings.Contains(*status.Hint, "stop "+newer.Addr()+" and restart walpost") {
		t.Errorf("hint %v", status.Hint)
	}
	r.awaitSaid("events of another primary are not published")
	must.OK(t, newer.Stop(t.Context(), pgserver.Fast))
	r.kill()
	r = hosts.start()
	r.awaitPublished(10)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 10)
}

// TestPromotedForATestWithoutTheSlot: the relay ends, and no hint leads it away from the primary that the application uses.
func TestPromotedForATestWithoutTheSlot(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, old := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	test := standbyOf(t, old, pgserver.StandbyOptions{})
	must.OK(t, test.Promote(t.Context()))
	o.insertMany("order", 11, 10, 3)
	hosts := o.viaHosts(old.Addr(), test.Addr())
	hosts.start().wantExit(4, "does not exist", "walpost recover")
	hosts.says(3, "if applications use "+old.Addr(), "status")
	hosts.says(4, "if applications use "+old.Addr(), "recover", "--offline")
	must.OK(t, test.Stop(t.Context(), pgserver.Fast))
	r := hosts.start()
	r.awaitPublished(10)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 20)
}

// TestStandbyRefusesTheLogin: after a failover to it the relay would stay with the old primary, and see no event.
func TestStandbyRefusesTheLogin(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{})
	standby := standbyOf(t, primary, pgserver.StandbyOptions{})
	both, there := o.viaHosts(primary.Addr(), standby.Addr()), o.at(standby)
	r := both.start("--poll-interval", "1s")
	r.awaitReady()
	must.OK(t, os.WriteFile(query[string](there, `show hba_file`), []byte("local all all trust\nhost all all all reject\n"), 0o600))
	there.exec(`select pg_reload_conf()`)
	r.awaitSaid("it refuses the login")
	both.says(3, "pg_hba.conf", "status")
	r.stop()
}

// TestI9SlotLeftOver: a switchover to a standby with wal_level = replica, and back. The first server still has its slot, and PostgreSQL 15
// sends nothing of the time in between. The events come from the table, before newer ones.
func TestI9SlotLeftOver(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	for _, running := range []bool{false, true} {
		t.Run(fmt.Sprintf("relay runs: %v", running), func(t *testing.T) {
			t.Parallel()
			o, first := privateOutbox(t, pgserver.Options{Major: 15})
			second := standbyOf(t, first, pgserver.StandbyOptions{Settings: map[string]string{"wal_level": "replica"}})
			r := o.publishTen()
			if !running {
				r.stop()
			}
			must.OK(t, first.Stop(t.Context(), pgserver.Fast))
			must.OK(t, second.Promote(t.Context()))
			o.at(second).insertMany("order", 11, 10, 3)
			must.OK(t, first.Follow(t.Context(), second))
			must.OK(t, second.Stop(t.Context(), pgserver.Fast))
			must.OK(t, first.Promote(t.Context()))
			o.reconnect()
			o.insertMany("order", 21, 10, 3)
			if !running {
				r = o.start()
			}
			o.awaitCount("order", 30)
			o.awaitClosed(counterReset)
			r.awaitReady()
			o.awaitConfirmed()
			r.stop()
			o.start().awaitReady()
			o.inOrder("order", 30)
			if n := query[int](o, `select count(*) from walpost.gap`); n != 1 {
				t.Errorf("%d gaps were noted", n)
			}
		})
	}
}

// TestI2SecondRestoreSoon: the relay has filled a gap a moment ago, and the database is restored with another one. That one
// is filled before the stream, too.
func TestI2SecondRestoreSoon(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.insertMany("order", 11, 5, 3)
	backup, err := primary.Snapshot(t.Context())
	must.OK(t, err)
	o.must("init")
	via, line := o.viaProxy()
	r := via.start()
	r.awaitPublished(5)
	r.awaitReady()
	line.Refuse()
	must.OK(t, primary.Restore(t.Context(), backup, pgserver.Restoration{}))
	o.reconnect()
	o.insertMany("order", 16, 5, 3)
	o.must("init")
	o.insertMany("order", 21, 5, 3)
	must.OK(t, line.Accept())
	o.awaitCount("order", 25)
	o.awaitClosed(counterReset)
	r.awaitReady()
	r.stop()
	o.inOrder("order", 25)
}
