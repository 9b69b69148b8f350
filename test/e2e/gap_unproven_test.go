package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9UnprovenAfterACrash loses the slot in one crash after another: without the declaration, with it, after a
// deletion that voids it, and after the operator has answered for that deletion.
func TestI9UnprovenAfterACrash(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	const declared = "--retention-only-walpost-deletes"
	onMajors(t, func(t *testing.T, major int) {
		o, server := privateOutbox(t, pgserver.Options{Major: major, FsyncOff: true})
		o.publishTen().stop()
		events := 10
		write := func() {
			o.insertMany("order", events+1, 5, 3)
			events += 5
		}
		crash := func() {
			write()
			must.OK(t, server.Kill9(t.Context()))
			startAgain(t, server)
			o.reconnect()
			o.dropSlot()
		}

		crash()
		o.says(4, "walpost recover", "recover", "--confirm", "no slot yet")
		o.recoverAlone()
		o.says(4, "walpost recover", "recover", "--confirm", "not backfilled yet")
		r := o.start()
		r.awaitReason("gap_unproven")
		write()
		o.awaitCount("order", events)
		testkit.Await(t, "the gap in the metrics", func() bool {
			_, metrics, err := r.get("/metrics")
			return err == nil && strings.Contains(string(metrics), `walpost_gaps_unproven{slot="`+o.slot+`"} 1`)
		})
		o.says(3, "(5 events published)", "status")
		o.says(3, "--confirm REASON --gap 1", "verify", "--settle", "0s")
		o.must("recover", "--confirm", "nobody deletes")
		r.awaitReady()
		r.stop()

		crash()
		o.must("recover", "--offline", declared)
		if n := query[int](o, `select count(*) from walpost.operator_log where reason like '%only_walpost_deletes%'`); n != 2 {
			t.Errorf("%d rows of the operator log name the declaration, want 2", n)
		}

		deleter := testkit.Connect(t, o.dsn)
		testkit.ExecOn(t, deleter, `delete from outbox_events where seq = 1`)
		must.OK(t, deleter.Close(t.Context()))
		r = o.start(declared)
		testkit.Await(t, "the relay to count the deletion", func() bool {
			return query[bool](o, `select deletion_counted and coalesce(deleted, 0) = 1 from walpost.checkpoint`)
		})
		r.stop()
		crash()
		o.says(3, "--give-up", "recover", "--offline", declared)
		o.says(4, "--give-up", "recover", "--confirm", "in vain")
		o.must("recover", "--give-up", "one published row was erased")
		r = o.start(declared)
		testkit.Await(t, "the relay to replace the count from before the crash", func() bool {
			return query[bool](o, `select deleted = 0 from walpost.checkpoint`)
		})
		r.stop()

		crash()
		o.must("recover", "--offline", declared)
		o.noRepeats("order", events)
	})
}

// TestI9SignUpBesideAReport: neither another tenant's deletions nor a read-only transaction need an operator.
func TestI9SignUpBesideAReport(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newTenants(t, 0)
	flags := o.own()
	o.command(0, flags, "init")
	r := o.relay(flags)
	o.write("tenant_a")
	o.arrived(r)
	report := testkit.Connect(t, o.dsn)
	testkit.ExecOn(t, report, "begin read only")
	o.exec("begin")
	o.create("tenant_b")
	o.write("tenant_b")
	o.exec("delete from tenant_a.outbox")
	o.exec("commit")
	o.awaitCount("order", o.events)
	o.write("tenant_b")
	r.awaitReason("gap_unproven")
	r.stop()

	r = o.relay(flags)
	o.write("tenant_b")
	testkit.ExecOn(t, report, "commit")
	o.arrived(r)
	r.stop()
}

func TestPrintedSQLWithoutItsSlot(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for _, onlyTheSlot := range []bool{false, true} {
		t.Run(fmt.Sprint(onlyTheSlot), func(t *testing.T) {
			o := bareOutbox(t, testkit.Postgres(t, 0).NewDB(t), testkit.Kafka(t).Addr())
			sql, rest, _ := strings.Cut(o.must("init", "--create-table", "--print"), "\nselect case when exists")
			if _, after, _ := strings.Cut(rest, "slot_begins_at;"); onlyTheSlot {
				sql += after
			}
			_, err := o.db.PgConn().Exec(t.Context(), sql).ReadAll()
			must.OK(t, err)
			if query[bool](o, `select exists (select from pg_replication_slots where slot_name = $1)`, o.slot) {
				t.Fatal("the script has created the slot")
			}
			o.must("init")
			o.publishTen().stop()
			if n := query[int](o, `select count(*) from walpost.gap`); n > 0 {
				t.Errorf("%d gaps", n)
			}
		})
	}
}
