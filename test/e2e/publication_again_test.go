package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestPublicationAgain: the publication was dropped. Every command names the same way back,
// and it brings back everything that was written, whether a relay has ever run or not.
func TestPublicationAgain(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for name, before := range map[string]int{"published before": 10, "never published": 0} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				o := newOutbox(t, major)
				o.createTopic("order")
				if before > 0 {
					r := o.start()
					o.insertMany("order", 1, before, 3)
					r.awaitPublished(uint64(before))
					o.awaitConfirmed()
					r.stop()
				}
				o.insertMany("order", before+1, 5, 3)
				o.exec(`drop publication ` + o.slot)
				o.insertMany("order", before+6, 5, 3)
				for _, command := range [][]string{{"status"}, {"recover", "--plan"}, {"recover"}, {"slot", "drop", "--reason", "x"}} {
					if _, stderr, code := o.runJSON(command...); code == 0 || !strings.Contains(stderr, `"walpost init"`) || strings.Contains(stderr, "pg_drop") {
						t.Errorf("%v: exit %d\n%s", command, code, stderr)
					}
				}
				o.must("init")
				o.insertMany("order", before+11, 5, 3)
				r := o.start("--poll-interval", "1s")
				o.awaitCount("order", before+15)
				o.awaitConfirmed()
				testkit.Await(t, "no gap", func() bool {
					o.giveUpDoubted(o.usualDoubt())
					return query[bool](o, `select coalesce(bool_and(closed_at is not null), true) from walpost.gap where slot = $1`, o.slot)
				})
				r.awaitReady()
				r.stop()
				o.inOrder("order", before+15)
			})
		}
	})
}

// TestRecoverNamesTheGrant: the relay may not read the table from which what is missing would
// come. That is said before anything is changed, with the statement.
func TestRecoverNamesTheGrant(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	role := testkit.Unique("relay")
	o.exec(`create role ` + role + ` login replication password 'secret'`)
	admin := o.dsn
	t.Cleanup(func() {
		execAfter(t, admin, `drop owned by `+role)
		execAfter(t, admin, `drop role `+role)
	})
	for _, sql := range []string{
		`grant usage on schema walpost to `, `grant select, insert, update, delete on all tables in schema walpost to `,
	} {
		o.exec(sql + role)
	}
	limited := *o
	limited.dsn = testkit.Postgres(t, kafkaMajor).DSNAs(query[string](o, `select current_database()`), role, "secret")
	r := limited.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.awaitConfirmed()
	r.stop()
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.insertMany("order", 11, 10, 3)
	grant := `grant select on "public"."outbox_events" to "` + role + `"`
	if out := o.must("recover", "--plan"); !strings.Contains(out, "1. first, ") || !strings.Contains(out, grant) {
		t.Errorf("plan:\n%s", out)
	}
	_, stderr, code := o.run("recover")
	if code != 2 || !strings.Contains(stderr, grant) {
		t.Fatalf("recover: exit %d\n%s", code, stderr)
	}
	_, hint, _ := strings.Cut(stderr, "hint: ")
	for _, statement := range strings.Split(strings.TrimSpace(hint), "; ") {
		o.exec(statement)
	}
	_, _, _ = o.run("recover", "--wait", "1ms") // makes the slot
	o.insertMany("order", 21, 10, 3)
	r = limited.start()
	o.awaitCount("order", 30)
	r.awaitReady()
	r.stop()
	o.inOrder("order", 30)
}
