package e2e

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
)

// missing are the events of the table that are not in Kafka.
func (o *outbox) missing(aggregateType string) (ids []string) {
	o.t.Helper()
	there := map[string]bool{}
	for _, r := range o.read(aggregateType) {
		there[eventID(r)] = true
	}
	for _, e := range o.committed() {
		if !there[e.id] {
			ids = append(ids, e.id)
		}
	}
	return ids
}

// wantGap demands that everything which tells how the relay is tells of a gap.
func (o *outbox) wantGap(r *relay, reason string) {
	o.t.Helper()
	r.awaitReason("gap")
	s, _ := r.status()
	if len(s.Gaps) != 1 || s.Gaps[0].Reason != reason || s.Gaps[0].ID == 0 {
		r.await("a durable gap", func(s admin.Status) bool { return len(s.Gaps) == 1 && s.Gaps[0].ID > 0 && s.Gaps[0].Reason == reason })
	}
	testkit.Await(o.t, "the metrics to tell of the gap", func() bool { // they are kept for a moment
		_, metrics, err := r.get("/metrics")
		return err == nil && strings.Contains(string(metrics), `walpost_gaps{slot="`+o.slot+`"} 1`)
	})
	fix := regexp.MustCompile(`walpost recover|add it to the configuration`)
	if _, stderr, code := o.runJSON("status"); code != 3 || !strings.Contains(stderr, "may be missing in Kafka") || !fix.MatchString(stderr) {
		o.t.Errorf("status: exit %d\n%s", code, stderr)
	}
	if tables := query[[]string](o, `select array(select split_part(t, ' ', 2) from unnest(tables) t) from walpost.gap where slot = $1`, o.slot); !slices.Contains(tables, o.table) {
		o.t.Errorf("tables of the gap: %v, want %s", tables, o.table)
	}
}

// The doubts of a backfill that has published everything, but cannot rely on the delete counter.
const (
	counterReset   = "count of deleted rows was interrupted"
	counterDelayed = "PostgreSQL 14 does not count deleted rows reliably"
)

// tableDropped is the doubt about a table that was dropped during a publication's gap.
const tableDropped = "written to it outside the publication"

// usualDoubt is why even a plain gap stays open, or "".
func (o *outbox) usualDoubt() string {
	o.t.Helper()
	if query[bool](o, `select current_setting('server_version_num')::int < 150000`) {
		return counterDelayed
	}
	return ""
}

// giveUpDoubted gives up the gaps that a backfill has left open with this doubt.
func (o *outbox) giveUpDoubted(doubt string) {
	o.t.Helper()
	for _, id := range query[[]string](o, `select array(select id::text from walpost.gap
		where slot = $1 and closed_at is null and requested_at is null and $2 <> '' and strpos(concat(backfill_error ->> 'text', backfill_error -> 'steps'), $2) > 0)`, o.slot, doubt) {
		o.must("recover", "--give-up", doubt, "--gap", id)
	}
}

// awaitClosed waits until all gaps are backfilled and closed: by a proof, or else by giving them up after exactly this doubt.
func (o *outbox) awaitClosed(doubt string) {
	o.t.Helper()
	testkit.Await(o.t, "the gaps to be closed", func() bool {
		o.giveUpDoubted(doubt)
		return query[bool](o, `select coalesce(bool_and(closed_at is not null), false) from walpost.gap where slot = $1`, o.slot)
	})
	if doubt != "" && !query[bool](o, `select bool_or(strpos(closed_note, $2) > 0) from walpost.gap where slot = $1`, o.slot, doubt) {
		o.t.Errorf("no gap stayed open with the doubt %q", doubt)
	}
}

// recover runs that command. It must close the gaps, or if a doubt is given, leave them to be given up.
func (o *outbox) recover(doubt string, flags ...string) string {
	o.t.Helper()
	command := append([]string{"recover"}, flags...)
	if doubt == "" {
		return o.must(command...)
	}
	said := o.says(3, doubt, command...)
	o.awaitClosed(doubt)
	return said
}

// recovers follows the hint: one command, with the relay running, after which each of
// the n events is in Kafka and everything is green.
func (o *outbox) recovers(r *relay, n int) {
	o.t.Helper()
	o.recoversWith(o.usualDoubt(), r, n)
}

// recoversWith is recovers for a gap that has to be given up after this doubt.
func (o *outbox) recoversWith(doubt string, r *relay, n int) {
	o.t.Helper()
	if plan := o.must("recover", "--plan"); !strings.Contains(plan, " written since transaction") && !strings.Contains(plan, "all rows") {
		o.t.Errorf("plan:\n%s", plan)
	}
	if out := o.recover(doubt, "--wait", "1m"); !strings.Contains(out, "the backfill published") {
		o.t.Errorf("recover: %s", out)
	}
	r.awaitReady()
	o.must("status")
	if ids := o.missing("order"); len(ids) > 0 {
		o.t.Errorf("%d events are still missing", len(ids))
	}
	// Transactions of other tests, on the same server, can make rows come again that
	// were published while those were open.
	o.t.Logf("%d records of %d events", len(o.read("order")), n)
	if out := o.must("recover"); !strings.Contains(out, "nothing is known to be missing") {
		o.t.Errorf("recover again: %s", out)
	}
}

// awaitOlderTransactions waits for those of other tests on the same server. Rows that were written while one of them was
// open can count as written after what happens next.
func (o *outbox) awaitOlderTransactions() {
	o.t.Helper()
	now := query[string](o, `select pg_current_xact_id()::text`)
	testkit.Await(o.t, "the end of older transactions", func() bool {
		return query[bool](o, `select pg_snapshot_xmin(pg_current_snapshot()) > $1::xid8`, now)
	})
}

// afterTen is an outbox whose relay has published ten events, and stopped.
func afterTen(t *testing.T, major int) *outbox {
	t.Helper()
	o := newOutbox(t, major)
	o.publishTen().stop()
	return o
}

// publishTen gives the relay that has published ten events.
func (o *outbox) publishTen(flags ...string) *relay {
	o.t.Helper()
	o.createTopic("order")
	r := o.start(flags...)
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.awaitConfirmed()
	return r
}

// recoverAlone requests a refill while no relay runs: the request stays.
func (o *outbox) recoverAlone() {
	o.t.Helper()
	if _, stderr, code := o.run("recover", "--wait", "1s"); code != 1 {
		o.t.Errorf("recover: exit %d\n%s", code, stderr)
	}
}

// heals waits until the relay has filled a gap by itself: it is noted, everything that
// the table has is in Kafka, and all is green.
func (o *outbox) heals(r *relay, reason string) {
	o.t.Helper()
	o.healsWith(o.usualDoubt(), r, reason)
}

// healsWith is heals for a gap that has to be given up after this doubt.
func (o *outbox) healsWith(doubt string, r *relay, reason string) {
	o.t.Helper()
	testkit.Await(o.t, "a gap "+reason+" that is filled", func() bool {
		o.giveUpDoubted(doubt)
		return query[bool](o, `select coalesce(bool_and(coalesce(case when $3 = '' then `+checkpoint.FilledSQL+` else strpos(closed_note, $3) > 0 end, false)), false) from walpost.gap where slot = $1 and reason = $2`,
			o.slot, reason, doubt)
	})
	// The stream may begin once more, after what the server cannot decode.
	testkit.Await(o.t, "status without a problem", func() bool {
		o.giveUpDoubted(doubt)
		_, _, code := o.run("status")
		return code == 0
	})
	r.awaitReady()
}

// awaitGapWritten waits until the database has a gap. The relay shows one at once, and writes it a moment later. Commands ask only the database.
func (o *outbox) awaitGapWritten() {
	o.t.Helper()
	testkit.Await(o.t, "a gap", func() bool { return query[bool](o, `select count(*) > 0 from walpost.gap`) })
}

// wantGapOf waits for a gap whose detail has a text, and demands that the relay is not ready.
func (o *outbox) wantGapOf(r *relay, detail string) {
	o.t.Helper()
	r.await("a gap: "+detail, func(s admin.Status) bool {
		return !s.Ready && slices.ContainsFunc(s.Gaps, func(g diagnose.Gap) bool { return g.ID > 0 && strings.Contains(g.Detail, detail) })
	})
}

// atOnce writes an event and deletes it, as applications do that publish with Debezium.
func (o *outbox) atOnce(n int) {
	o.t.Helper()
	o.insertMany("order", n, 1, 1)
	o.exec(`delete from ` + o.table + ` where payload->>'n' = '` + strconv.Itoa(n) + `'`)
}

// awaitNewest waits until the checkpoint has the number of the newest row.
func (o *outbox) awaitNewest() {
	o.t.Helper()
	testkit.Await(o.t, "the newest row in the checkpoint", func() bool {
		return query[bool](o, `select exists (select from walpost.checkpoint, jsonb_each(last_rows) r where slot = $1 and (r.value ->> 'number')::bigint = (select max(seq) from `+o.table+`))`, o.slot)
	})
}

// openGaps are the numbers of the gaps that are open.
func (o *outbox) openGaps() []int64 {
	o.t.Helper()
	return query[[]int64](o, `select coalesce(array_agg(id order by id), '{}') from walpost.gap where slot = $1 and closed_at is null`, o.slot)
}

// goOnAfterLoss lets a relay publish new events to a topic that has lost records.
const goOnAfterLoss = "--kafka-on-lost-records=continue"
