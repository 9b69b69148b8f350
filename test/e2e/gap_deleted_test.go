package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9DeletedBeforeTheServerForgot: the slot is lost together with the server's number of
// deleted rows. What the table does not have any more stays a gap.
func TestI9DeletedBeforeTheServerForgot(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for _, promoted := range []bool{false, true} {
			o, server := privateOutbox(t, pgserver.Options{Major: major})
			o.createTopic("order")
			r := o.start("--poll-interval", "1s")
			for n := range 3 {
				o.atOnce(n + 1)
			}
			r.awaitPublished(3)
			testkit.Await(t, "the relay to have counted deleted rows", func() bool {
				return query[bool](o, `select deleted is not null from walpost.checkpoint where slot = $1`, o.slot)
			})
			r.stop()
			o.atOnce(4)
			o.exec(`vacuum ` + o.table)
			if promoted {
				o = o.at(failOver(t, server))
			} else {
				must.OK(t, server.Kill9(t.Context()))
				startAgain(t, server)
				o.reconnect()
			}
			o.dropSlot()
			o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
			r = o.start()
			r.awaitReason("gap")
			if _, stderr, code := o.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, "--give-up") {
				t.Errorf("promoted %t, recover: exit %d\n%s", promoted, code, stderr)
			}
			r.awaitReason("gap")
			r.stop()
		}
	})
}

// TestI9DeletionsNotCountedYet: a session reports what it has deleted only between its transactions. While it is
// in one, the server's count proves nothing, even if nobody has ever deleted a row and the rows published last remain.
func TestI9DeletionsNotCountedYet(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for name, job := range map[string]string{"reads": `select 1`, "deletes": `delete from outbox_events where seq > 15`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOutbox(t, 0)
			o.publishTen().stop()
			o.dropSlot()
			o.insertMany("order", 11, 10, 3)
			session := testkit.Connect(t, o.dsn)
			testkit.ExecOn(t, session, `begin; `+job+`; commit; begin`)
			o.run("init")
			r := o.start()
			o.says(3, "has not reported its deletions yet", "recover", "--wait", "1m")
			if name == "reads" {
				testkit.ExecOn(t, session, `commit`)
				o.awaitCount("order", 20)
				r.awaitReady()
			}
			r.stop()
		})
	}
}

// TestI9DeletionsNotCounted: what the server has not counted is not known, and not zero.
func TestI9DeletionsNotCounted(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	count := func(o *outbox, how string) {
		t.Helper()
		o.exec(`do $$ begin execute format('alter database %I set track_counts = ` + how + `', current_database()); end $$`)
		o.reconnect()
	}
	for _, again := range []bool{false, true} {
		o := newOutbox(t, 0)
		if again { // it counts again before the gap begins
			count(o, "off")
		}
		r := o.publishTen()
		testkit.Await(t, "the relay to have counted deleted rows", func() bool {
			return query[bool](o, `select deleted is not null from walpost.checkpoint where slot = $1`, o.slot)
		})
		r.stop()
		count(o, "off")
		o.insertMany("order", 11, 10, 3)
		o.exec(`delete from ` + o.table + ` where payload->>'n' > '15'`)
		if again {
			count(o, "on")
		}
		o.dropSlot()
		o.recoverAlone()
		r = o.start()
		r.awaitReason("gap_unproven")
		if _, stderr, code := o.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, counterReset) && !strings.Contains(stderr, "track_counts is off") {
			t.Errorf("recover: exit %d\n%s", code, stderr)
		}
		r.stop()
	}
}

// TestI9TruncatedAndReloaded: the old rows are written again, and those of the gap are not. The server counts no deleted row.
func TestI9TruncatedAndReloaded(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen("--poll-interval", "1s")
	testkit.Await(t, "the number of the newest row in the checkpoint", func() bool {
		return query[bool](o, `select last_rows <> '{}' from walpost.checkpoint where slot = $1`, o.slot)
	})
	r.stop()
	o.exec(`create table kept as select * from outbox_events`)
	o.insertMany("order", 11, 5, 3)
	o.dropSlot()
	o.statements(`alter table outbox_events disable trigger user; truncate outbox_events; insert into outbox_events overriding system value select * from kept`)
	o.insertMany("order", 16, 2, 3)
	o.says(3, "may have been truncated", "recover", "--offline")
}

// TestI9DeletedWhileAway: no relay runs, the server's counter is reset, and the slot is lost. The gap stays open,
// though no relay ever saw a deletion, and even if the rows published last are still there.
func TestI9DeletedWhileAway(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for _, promoted := range []bool{false, true} {
		server := testkit.PrivatePostgres(t, pgserver.Options{Major: testkit.Majors(t)[0], FsyncOff: true})
		cases := []struct{ name, sql string }{
			{"older", `delete from outbox_events where (payload->>'n')::int <= 15`},
			{"newer", `delete from outbox_events where (payload->>'n')::int > 15`},
		}
		var outboxes []*outbox
		for _, tc := range cases {
			testkit.Exec(t, server.DSN("postgres"), `create database `+tc.name)
			o := newOutboxAt(t, server.DSN(tc.name), testkit.Kafka(t).Addr())
			o.publishTen().stop()
			o.insertMany("order", 11, 10, 3)
			o.exec(tc.sql)
			o.insertMany("order", 21, 5, 3)
			outboxes = append(outboxes, o)
		}
		now := server
		if promoted {
			now = failOver(t, server)
		} else {
			must.OK(t, server.Kill9(t.Context()))
			startAgain(t, server)
		}
		for i, tc := range cases {
			o := outboxes[i].at(now)
			o.insertMany("order", 26, 5, 3)
			o.exec(`select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1`, o.slot)
			o.recoverAlone()
			r := o.start()
			testkit.Await(t, "a gap that is tried, or closed", func() bool {
				return query[bool](o, `select backfill_outcome is not null or closed_at is not null from walpost.gap`)
			})
			problem := query[string](o, `select coalesce(backfill_error ->> 'text', '') from walpost.gap`)
			want := struct{ reason, flag string }{"gap_unproven", "--confirm"}
			if promoted && now.Major() >= 15 { // the copy of a cleanly stopped server still shows the deletions
				want.reason = "gap"
				want.flag = "--give-up"
			}
			r.awaitReason(want.reason)
			if _, shown, _ := o.runJSON("status"); !strings.Contains(problem, counterReset) || !strings.Contains(shown, want.flag) {
				t.Errorf("promoted %t, %s: the gap has %q, and status says:\n%s", promoted, tc.name, problem, shown)
			}
			r.stop()
		}
	}
}
