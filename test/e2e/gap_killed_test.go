package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestKilledInARefill: the relay is killed when it has published half of a gap. The next one publishes the rest, and nothing twice. Together
// that is what the plan has said.
func TestKilledInARefill(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	const rows = 20_000
	o := newOutbox(t, kafkaMajor)
	o.publishTen().stop()
	o.dropSlot()
	o.insertMany("order", 11, rows, 97)
	o.must("init")
	plan := o.must("recover", "--plan")
	planned := regexp.MustCompile(`(\d+) rows? written since transaction \d+, from 20\S+ to 20\S+Z,`).FindStringSubmatch(plan)
	if planned == nil {
		t.Fatalf("plan:\n%s", plan)
	}
	r := o.startBinary(failpoints(t), []string{stallAt(rows / 2)})
	o.awaitUnderWay("order", rows/3)
	r.kill()
	if missing := len(o.missing("order")); missing == 0 {
		t.Fatal("the kill came too late")
	}
	r = o.start()
	r.awaitSaid(`"msg":"gap backfilled","rows":` + planned[1] + `,`)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 10+rows)
}

// TestGapWaitsForATransaction: a transaction that has nothing to do with the outbox is open when the relay starts. It does not cost the order.
func TestGapWaitsForATransaction(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.publishTen().stop()
	o.dropSlot()
	o.insertMany("order", 11, 10, 3)
	o.must("init")
	other := testkit.Connect(t, o.dsn)
	testkit.ExecOn(t, other, `begin; select pg_current_xact_id()`)
	o.insertMany("order", 21, 10, 3)
	r := o.start()
	r.awaitSaid("publishing waits for an open transaction to end")
	if s := r.awaitReason("open_transaction"); !strings.Contains(value(s.Hint), "pg_terminate_backend(") {
		t.Errorf("hint %q", value(s.Hint))
	}
	testkit.ExecOn(t, other, `commit`)
	r.awaitReady()
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("order", 30)
}

// TestPlanCountsARenamedTable: a plan of no rows would invite the operator to give the gap up.
func TestPlanCountsARenamedTable(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.publishTen().stop()
	o.insertMany("order", 11, 40, 3)
	o.exec(`alter table outbox_events rename to archive; create table outbox_events (like archive including all)`)
	o.dropSlot()
	if plan := o.must("recover", "--plan"); !regexp.MustCompile(`and 40 rows written since transaction .* in public.archive, which previously had that name`).MatchString(plan) {
		t.Errorf("plan:\n%s", plan)
	}
}

// TestRecoverWaitsForTheStream: the relay has filled the gap, and is slow to take the slot again. recover waits for that, so
// that the status after it does not say that no relay runs.
func TestRecoverWaitsForTheStream(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	program := failpoints(t) // building it can take minutes, after which status would call the events late
	o := afterTen(t, kafkaMajor)
	o.dropSlot()
	o.insertMany("order", 11, 10, 3)
	recovering := o.startArgs(nil, append([]string{"recover"}, o.flags()...)...)
	recovering.awaitSaid("waiting for a relay")
	stall := newFile(t)
	r := o.startBinary(program, []string{failpoint.Env + "=relay.before-open=stall:" + stall + "@2"}) // the first session finds the gap
	recovering.awaitSaid("waiting until the relay streams again")
	must.OK(t, os.Remove(stall))
	if code := recovering.wait(); code != 0 {
		t.Fatalf("recover: exit %d", code)
	}
	o.must("status")
	r.stop()
	o.noRepeats("order", 20)
}

// TestRecoverAsksBeforeTheSlot: a supervisor starts the relay as soon as there is a slot. The request has to be there
// by then, or the relay streams newer events before those of the gap.
func TestRecoverAsksBeforeTheSlot(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := afterTen(t, kafkaMajor)
	o.dropSlot()
	o.insertMany("order", 11, 10, 3)
	o.start().wait() // it notes the gap, and ends
	other := testkit.Connect(t, o.dsn)
	testkit.ExecOn(t, other, `begin; select pg_current_xact_id()`) // the new slot waits for it
	recovering := o.startArgs(nil, append([]string{"recover"}, o.flags()...)...)
	testkit.Await(t, "recover to make the slot", func() bool {
		return query[bool](o, `select exists (select from pg_replication_slots where slot_name = $1)`, o.slot)
	})
	if !query[bool](o, `select requested_at is not null from walpost.gap`) {
		t.Error("there is a slot, and no request")
	}
	testkit.ExecOn(t, other, `commit`)
	recovering.awaitSaid("waiting for a relay")
	r := o.start()
	if code := recovering.wait(); code != 0 {
		t.Fatalf("recover: exit %d", code)
	}
	r.stop()
	o.noRepeats("order", 20)
}
