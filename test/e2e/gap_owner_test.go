package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9SlotOfAnotherOutbox: a second service has an outbox and a publication of its own, and leaves
// the slot's name as it is. Nothing that it runs takes events from the first one.
func TestI9SlotOfAnotherOutbox(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.exec(`create table billing (like ` + o.table + ` including all)`)
	other := []string{
		"--dsn", o.dsn, "--slot", o.slot, "--brokers", strings.Join(o.brokers, ","), "--topic", o.prefix + ".<aggregate_type>",
		"--table", "public.billing", "--publication", testkit.Unique("billing"),
	}
	refused := func(when string) {
		t.Helper()
		o.insertMany("order", len(o.committed())+1, 5, 2)
		for _, command := range []string{
			"init", "run", "drain", "status", "recover", "slot drop --reason old", "slot advance", "cleanup --retention-published 1h --yes",
		} {
			stdout, stderr, code := o.runPlain(append(strings.Fields(command), other...)...)
			if when == "beside the relay" && strings.Contains(stderr, "in use") {
				continue
			}
			if code == 0 || !strings.Contains(stderr, "is for public.outbox_events") || !strings.Contains(stdout+stderr, "--publication "+o.slot+" --table public.outbox_events") {
				t.Errorf("%s %s: exit %d\n%s%s", command, when, code, stdout, stderr)
			}
		}
	}
	refused("before the first relay")
	r := o.start()
	o.awaitCount("order", 5)
	refused("beside the relay")
	o.awaitCount("order", 10)
	r.stop()
	refused("without a relay")
	r = o.start()
	testkit.Await(t, "all events", func() bool { return len(o.missing("order")) == 0 })
	o.awaitConfirmed()
	r.stop()
	checkNumbers(t, o.read("order"), 15)

	// The name is free when the first one says so, and a publication may have another name.
	renamed := testkit.Unique("renamed")
	o.exec(`alter publication ` + o.slot + ` rename to ` + renamed)
	if _, stderr, code := o.runPlain(append([]string{"init"}, "--dsn", o.dsn, "--slot", o.slot, "--table", o.table, "--publication", renamed)...); code != 0 {
		t.Errorf("init with a renamed publication: exit %d\n%s", code, stderr)
	}
	o.exec(`alter publication ` + renamed + ` rename to ` + o.slot)
	o.must("slot", "drop", "--skip-undelivered", "--reason", "retired") // what an altered publication left out cannot be counted
	if _, stderr, code := o.runPlain(append([]string{"init"}, other...)...); code != 0 {
		t.Errorf("init behind a drop: exit %d\n%s", code, stderr)
	}
}
