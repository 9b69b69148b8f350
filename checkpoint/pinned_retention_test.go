package checkpoint_test

import (
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
)

func TestPinnedRetention(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	p.step("ledger", func(p *pinned) {
		lines := []checkpoint.Cleaned{
			{Table: "public.ours", Events: 1, Sum: 2, Xor: 3, Counted: 4, Oldest: pastDay(5), Newest: pastDay(6)},
			{Table: "public.ours", Slice: pastDay(10), Events: 11, Sum: 12, Xor: 13, Counted: 14, Oldest: pastDay(15), Newest: pastDay(16)},
			{Table: "public.theirs", Events: 21, Oldest: pastDay(25), Newest: pastDay(26)},
		}
		p.ok(checkpoint.SaveCleaned(p.ctx, p.db, "public.ours", []*checkpoint.Cleaned{{}}))
		p.ok(checkpoint.SaveCleaned(p.ctx, p.db, "public.ours", []*checkpoint.Cleaned{&lines[0], &lines[1]}))
		p.ok(checkpoint.SaveCleaned(p.ctx, p.db, "public.theirs", []*checkpoint.Cleaned{&lines[2]}))
		p.want(lines)(checkpoint.ReadCleaned(p.ctx, p.db, time.Time{}, time.Time{}))
		p.want(lines[1:2])(checkpoint.ReadCleaned(p.ctx, p.db, pastDay(16), pastDay(25)))
		p.claimAs(p.dsn, "their_relay").save(checkpoint.Checkpoint{Tables: []string{"7 public.theirs"}})
		p.want(lines[1:2])(checkpoint.CleanedOf(p.ctx, p.db, p.slot, []string{"public.ours"}, pastDay(7), pastDay(30)))
		p.want(lines[1:])(checkpoint.CleanedOf(p.ctx, p.db, p.slot, []string{"public.theirs"}, pastDay(7), pastDay(30)))
	})

	p.step("holds", func(p *pinned) {
		holds := []checkpoint.RetentionHold{
			{ID: 1, Tenant: "tenant", AggregateType: "type", Aggregate: "aggregate", Until: time.Now().Add(time.Hour), Reason: "reason", By: "operator", Since: time.Now()},
			{ID: 2, AggregateType: "type", Since: time.Now()},
			{ID: 3, Tenant: "expired", Until: pastDay(1)},
		}
		for _, h := range holds {
			p.want(h.ID)(checkpoint.AddRetentionHold(p.ctx, p.db, h))
		}
		p.want(holds[:2])(checkpoint.RetentionHolds(p.ctx, p.db))
		p.wantRows("null|null|null", "select tenant_id, aggregate_id, until from walpost.hold where id = 2")
		p.want(true)(checkpoint.RemoveRetentionHold(p.ctx, p.db, 1))
		p.want(false)(checkpoint.RemoveRetentionHold(p.ctx, p.db, 1))
		p.want(holds[1:2])(checkpoint.RetentionHolds(p.ctx, p.db))
	})

	p.step("publishers", func(p *pinned) {
		oid, entry := p.newTable("outbox", "(n int)")
		older, before := p.newXID(), p.newXID()
		p.save(checkpoint.Checkpoint{LSN: 0x100, Publication: "{}", Tables: []string{entry}, LastTransactions: map[string]string{"public.other": "5", "public.outbox": "6"}})
		p.editCheckpoint("published_before = $2, snapshot = 'delivered', in_doubt = 'why'", before)
		gap := p.noteGap(checkpoint.Gap{From: 0x100, Reason: checkpoint.SlotLost, PublishedBefore: older})
		gone := p.claimAs(p.dsn, "gone")
		gone.save(checkpoint.Checkpoint{Tables: []string{entry}, LastTransactions: map[string]string{"public.outbox": "7"}})
		p.ok(gone.store.NoteAdvanced(p.ctx, &checkpoint.Gap{PublishedBefore: older}))
		gone.save(checkpoint.Checkpoint{LastTransactions: map[string]string{"public.outbox": "8"}})
		p.ok(p.claimAs(p.dsn, "loading").store.NoteSnapshot(p.ctx, checkpoint.SnapshotBegun))
		publishers, err := checkpoint.ReadPublishers(p.ctx, p.db, p.slot)
		p.want([]checkpoint.Publisher{
			{Slot: p.slot, PublishedBefore: before, Publication: "{}", Last: "6", Knows: true, Began: true, Snapshot: checkpoint.SnapshotDelivered, InDoubt: "why"},
			{Slot: "gone", PublishedBefore: older, Last: "7", Knows: true, Snapshot: checkpoint.SnapshotNone, NoSlot: true, Gone: true},
			{Slot: "loading", Snapshot: checkpoint.SnapshotBegun, NoSlot: true},
		})(publishers.Of(oid, "public.outbox"), err)
		p.want([]checkpoint.Gap{{ID: gap.ID, Slot: p.slot, PublishedBefore: older, LastTransactions: map[string]string{"public.other": "5", "public.outbox": "6"}}})(checkpoint.GapsOfTable(p.ctx, p.db, oid, "public.outbox"))
	})

	p.step("readers", func(p *pinned) {
		p.wantPair("", "")(checkpoint.ReadersConfirmed(p.ctx, p.db, p.slot))
		p.exec("select pg_create_logical_replication_slot('other_tool', 'pgoutput')")
		defer p.exec("select pg_drop_replication_slot('other_tool')")
		p.newXID() // moves the end of the WAL past the slot
		p.wantPair("", "other_tool")(checkpoint.ReadersConfirmed(p.ctx, p.db, p.slot))
		next := p.query("select next_before from walpost.readers where slot = $1")
		p.wantPair("", "other_tool")(checkpoint.ReadersConfirmed(p.ctx, p.db, p.slot))
		p.exec("select pg_replication_slot_advance('other_tool', pg_current_wal_flush_lsn())")
		p.wantPair(next, "other_tool")(checkpoint.ReadersConfirmed(p.ctx, p.db, p.slot))
	})
}
