package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9SlotOfInit: init notes what a new slot does not bring, and the relay fills it
// before it streams. Without the right to read the table it stays, and is shown.
func TestI9SlotOfInit(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for _, reads := range []bool{true, false} {
			o := afterTen(t, major)
			o.dropSlot()
			o.insertMany("order", 11, 5, 3)
			if r := o.start(); r.wait() != 4 { // the slot is missing
				t.Errorf("exit code %d without a slot", r.State().ExitCode())
			}
			if out, stderr, code := o.run("init"); code != 0 || !strings.Contains(stderr, "may be missing in Kafka") {
				t.Errorf("init: exit %d\n%s%s", code, out, stderr)
			}
			o.insertMany("order", 16, 5, 3)
			if reads {
				r := o.start()
				o.heals(r, "slot_missing")
				if repeats := checkNumbers(t, o.read("order"), 20); repeats != 0 {
					t.Logf("%d repeats", repeats)
				}
				r.stop()
				continue
			}
			role := testkit.Unique("blind")
			o.exec(`create role ` + role + ` login replication`)
			t.Cleanup(func() { execAfter(t, o.dsn, `drop owned by `+role+`; drop role `+role) })
			o.exec(`grant usage on schema walpost to ` + role)
			o.exec(`grant select, insert, update, delete on walpost.checkpoint, walpost.checkpoint_offset, walpost.gap to ` + role)
			r := o.asRole(role).start()
			o.wantGap(r, "slot_missing")
			if _, stderr, code := o.run("recover", "--wait", "1m"); code != 2 || !strings.Contains(stderr, "grant select on sequence") {
				t.Errorf("recover: exit %d\n%s", code, stderr)
			}
			r.stop()
		}
	})
}

// TestI9SlotGoneIsAGap: a slot that was created again by hand does not hide that events were
// published from the old one.
func TestI9SlotGoneIsAGap(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for _, by := range []string{"hand", "hand under a running relay"} {
			t.Run(by, func(t *testing.T) {
				t.Parallel()
				o := newOutbox(t, major)
				o.createTopic("order")
				r := o.start()
				o.insertMany("order", 1, 10, 3)
				r.awaitPublished(10)
				o.awaitConfirmed()
				running := by == "hand under a running relay"
				if running {
					r.signal(syscall.SIGSTOP)
					o.exec(`select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1`, o.slot)
				} else {
					r.stop()
				}
				testkit.Await(t, "the slot to be free", func() bool {
					return query[bool](o, `select not active from pg_replication_slots where slot_name = $1`, o.slot)
				})
				o.dropSlot()
				o.insertMany("order", 11, 5, 3)
				o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
				if running {
					r.signal(syscall.SIGCONT)
				} else {
					r = o.start()
				}
				const reason = "slot_moved"
				o.wantGap(r, reason)
				o.insertMany("order", 16, 5, 3)
				o.awaitCount("order", 15) // events flow meanwhile
				// It outlives the process.
				r.kill()
				r = o.start()
				r.awaitReason("gap") // there may be two gaps: a slot that was hardly read looks as if created again
				o.recovers(r, 20)
			})
		}
	})
}

// TestI9SlotMadeAfterPromotion: a standby that lacked some WAL is promoted, the application
// writes, and then an operator makes the slot. The relay keeps running all the time.
func TestI9SlotMadeAfterPromotion(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o, old := privateOutbox(t, pgserver.Options{Major: major})
		o.createTopic("order")
		o.exec(`create table other (t text)`)
		line := newProxy(t, old.Addr())
		r := o.viaHosts(line.Addr()).start("--poll-interval", "1s")
		o.insertMany("order", 1, 10, 1)
		r.awaitPublished(10)
		o.awaitConfirmed()
		must.OK(t, old.Stop(t.Context(), pgserver.Fast))
		standby := testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true, Data: old.Dir(), Standby: true})
		startAgain(t, old)
		o.reconnect()
		o.exec(`insert into other select repeat('x', 100) from generate_series(1, 8000)`)
		o.awaitConfirmed() // the relay is further than the standby
		must.OK(t, old.Stop(t.Context(), pgserver.Immediate))
		must.OK(t, standby.Promote(t.Context()))
		now := o.at(standby)
		now.exec(`select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1`, o.slot)
		now.insertMany("order", 11, 5, 1)
		now.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
		line.Route(func(int) string { return standby.Addr() })
		now.insertMany("order", 16, 5, 1)
		now.healsWith(counterReset, r, "slot_missing")
		r.stop()
		if ids := now.missing("order"); len(ids) > 0 {
			t.Errorf("%d events are missing", len(ids))
		}
	})
}

// TestI9SlotNeverRead: the slot is gone before the first relay has started, as when a
// server fails over between the deployment of the application and that of walpost. The
// order of the next commands does not matter.
func TestI9SlotNeverRead(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for by, remake := range map[string]func(*outbox){
			"recover": (*outbox).recoverAlone,
			"init":    func(o *outbox) { o.must("init") },
			"run, then init": func(o *outbox) {
				if r := o.start(); r.wait() != 4 {
					t.Errorf("exit code %d without a slot", r.State().ExitCode())
				}
				o.must("init")
			},
			"hand": func(o *outbox) {
				o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
				r := o.start()
				r.awaitReason("gap")
				r.stop()
				o.recoverAlone()
			},
		} {
			t.Run(by, func(t *testing.T) {
				o := newOutbox(t, major)
				o.createTopic("order")
				o.insertMany("order", 1, 10, 3)
				o.dropSlot()
				remake(o)
				r := o.start()
				o.insertMany("order", 11, 10, 3)
				o.awaitCount("order", 20)
				o.awaitClosed(o.usualDoubt())
				r.awaitReady()
				o.must("status")
				r.stop()
				if seen := o.missing("order"); len(seen) > 0 {
					t.Errorf("%d events are missing", len(seen))
				}
			})
		}
	})
}

// TestI9SlotOfPrintedSQL: an operator runs what init --print shows, and runs it again when the slot is gone. No relay
// has run before.
func TestI9SlotOfPrintedSQL(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
		o.createTopic("order")
		sql := o.must("init", "--create-table", "--print", fmt.Sprintf("--failover=%t", major >= 17))
		for n := range 2 {
			if _, err := o.db.PgConn().Exec(t.Context(), sql).ReadAll(); err != nil {
				t.Fatal(err)
			}
			o.insertMany("order", 10*n+1, 10, 3)
			if n == 0 {
				o.dropSlot()
			}
		}
		r := o.start()
		r.awaitReason("gap")
		o.recovers(r, 20)
		r.stop()
	})
}

// dropRenamed drops a slot whose place another one has taken. What that one has published is not
// given up, and not published again. What it has not published yet is.
func (o *outbox) dropRenamed(by *outbox, r *relay) *relay {
	o.t.Helper()
	r.stop()
	o.insertMany("order", 31, 1, 1)
	if _, stderr, code := o.run("slot", "drop", "--reason", "renamed"); code != 4 || !strings.Contains(stderr, "give up 1 event ") || strings.Contains(stderr, "walpost drain") {
		o.t.Errorf("drop before the relay of the new slot has published all: exit %d\n%s", code, stderr)
	}
	r = by.start()
	testkit.Await(o.t, "a slot that gives nothing up", func() bool {
		out := o.must("slot", "drop", "--plan")
		return strings.Contains(out, fmt.Sprintf("skip 21 events that slot %q has published", by.slot)) && !strings.Contains(out, "give up")
	})
	o.must("slot", "drop", "--reason", "renamed")
	return r
}

// TestI9AnotherSlotName: what was written since the relay of the old slot ended is
// published, though the new slot does not bring it. A second relay has a life of its own.
func TestI9AnotherSlotName(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for _, dropped := range []bool{false, true} {
			old := afterTen(t, major)
			old.insertMany("order", 11, 10, 3)
			if dropped {
				old.dropSlot()
			}
			renamed := *old
			o := &renamed
			o.slot = testkit.Unique("renamed")
			if out, stderr, code := o.run("init"); code != 0 || !strings.Contains(stderr, "may be missing in Kafka") {
				t.Errorf("init: exit %d\n%s%s", code, out, stderr)
			}
			o.insertMany("order", 21, 10, 3)
			r := o.start()
			o.awaitClosed(o.usualDoubt())
			r.awaitReady()
			if dropped {
				o.heals(r, "slot_missing")
			} else {
				o.wantExit(3, `"abandoned_reader"`, "status", "--output", "json")
			}
			o.awaitCount("order", 30)
			checkNumbers(t, o.read("order"), 30)
			if o.usualDoubt() != "" { // a gap that was given up does not vouch for the old slot's events
				r.stop()
				if !dropped {
					old.must("slot", "drop", "--skip-undelivered", "--reason", "renamed")
				}
				o.dropSlot()
				continue
			}
			if !dropped {
				r = old.dropRenamed(o, r)
			}

			second := *o
			second.slot = testkit.Unique("second")
			second.must("init")
			if n := query[int](o, `select count(*) from walpost.gap where slot = $1`, second.slot); n != 0 {
				t.Errorf("%d gaps of a second relay", n)
			}
			r.stop()
			second.dropSlot()
			o.dropSlot()
		}
	})
}

// TestSlotMadeBehindTheCommand: recover was killed while the server waited for an open transaction, and the server has
// made the slot afterwards. The gap that is known ends there. When it is filled, there is no second one.
func TestSlotMadeBehindTheCommand(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{Settings: map[string]string{"max_replication_slots": "2"}})
	o.publishTen().stop()
	testkit.Await(t, "the slot to be free", func() bool {
		_, err := o.db.Exec(t.Context(), `select pg_drop_replication_slot($1)`, o.slot)
		return err == nil
	})
	o.insertMany("order", 11, 10, 3)
	o.start().wait() // it notes the gap, and ends
	warns := func() bool {
		_, stderr, _ := o.run("recover", "--plan")
		return strings.Contains(stderr, "max_replication_slots")
	}
	o.exec(`select pg_create_physical_replication_slot('other')`)
	if !warns() {
		t.Error("the plan does not say that there is no slot for reading the table")
	}
	if o.exec(`select pg_drop_replication_slot('other')`); warns() {
		t.Error("the plan warns, though there are slots enough")
	}
	o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
	o.run("recover", "--wait", "1ms")
	r := o.start()
	o.insertMany("order", 21, 10, 3)
	o.awaitCount("order", 30)
	o.awaitConfirmed()
	if gaps := query[[]string](o, `select array(select reason from walpost.gap)`); len(gaps) != 1 {
		t.Fatalf("gaps: %v, want one", gaps)
	}
	r.awaitReady()
	r.stop()
}
