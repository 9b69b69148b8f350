package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const (
	createImport = `create table import (like outbox_events including all)`
	attachImport = `alter table outbox_events attach partition import for values from (minvalue) to (now() - interval '220 hours')`
)

// writeImported writes an event that belongs in the partition import, and returns its id.
func (o *outbox) writeImported(table string) string {
	o.t.Helper()
	return query[string](o, `insert into `+table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		values (gen_random_uuid(), 'order', 'attached', 'Made', '{"n": 0}', now(), now() - interval '10 days') returning event_id::text`)
}

// awaitChecked waits until the stored check of the publication is newer than every transaction so far.
func (o *outbox) awaitChecked() {
	o.t.Helper()
	xid := query[string](o, `select pg_current_xact_id()::text`)
	testkit.Await(o.t, "a stored check of the publication", func() bool {
		o.insertMany("tick", 1, 1, 1) // an idle relay saves no checkpoint
		return query[bool](o, `select coalesce(least((publication::jsonb #>> '{Looked,OldestXID}')::xid8, published_before) > $1::text::xid8, false)
			from walpost.checkpoint`, xid)
	})
}

// awaitCompared waits until the relay has seen every attachment so far, and no comparison is pending.
func (o *outbox) awaitCompared() {
	o.t.Helper()
	o.awaitChecked()
	testkit.Await(o.t, "the end of the comparisons", func() bool {
		return query[bool](o, `select publication::jsonb #> '{Tables,0,Attached,Unchecked}' is null from walpost.checkpoint`)
	})
}

// onAttachments runs a test with an outbox whose records have expired, on each version, beside a relay and without one.
// resume returns the running relay.
func onAttachments(t *testing.T, test func(o *outbox, pause func(), resume func() *relay)) {
	onMajors(t, func(t *testing.T, major int) {
		for _, stopped := range []bool{false, true} {
			t.Run(fmt.Sprintf("stopped %t", stopped), func(t *testing.T) {
				t.Parallel()
				o, r := partitioned(t, major)
				o.createTopic("tick")
				o.expire("order")
				test(o, func() {
					o.awaitChecked()
					if stopped {
						r.stop()
					}
				}, func() *relay {
					if stopped {
						r = o.start("--poll-interval", "1s")
					}
					return r
				})
			})
		}
	})
}

// TestI9AttachedRows attaches a table with a row, and writes to it afterwards. The older row waits for the operator, and
// the newer ones arrive by themselves, also on PostgreSQL 14. The gap concerns no other partition.
func TestI9AttachedRows(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onAttachments(t, func(o *outbox, pause func(), resume func() *relay) {
		o.exec(createImport)
		older := o.writeImported("import")
		pause()
		o.exec(attachImport)
		newer := o.writeImported("outbox_events")
		r := resume()
		arrives := func(id string) {
			testkit.Await(o.t, "the event after the attachment", func() bool { return !slices.Contains(o.missing("order"), id) })
		}
		arrives(newer)
		arrives(o.writeImported("outbox_events"))
		o.wantGapOf(r, "no record of 1 of its rows")
		o.awaitCompared()
		if plan := o.planCleanup(); plan.Rows != 10 {
			o.t.Errorf("cleanup would delete %d rows, want the 10 of the old partition", plan.Rows)
		}
		o.recover(o.usualDoubt())
		if missing := o.missing("order"); slices.Contains(missing, older) || len(o.read("order")) > 5 {
			o.t.Errorf("Kafka has %d records, want only those of the partition", len(o.read("order")))
		}
		r.stop()
		r = o.start("--poll-interval", "1s")
		o.awaitCompared()
		r.awaitReady()
		r.stop()
	})
}

// TestAttachmentsAskNothing reattaches a partition whose rows have outlived their records, moves published rows from the
// default partition to a new one, and writes to a partition that was attached just in time.
func TestAttachmentsAskNothing(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onAttachments(t, func(o *outbox, pause func(), resume func() *relay) {
		o.exec(`create table rest partition of outbox_events default`)
		o.writeImported("outbox_events")
		o.awaitCount("order", 1)
		pause()
		bound := query[string](o, `select pg_get_expr(relpartbound, oid) from pg_class where relname = 'outbox_old'`)
		o.exec(`alter table outbox_events detach partition outbox_old; alter table outbox_events attach partition outbox_old ` + bound)
		o.exec(createImport + `; with moved as (delete from rest returning *) insert into import select * from moved;` + attachImport)
		o.writeImported("outbox_events")
		o.exec(`create table future (like outbox_events including all);
			alter table outbox_events attach partition future for values from (now() + interval '10 days') to (maxvalue);
			insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
			values (gen_random_uuid(), 'order', 'future', 'Made', '{"n": 0}', now(), now() + interval '11 days')`)
		r := resume()
		o.awaitCompared()
		r.awaitReady()
		if open, records := o.openGaps(), o.read("order"); len(open) > 0 || len(records) != 3 {
			o.t.Errorf("got the open gaps %v and %d records, want none and 3", open, len(records))
		}
		o.awaitDeletable(12)
		r.stop()
	})
}
