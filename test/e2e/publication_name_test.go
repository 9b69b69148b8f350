package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9AnotherPublication: the configuration names another publication than before. PostgreSQL does not
// publish what was written before that one had the table, or before it had its name.
func TestI9AnotherPublication(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for name, order := range map[string]struct{ before, after string }{
			"without the table": {before: `create publication NEW with (publish = 'insert')`},
			"shared":            {`create table shared (id int); create publication NEW for table shared`, `alter publication NEW add table outbox_events`},
			"renamed":           {after: `alter publication PUB rename to NEW`},
			"altered":           {`alter publication PUB set (publish = 'delete')`, `alter publication PUB set (publish = 'insert')`},
		} {
			for _, published := range []int{0, 3} {
				t.Run(name+" behind "+itoa(published), func(t *testing.T) {
					t.Parallel()
					o := newOutbox(t, major)
					o.createTopic("order")
					if published > 0 {
						r := o.start()
						o.insertMany("order", 1, published, 1)
						r.awaitPublished(uint64(published))
						o.awaitConfirmed()
						r.stop()
					}
					other := *o
					if strings.Contains(order.before+order.after, "NEW") {
						other.publication = testkit.Unique("other")
					}
					run := func(sql string) {
						if sql != "" {
							o.statements(strings.ReplaceAll(sql, "NEW", other.publication))
						}
					}
					run(order.before)
					o.insertMany("order", published+1, 5, 1)
					run(order.after)
					var r *relay
					if order.after == "" {
						r = other.followsHint(published > 0)
					} else {
						r = other.start()
					}
					o.insertMany("order", published+6, 5, 1)
					other.heals(r, "publication_changed")
					o.awaitCount("order", published+10)
					o.awaitConfirmed()
					r.stop()
					o.inOrder("order", published+10)
				})
			}
		}
	})
}

// TestHintPastAMissingPublication: the same, where no checkpoint tells what was published. The relay cannot get past
// that part of the WAL by itself. The hint is right when it is followed to the end.
func TestHintPastAMissingPublication(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, testkit.Majors(t)[0])
	o.exec(`drop schema walpost cascade`)
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 3, 1)
	r.awaitPublished(3)
	o.awaitConfirmed()
	r.stop()
	o.insertMany("order", 4, 5, 1)
	o.publication = testkit.Unique("renamed")
	o.exec(`alter publication ` + o.slot + ` rename to ` + o.publication)
	r = o.start()
	hint := ""
	r.await("a hint", func(s admin.Status) bool {
		hint = value(s.Hint)
		return value(s.Reason) == "publication" && hint != ""
	})
	o.must("init")
	_, rest, _ := strings.Cut(hint, `"walpost init"`)
	for _, step := range []string{"stop the relay", `"walpost slot advance --leave-gap"`, "start it again", `"walpost recover"`} {
		var found bool
		if _, rest, found = strings.Cut(rest, step); !found {
			t.Fatalf("no %s in its place: %s", step, hint)
		}
		if step == "stop the relay" {
			r.stop()
		} else if step == "start it again" {
			r = o.start()
		} else if _, stderr, code := o.run(strings.Fields(strings.Trim(step, `"`))[1:]...); code != 0 && !strings.Contains(stderr, "published 5 events") {
			t.Errorf("%s: exit %d\n%s", step, code, stderr)
		}
	}
	for _, gap := range query[[]string](o, `select array_agg(id::text) from walpost.gap where closed_at is null`) { // walpost's tables were gone; a busy server may not say either what the slot had
		o.must("recover", "--give-up", "nothing was deleted", "--gap", gap)
	}
	o.insertMany("order", 9, 2, 1)
	o.awaitCount("order", 10)
	r.awaitReady()
	o.must("status")
	o.awaitConfirmed()
	r.stop()
	o.inOrder("order", 10)
}

// followsHint starts a relay that cannot use its publication, and runs the statement that its hint names. A relay
// that has published before waits for that; another one ends, and is started again.
func (o *outbox) followsHint(waits bool) *relay {
	o.t.Helper()
	r, hint := o.start("--poll-interval", "1s"), ""
	if waits {
		r.awaitReason("publication")
		r.await("a hint", func(s admin.Status) bool { hint = value(s.Hint); return hint != "" })
	} else {
		<-r.Done()
		_, hint, _ = strings.Cut(r.logText(), "hint: ")
	}
	statement, _, found := strings.Cut(hint, "; rows written meanwhile")
	if !found {
		o.t.Fatalf("hint %q\n%s", hint, r.logText())
	}
	o.exec(statement)
	if !waits {
		r = o.start()
	}
	return r
}

// TestAdvanceWithAnotherPublication: from a publication that did not have the table, PostgreSQL counts no events.
// An operator does not give them up by that.
func TestAdvanceWithAnotherPublication(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := afterTen(t, 0)
	other := *o
	other.publication = testkit.Unique("other")
	o.exec(`create publication ` + other.publication + ` with (publish = 'insert')`)
	o.insertMany("order", 11, 5, 3)
	o.exec(`alter publication ` + other.publication + ` add table ` + o.table)
	for _, command := range [][]string{{"slot", "advance"}, {"slot", "drop", "--reason", "x"}} {
		if _, stderr, code := other.run(command...); code != 4 || !strings.Contains(stderr, "walpost drain") {
			t.Errorf("%v: exit %d\n%s", command, code, stderr)
		}
	}
	other.must("drain")
	o.inOrder("order", 15)
}

// TestSlotDropAfterAnAlteredPublication: the publication left inserts out for a while, and PostgreSQL counts none of
// these events. An operator does not give them up by that.
func TestSlotDropAfterAnAlteredPublication(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := afterTen(t, 0)
	o.exec(`alter publication ` + o.slot + ` set (publish = 'delete')`)
	o.insertMany("order", 11, 5, 3)
	for _, state := range []string{"altered", "as before"} {
		for _, command := range [][]string{{"slot", "advance"}, {"slot", "drop", "--reason", "x"}} {
			if _, stderr, code := o.run(command...); code != 4 || !strings.Contains(stderr, "cannot be counted") {
				t.Errorf("%v with a publication that is %s: exit %d\n%s", command, state, code, stderr)
			}
		}
		o.exec(`alter publication ` + o.slot + ` set (publish = 'insert')`)
	}
	o.must("drain")
	o.inOrder("order", 15)
	o.must("slot", "drop", "--reason", "retired")
}
