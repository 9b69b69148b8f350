package checkpoint_test

import (
	"testing"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
)

func TestPinnedOtherSlots(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	p.step("successor", func(p *pinned) {
		oid, entry := p.newTable("inherited", "(n int)")
		oids, names := []uint32{oid}, []string{"public.inherited"}
		old := p.claimAs(p.dsn, "predecessor")
		old.save(checkpoint.Checkpoint{LSN: 0x100, Tables: []string{entry}, Offsets: offsetMap{ordersPartition: 10}, Producers: []checkpoint.Producer{{ID: 4}}, Ahead: new(int64(8))})
		row := asRow(refusedEvent(1, ""))
		p.ok(old.store.KeepPart(p.ctx, positionOf(row), 0, []byte("piece")))
		old.keep(row)
		old.noteGap(checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.SlotMissing, Detail: "detail"})

		p.exec("delete from walpost.checkpoint where slot = $1")
		p.want("predecessor")(checkpoint.CopyCheckpoint(p.ctx, p.db, p.slot, "7000", oids, names, nil))
		p.wantCheckpoint("0/100|kafka||0|{}|null|t", "lsn, kafka_cluster, owner, epoch, producers, ahead, written_by::xid = xmin")
		p.wantOffsets("orders|3|10|10|10|10")
		p.wantGaps("0/100|0/200|detail", "from_lsn, to_lsn, description")
		p.wantEvent(1, row)
		p.want([]byte("piece"))(p.store.Parts(p.ctx, positionOf(row)))

		p = p.claimAs(p.dsn, p.slot)
		gaps := resultOf(p.store.Gaps(p.ctx))(p)
		p.want(int64(1))(checkpoint.RequestRefill(p.ctx, p.db, p.slot, gaps, checkpoint.Wanted{All: true}))
		p.ok(p.store.Refilled(p.ctx, gaps, filledResult))
		old.wantGaps("filled by slot successor", "closed_note")
		p.save(checkpoint.Checkpoint{LSN: 0x300, Offsets: offsetMap{usersPartition: 20}})
		p.want(checkpoint.Successor{Slot: p.slot, LSN: 0x300})(checkpoint.SuccessorOf(p.ctx, p.db, old.slot, 0x100))
		p.want(checkpoint.Successor{})(checkpoint.SuccessorOf(p.ctx, p.db, old.slot, 0xff))

		p.ok(checkpoint.TakeBack(p.ctx, p.db, old.slot, 0x100, []string{p.slot}))
		old.wantEntries("", "event_id")
		p.ok(checkpoint.TakeBack(p.ctx, p.db, old.slot, 0x100, nil))
		old.wantEvent(1, row)
		p.ok(checkpoint.OthersSince(p.ctx, p.db, old.slot, oids, nil))
		old.wantOffsets("orders|3|10|10|10|10; users|5|20|20|20|20")
		old.wantCheckpoint("{}", "producers")

		// The positions of a slot mean nothing to a cursor.
		cursor := p.claimAs(p.dsn, "successor.poll")
		p.ok(checkpoint.TakeQuarantine(p.ctx, p.db, cursor.slot, []string{old.slot}, nil))
		cursor.wantEntries("e1|0/0|t", "event_id, commit_lsn, ordinal = id")
		p.want([]byte("piece"))(cursor.store.Parts(p.ctx, positionOf(cursor.event(1))))
	})

	p.step("neighbours", func(p *pinned) {
		oid, entry := p.newTable("shared", "(n int)")
		live, gone, remote := p.claimAs(p.dsn, "live"), p.claimAs(p.dsn, "gone"), p.claimAs(p.dsn, "remote")
		p.save(checkpoint.Checkpoint{LSN: 0x100, Tables: []string{entry}})
		live.save(checkpoint.Checkpoint{LSN: 0x200, Tables: []string{entry}, Publication: markOf(oid), Offsets: offsetMap{usersPartition: 20}})
		live.keep(refusedEvent(1, "a"), refusedEvent(2, "a"))
		live.noteGap(checkpoint.Gap{From: 0x80, To: 0x180, Reason: checkpoint.PublicationChanged})
		live.exec("select pg_create_logical_replication_slot($1, 'pgoutput', true)")
		defer live.exec("select pg_drop_replication_slot($1)")
		gone.save(checkpoint.Checkpoint{LSN: 0x300, Tables: []string{entry}})
		p.want("")(checkpoint.Elsewhere(p.ctx, p.db, p.slot))
		p.ok(remote.store.Save(p.ctx, checkpoint.Checkpoint{LSN: 0x400, KafkaCluster: "other", Tables: []string{entry}}, false))
		p.want("remote")(checkpoint.Elsewhere(p.ctx, p.db, p.slot))

		want := []checkpoint.Neighbour{{Slot: "gone", Dropped: true}, {Slot: "live", Events: 2}}
		p.want(want)(checkpoint.Neighbours(p.ctx, p.db, p.slot, []uint32{oid}, nil))
		p.want(want)(checkpoint.Neighbours(p.ctx, p.db, p.slot, nil, []string{"public.shared"}))
		p.want([]checkpoint.OtherSlot{{Slot: "live", Reads: true, Since: 0x180}, {Slot: "gone", Since: pglogrepl.LSN(1<<64 - 1)}})(p.store.OtherSlots(p.ctx, entry))
	})
}
