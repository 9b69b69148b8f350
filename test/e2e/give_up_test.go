package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9GiveUpOneGap: several gaps are open, and an operator gives up one of them, as status says. The others stay.
func TestI9GiveUpOneGap(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := afterTen(t, 0)
	o.exec(`insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, tables) values
		($1, '0/10', '0/20', 'slot_moved', 'somebody advanced it', '{}'), ($1, '0/30', null, 'table_unknown', 'archive looks like an outbox', '{1 public.archive}')`, o.slot)
	gaps := o.openGaps()
	one := fmt.Sprintf("--gap %d", gaps[1])
	if _, stderr, _ := o.runJSON("status"); !strings.Contains(stderr, "recover --give-up REASON "+one) {
		t.Errorf("status does not say which gap it means:\n%s", stderr)
	}
	if _, stderr, code := o.run("recover", "--give-up", "no outbox"); code != 4 || !strings.Contains(stderr, "walpost recover --give-up 'no outbox' "+one) {
		t.Errorf("without a number: exit %d\n%s", code, stderr)
	}
	if _, stderr, code := o.run("recover", "--give-up", "no outbox", "--gap", "12345"); code != 2 || !strings.Contains(stderr, "no open gap 12345") {
		t.Errorf("with a number that does not exist: exit %d\n%s", code, stderr)
	}
	if now := o.openGaps(); len(now) != 2 {
		t.Fatalf("gaps %v are open, want %v", now, gaps)
	}
	o.must(append([]string{"recover", "--give-up", "no outbox"}, strings.Fields(one)...)...)
	if now := o.openGaps(); len(now) != 1 || now[0] != gaps[0] {
		t.Errorf("gaps %v are open, want %v", now, gaps[:1])
	}
}

// TestGiveUpWithoutASlot: the slot is gone, and an operator gives up what it had. That is not undone by making the
// slot again.
func TestGiveUpWithoutASlot(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for _, noted := range []bool{false, true} {
		t.Run(fmt.Sprintf("noted by the relay %v", noted), func(t *testing.T) {
			t.Parallel()
			o := afterTen(t, 0)
			o.exec(`select pg_drop_replication_slot($1)`, o.slot)
			o.insertMany("order", 11, 5, 3)
			if noted {
				o.start().wantExit(4, "does not exist", `"walpost recover --offline" recreates it`)
			}
			o.must("recover", "--give-up", "test data")
			o.must("init")
			if gaps := o.openGaps(); len(gaps) > 0 {
				t.Errorf("gaps %v are open", gaps)
			}
			o.insertMany("order", 16, 5, 3)
			r := o.start()
			r.awaitPublished(5)
			r.awaitReady()
			r.stop()
			if n := len(o.read("order")); n != 15 {
				t.Errorf("%d records, want all of 20 but the 5 that were given up", n)
			}
		})
	}
}

// TestCopyGivesNothingUpByMistake: an operator says "init --copy" of the database that has the events, and not of its
// copy.
func TestCopyGivesNothingUpByMistake(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := refusingLarge(t)
	r := o.start()
	o.insertLarge("doc", "a", 1, 2_000_000)
	o.awaitQuarantined("refused", 1)
	o.awaitConfirmed()
	if _, stderr, code := o.run("init", "--copy", "--reason", "staging"); code != 4 || !strings.Contains(stderr, "may be the original") {
		t.Errorf("under a relay: exit %d\n%s", code, stderr)
	}
	r.stop()
	if _, stderr, code := o.run("init", "--copy"); code != 4 || !strings.Contains(stderr, "1 event in quarantine") {
		t.Errorf("without a reason: exit %d\n%s", code, stderr)
	}
	if n := o.quarantined("refused"); n != 1 {
		t.Fatalf("%d events in quarantine, want 1", n)
	}
	o.must("init", "--copy", "--reason", "staging")
	if n := query[int](o, `select count(*)::int from walpost.operator_log where slot = $1 and reason = 'staging'`, o.slot); n != 2 {
		t.Errorf("%d entries in the operator log, want one before and one after", n)
	}
	o.takeLarge()
	o.must("quarantine", "retry", query[string](o, `select coalesce(number, id)::text from walpost.quarantine where slot = $1`, o.slot), "--offline")
	o.awaitCount("doc", 1)
}
