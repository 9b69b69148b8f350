package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9SwapTakenBack: a migration puts a new table in the place of the outbox, fails, and is
// taken back. What was written in between is in the other table, and the way that the gap names
// publishes it. A harmless change of the publication does not hide that.
func TestI9SwapTakenBack(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for i, away := range []bool{false, true, true} {
			o := newOutbox(t, major)
			r := o.publishTen("--poll-interval", "1s")
			r.awaitReady()
			if away {
				r.stop()
			}
			if i == 2 {
				o.statements(`alter publication PUB set (publish = 'insert')`)
			}
			o.statements(`begin; alter table outbox_events rename to o1; create table outbox_events (like o1 including all); commit`)
			o.insertMany("order", 11, 5, 3)
			o.statements(`begin; alter table outbox_events rename to o2; alter table o1 rename to outbox_events; commit`)
			if away {
				r = o.start("--poll-interval", "1s")
			}
			o.wantGap(r, "publication_changed")
			_, stderr, code := o.run("recover", "--wait", "1m")
			_, hint, _ := strings.Cut(stderr, "publish its rows: ")
			hint, _, found := strings.Cut(hint, "; then")
			if code != 3 || !found {
				t.Fatalf("recover: exit %d\n%s", code, stderr)
			}
			o.exec(strings.Replace(hint, "THAT_TABLE", "o2", 1))
			o.awaitCount("order", 15)
			o.must("recover", "--give-up", "its rows are copied")
			r.awaitReady()
			if ids := o.missing("order"); len(ids) > 0 {
				t.Errorf("%d events are missing", len(ids))
			}
			r.stop()
		}
	})
}

// TestI9SchemaSwapTakenBack: another schema has had the name of the outbox's for a while, as in a blue/green deployment.
// Rights that are granted again look the same in the catalogue of one schema, and are no gap.
func TestI9SchemaSwapTakenBack(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			o := outboxOf(t, source)
			o.exec(`create schema green; create table green.outbox_events (like outbox_events including all)`)
			o.publishTen().stop()
			o.exec(`grant usage on schema public to public`)
			r := o.start()
			o.insertMany("order", 11, 5, 3)
			o.awaitCount("order", 15)
			r.awaitReady()
			r.stop()
			if gaps := o.openGaps(); len(gaps) > 0 {
				t.Fatalf("gaps after a grant: %v", gaps)
			}
			o.exec(`alter schema public rename to blue; alter schema green rename to public`)
			o.insertMany("order", 16, 5, 3)
			o.exec(`alter schema public rename to green; alter schema blue rename to public`)
			r = o.start()
			o.wantGapOf(r, "may have had the name of")
			if source == "slot" {
				if _, stderr, code := o.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, "publish its rows") {
					t.Errorf("recover: exit %d\n%s", code, stderr)
				}
			}
			r.stop()
		})
	}
}

// TestI9NotLoggedForAWhile: a publication of all tables, or of a schema, gives nothing of a table
// that is unlogged, or elsewhere. Its rows are still there, and the relay publishes them.
func TestI9NotLoggedForAWhile(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for publication, sql := range map[string]string{
			"all tables":              `alter table outbox_events set unlogged; INSERT; alter table outbox_events set logged`,
			"tables in schema public": `create schema s; alter table outbox_events set schema s; set search_path = s; INSERT; reset search_path; alter table s.outbox_events set schema public`,
		} {
			if major < 15 && publication != "all tables" {
				continue
			}
			for _, away := range []bool{false, true} {
				o := newOutbox(t, major)
				o.statements(`drop publication PUB; create publication PUB for ` + publication)
				r := o.publishTen("--poll-interval", "1s")
				o.heals(r, "publication_changed")
				o.exec(`delete from walpost.gap where slot = $1`, o.slot) // that of the publication made anew
				if away {
					r.stop()
				}
				o.statements(strings.Replace(sql, "INSERT", `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
					values (gen_random_uuid(), 'order', '1', 'Created', '{"n": 11}', now())`, 1))
				if away {
					r = o.start("--poll-interval", "1s")
				}
				o.heals(r, "publication_changed")
				if ids := o.missing("order"); len(ids) > 0 {
					t.Errorf("%s, away %t: %d events are missing", publication, away, len(ids))
				}
				r.stop()
			}
		}
	})
}

// TestI9KilledBeforeTheLook: the publication lacks the table for a moment. The relay confirms, keeps its
// checkpoint, and is killed before it looks again. The next one does not take the rows of that time for
// published.
func TestI9KilledBeforeTheLook(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen("--poll-interval", "1m")
	o.exec(`alter publication ` + o.slot + ` drop table ` + o.table)
	o.insertMany("order", 11, 10, 3)
	newest := query[string](o, `select max(xmin::text::bigint)::text from `+o.table)
	o.exec(`alter publication ` + o.slot + ` add table ` + o.table)
	testkit.Await(t, "a checkpoint that counts them as published", func() bool {
		o.statements(`create table filler as select repeat('x', 1000) from generate_series(1, 20000); drop table filler`)
		return query[bool](o, `select coalesce(published_before::text::bigint > $2::bigint, false) from walpost.checkpoint where slot = $1`, o.slot, newest)
	})
	r.kill()
	r = o.start()
	o.heals(r, "publication_changed")
	r.stop()
	checkNumbers(t, o.read("order"), 20)
}

// TestI9ColumnAddedWhileAway: the application deletes its events at once. While no relay runs, the publication is
// altered, and the table gets one more column. The rows that wait do not have it, and nothing has hidden it from them:
// they are published from the slot.
func TestI9ColumnAddedWhileAway(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := afterTen(t, major)
		for n := range 5 {
			o.atOnce(11 + n)
		}
		o.statements(`alter publication PUB set (publish = 'insert'); alter table outbox_events add column note text`)
		r := o.start()
		r.awaitPublished(5)
		r.stop()
		checkNumbers(t, o.read("order"), 15)
	})
}

// TestI9SwapTakenBackThenLost: the slot is lost, too, and the refill comes before the first session. The gap stays open, and names the other table.
func TestI9SwapTakenBackThenLost(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := afterTen(t, 0)
	o.statements(`begin; alter table outbox_events rename to o1; create table outbox_events (like o1 including all); alter publication PUB add table outbox_events; commit`)
	o.insertMany("order", 11, 5, 3)
	o.statements(`begin; alter table outbox_events rename to o2; alter table o1 rename to outbox_events; commit`)
	o.dropSlot()
	o.recoverAlone()
	r := o.start()
	testkit.Await(t, "the end of the refill", func() bool {
		return query[bool](o, `select exists (select from walpost.gap where closed_at is not null or backfill_outcome is not null)`)
	})
	_, stderr, code := o.run("recover", "--wait", "1m") // the second refill knows it from the gap alone
	_, hint, _ := strings.Cut(stderr, "publish its rows: ")
	hint, _, found := strings.Cut(hint, "; then")
	if code != 3 || !found || !strings.Contains(stderr, "public.o2 may have had that name") {
		t.Fatalf("recover: exit %d\n%s", code, stderr)
	}
	o.exec(strings.Replace(hint, "THAT_TABLE", "o2", 1))
	o.awaitCount("order", 15)
	for _, gap := range []string{"1", "2"} { // of the slot, and of the swap
		o.must("recover", "--give-up", "its rows are copied", "--gap", gap)
	}
	r.awaitReady()
	r.stop()
}

// TestI9AlteredBeforeARefillOfOneTopic: the publication leaves rows out while no relay runs. The next relay finds that change
// before the requested backfill of another topic.
func TestI9AlteredBeforeARefillOfOneTopic(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("doc")
	o.createTopic("order")
	r := o.start()
	o.insertMany("doc", 1, 1, 1)
	o.insertMany("order", 1, 10, 3)
	o.awaitCount("order", 10)
	o.awaitConfirmed()
	r.stop()
	testkit.DeleteTopic(t, o.brokers, o.topic("order"))
	o.createTopic("order")
	r = o.start()
	o.wantGap(r, "kafka_lost")
	r.stop()
	o.statements(`alter publication PUB set (publish = 'update')`)
	o.insertMany("doc", 2, 3, 1)
	o.statements(`alter publication PUB set (publish = 'insert')`)
	o.recoverAlone()
	r = o.start()
	testkit.Await(t, "the gap of the publication", func() bool {
		return query[bool](o, `select exists (select from walpost.gap where reason = 'publication_changed')`)
	})
	o.awaitCount("order", 10)
	o.awaitCount("doc", 4)
	r.stop()
}
