package checkpoint_test

import (
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
)

// newCursor inserts the slot's cursor, up to which the transactions before xid are published.
func (p *pinned) newCursor(outbox, xid string) {
	p.Helper()
	p.exec(`insert into walpost.poll_cursor (source, outbox, system_identifier, database_oid, done_snapshot)
		values ($1, $2, '7000', 0, ($3::text || ':' || $3::text || ':')::pg_snapshot)`, outbox, xid)
}

func TestPinnedCursors(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	p.step("busy.poll", func(p *pinned) {
		xid := p.newXID()
		snapshot := xid + ":" + xid + ":"
		idle := p.claimAs(p.dsn, "idle.poll")
		idle.newCursor("public.outbox", xid)
		p.newCursor("public.outbox", xid)
		p.claimAs(p.dsn, "without_cursor.poll")
		p.exec(`update walpost.poll_cursor set owner = 'instance', epoch = 3, mark_column = 'sent_at', window_end = array[done_snapshot, done_snapshot],
			lease_until = now() + interval '19 seconds' where source = $1`)
		p.want(&checkpoint.Cursor{Outbox: "public.outbox", Owner: "instance", Held: true, LeaseUntil: time.Now(), Windows: 2, Epoch: 3, Published: snapshot})(checkpoint.ReadCursor(p.ctx, p.db, p.slot))
		p.want([]string{"idle.poll"})(checkpoint.IdleCursors(p.ctx, p.db))
		p.want(&checkpoint.Cursor{Outbox: "public.outbox", Published: snapshot})(checkpoint.ReadCursor(p.ctx, p.db, idle.slot))
		p.want((*checkpoint.Cursor)(nil))(checkpoint.ReadCursor(p.ctx, p.db, "without_cursor.poll"))
		p.want([]checkpoint.Polled{{Source: p.slot, PublishedBefore: xid, Used: true, MarkColumn: "sent_at"}, {Source: idle.slot, PublishedBefore: xid}})(checkpoint.PollersOf(p.ctx, p.db, "public.outbox"))
		p.want([]checkpoint.Polled{})(checkpoint.PollersOf(p.ctx, p.db, "public.other"))
		p.want([]string{p.slot, idle.slot}, inAnyOrder)(checkpoint.Cursors(p.ctx, p.db))

		p.claimAs(p.dsn, "no_cursor")
		withoutCursors := p.connect(p.relayRole())
		p.want([]string{p.slot, idle.slot, "without_cursor.poll"}, inAnyOrder)(checkpoint.Cursors(p.ctx, withoutCursors))
		p.want([]string{})(checkpoint.IdleCursors(p.ctx, withoutCursors))

		p.store.Stay(p.query("select " + pg.ServerSQL))
		p.save(checkpoint.Checkpoint{LSN: 0x100})
		p.wantCheckpoint("0/100|"+xid+"|FFFFFFFF/FFFFFFFF|t", "lsn, published_before, next_lsn, written_by::xid = xmin")
		p.store.Stay("another server")
		if p.store.Keep(p.ctx, []checkpoint.Quarantined{refusedEvent(1, "a")}) == nil {
			p.Error("wrote to another server")
		}
	})

	p.step("anew.poll", func(p *pinned) {
		_, entry := p.newTable("outbox", "(n int)")
		p.save(checkpoint.Checkpoint{LSN: 0x100, Tables: []string{entry}})
		p.editCheckpoint("published_before = '9'")
		p.exec("with made as (select $1::text as source, '7000' as system_identifier, 512::bigint as position, '' as mark_column), " + checkpoint.AnewSQL())
		p.wantGaps("0/100|0/200|slot_moved|9|"+entry, "from_lsn, to_lsn, reason, published_before, tables[1]")
		p.wantCheckpoint("0/200", "lsn")
	})

	p.step("shares.poll.2of3", func(p *pinned) {
		shares := checkpoint.Shares("shares.poll", 3)
		p.keep(refusedEvent(1, "a"))
		p.want("")(checkpoint.Unfinished(p.ctx, p.db, shares[0]))
		p.want(p.slot)(checkpoint.Unfinished(p.ctx, p.db, "shares.poll.1of2"))
		p.want("")(checkpoint.Unfinished(p.ctx, p.db, "others.poll.1of2"))

		p.newCursor("public.shared", p.newXID())
		attend := func(w checkpoint.Worker, count, place int, rival checkpoint.Worker) {
			p.Helper()
			// A worker counts for WorkerSilence, and a lease for 20 seconds: neither may end in a slow run.
			p.exec("update walpost.poll_worker set seen_at = now() + interval '4 seconds'")
			p.exec("update walpost.poll_cursor set owner = 'owner', lease_until = now() + interval '19 seconds' where source = $1")
			p.want(checkpoint.Workers{Count: count, Place: place, Owners: []string{"", "owner", ""}, Rival: rival})(checkpoint.Attend(p.ctx, p.db, shares, w))
		}
		first, second := checkpoint.Worker{Instance: "first", Host: "host1", Topic: "template"}, checkpoint.Worker{Instance: "second", Host: "host2", Topic: "template"}
		attend(first, 1, 0, checkpoint.Worker{})
		attend(second, 2, 1, checkpoint.Worker{})
		attend(checkpoint.Worker{Instance: "third", Topic: "another"}, 1, 0, first)
		second.Excluded, second.Troubles = true, map[string]checkpoint.Trouble{p.slot: {Reason: "reason", Detail: "detail", Hint: "hint"}}
		attend(second, 2, 1, checkpoint.Worker{Instance: "third", Topic: "another"})
		attend(first, 1, 0, checkpoint.Worker{})
		p.want(checkpoint.Worker{Instance: "second", Host: "host2", Troubles: second.Troubles})(checkpoint.ReadWorker(p.ctx, p.db, "second"))
		p.ok(checkpoint.Depart(p.ctx, p.db, shares, "second"))
		p.wantRows("shares.poll.1of3|first; shares.poll.1of3|third", "select source, instance from walpost.poll_worker order by 2")
	})
}
