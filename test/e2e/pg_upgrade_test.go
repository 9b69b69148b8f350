package e2e

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestUpgradeFindsTheSlotRead: pg_upgrade refuses a slot after which a transaction of its
// database was committed. The last checkpoint of a relay that stops must not be one.
func TestUpgradeFindsTheSlotRead(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	for _, major := range []int{17, 18} {
		for _, serverFirst := range []bool{true, false} {
			// An ANALYZE of autovacuum is a transaction, too, and is not the relay's.
			o, server := privateOutbox(t, pgserver.Options{Major: major, Settings: map[string]string{"autovacuum": "off"}})
			o.createTopic("order")
			r := o.start()
			o.insertMany("order", 1, 10, 3)
			r.awaitPublished(10)
			o.awaitConfirmed()
			if !serverFirst {
				r.stop()
			}
			must.OK(t, server.Stop(t.Context(), pgserver.Fast))
			if serverFirst {
				r.signal(syscall.SIGTERM)
				r.wait()
			}
			startAgain(t, server)
			o.reconnect()
			if n := o.committedBehindSlot(); n > 0 {
				t.Errorf("server first %t: %d transactions behind the slot", serverFirst, n)
			}
			// The slot is beyond the checkpoint, and that is no gap.
			r = o.start()
			r.awaitReady()
			o.must("status")
			r.stop()
		}
	}
}

// upgradeTo runs pg_upgrade on the stopped server of an outbox.
func upgradeTo(t *testing.T, server *pgserver.Server, major int) error {
	t.Helper()
	from, err := pgserver.UpgradeBinaries(t.Context(), server.Major(), t.Logf)
	if err != nil {
		testkit.Missing(t, "pg_upgrade", err)
	}
	to, err := pgserver.UpgradeBinaries(t.Context(), major, t.Logf)
	if err != nil {
		testkit.Missing(t, "pg_upgrade", err)
	}
	return server.Upgrade(t.Context(), from, to)
}

// TestUpgradeTakesTheSlot: from 17 on pg_upgrade takes the slot along, whether the relay or the
// server is stopped first. With retention.only_walpost_deletes the relay goes on by itself, also where it
// still has the option for a snapshot that it took long ago.
func TestUpgradeTakesTheSlot(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	for _, serverFirst := range []bool{true, false} {
		o, server := privateOutbox(t, pgserver.Options{Major: 17})
		var options []string
		if !serverFirst {
			options = []string{"--snapshot", "initial"}
		}
		r := o.publishHundred(options...)
		if serverFirst {
			o.awaitNewest() // without a clean stop, only that row shows that the table was not truncated
			must.OK(t, server.Stop(t.Context(), pgserver.Fast))
			r.signal(syscall.SIGTERM)
			r.wait()
		} else {
			r.stop()
			must.OK(t, server.Stop(t.Context(), pgserver.Fast))
		}
		must.OK(t, upgradeTo(t, server, 18))
		o.reconnect()
		o.goesOn(options...)
	}
}

// TestUpgradeLosesTheSlot: before 17 it stays behind. One command makes it again.
func TestUpgradeLosesTheSlot(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{Major: 15})
	o.publishHundred().stop()
	must.OK(t, server.Stop(t.Context(), pgserver.Fast))
	must.OK(t, upgradeTo(t, server, 17))
	o.reconnect()
	o.start().wantExit(4, "does not exist", "walpost recover")
	o.must("init")
	o.goesOn()
}

// publishHundred gives the relay that has published a hundred events.
func (o *outbox) publishHundred(options ...string) *relay {
	o.t.Helper()
	o.createTopic("order")
	r := o.start(options...)
	for n := range 10 {
		o.insertMany("order", 1+10*n, 10, 3)
	}
	r.awaitPublished(100)
	o.awaitConfirmed()
	return r
}

// goesOn demands that a relay after the upgrade says that all is well, and that nothing is
// missing or comes twice.
func (o *outbox) goesOn(options ...string) {
	o.t.Helper()
	r := o.start(append(options, "--retention-only-walpost-deletes")...)
	o.insertMany("order", 101, 10, 3)
	r.awaitReady()
	r.awaitPublished(10)
	o.noRepeats("order", 110)
	o.must("status")
	if n := query[int](o, `select count(*) from walpost.gap where slot = $1 and reason = 'upgraded' and closed_as in ('proven', 'declared', 'confirmed')`, o.slot); n != 1 {
		o.t.Errorf("%d comparisons after the upgrade", n)
	}
	r.stop()
}

// TestUpgradeByLogicalReplication: the tables are copied to a new server by a subscription, the
// checkpoint among them. The slot is made there when the application has stopped and the
// subscription is gone.
func TestUpgradeByLogicalReplication(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	old, from := privateOutbox(t, pgserver.Options{Major: 15})
	r := old.publishHundred()
	to := testkit.PrivatePostgres(t, pgserver.Options{Major: 17, FsyncOff: true})
	there := *old
	o := &there
	o.dsn = to.DSN("postgres")
	o.reconnect()
	o.exec(`create table before (id int)`) // the tables have other OIDs than on the old server
	dump, err := to.Tool(t.Context(), "pg_dump")
	must.OK(t, err)
	restore, err := to.Tool(t.Context(), "pg_restore")
	must.OK(t, err)
	file := filepath.Join(t.TempDir(), "schema")
	for _, command := range [][]string{
		{dump, "--schema-only", "--format=custom", "--file=" + file, "--dbname=" + from.DSN("postgres")},
		{restore, "--dbname=" + o.dsn, file},
	} {
		if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", command, err, out)
		}
	}
	old.exec(`create publication upgrade for all tables`)
	o.exec(`create subscription upgrade connection '` + from.DSN("postgres") + `' publication upgrade`)
	testkit.Await(t, "the copy of all tables", func() bool {
		return query[bool](o, `select bool_and(srsubstate = 'r') from pg_subscription_rel`)
	})
	old.insertMany("order", 101, 5, 3)

	old.must("drain")
	r.stop()
	end := query[string](old, `select pg_current_wal_lsn()::text`)
	testkit.Await(t, "the end of the old server's WAL", func() bool {
		return query[bool](old, `select coalesce(bool_and(confirmed_flush_lsn >= $1::pg_lsn), false) from pg_replication_slots where slot_name = 'upgrade'`, end)
	})
	o.exec(`drop subscription upgrade`)
	o.exec(`select setval(pg_get_serial_sequence('` + o.table + `', 'seq'), max(seq)) from ` + o.table)
	o.recoverAlone()
	r = o.start()
	o.insertMany("order", 106, 5, 3)
	o.awaitClosed(counterReset)
	r.awaitReady()
	o.must("status")
	r.stop()
	checkNumbers(t, o.read("order"), 110)
}
