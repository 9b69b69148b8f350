package checkpoint_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit"
)

// noteGap records a gap and returns the newest open one.
func (p *pinned) noteGap(g checkpoint.Gap) checkpoint.Gap {
	p.Helper()
	p.ok(p.store.NoteGap(p.ctx, g))
	gaps := resultOf(p.store.Gaps(p.ctx))(p)
	return gaps[len(gaps)-1]
}

func (p *pinned) wantGaps(want, columns string) {
	p.Helper()
	p.wantRows(want, "select "+columns+" from walpost.gap where slot = $1 order by id")
}

func TestPinnedGaps(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	p.step("fields", func(p *pinned) {
		_, kept := p.newTable("kept", "(a int)")
		_, dropped := p.newTable("dropped", "(b int)")
		_, renamed := p.newTable("renamed", "(c int)")
		p.save(checkpoint.Checkpoint{LSN: 0x100, Tables: []string{kept, dropped, renamed}, LastTransactions: map[string]string{"public.kept": "5"}, Offsets: offsetMap{ordersPartition: 10}})
		before := p.newXID()
		p.editCheckpoint("deleted = 7, counted_in = 'period', deletes = true, published_before = $2", before)
		p.want(checkpoint.Gap{Slot: p.slot, Reason: checkpoint.SlotMissing, From: 0x100, PublishedBefore: before, Offsets: offsetMap{ordersPartition: 10}, LastTransactions: map[string]string{"public.kept": "5"}})(
			checkpoint.ForeseeGap(p.ctx, p.db, p.slot, "7000"))

		gap := p.noteGap(checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.SlotLost, Detail: "detail", PublishedBefore: p.newXID(), Tables: []string{"0 public.swapped"}})
		p.exec("drop table public.dropped; alter table public.renamed rename to former")
		p.exec("create table public.renamed (d int); create table public.namesake (a int)")
		p.save(checkpoint.Checkpoint{Offsets: offsetMap{ordersPartition: 11, usersPartition: 20}})
		p.want(int64(1))(checkpoint.RequestRefill(p.ctx, p.db, p.slot, []checkpoint.Gap{gap}, checkpoint.Wanted{From: pastDay(3)}))
		p.ok(p.store.Refilling(p.ctx, 8))
		want := checkpoint.Gap{
			ID: gap.ID, Slot: p.slot, From: 0x100, To: 0x200, Reason: checkpoint.SlotLost, Detail: "detail", PublishedBefore: before, NotedAt: time.Now(),
			Entries: []string{"0 public.swapped", kept, dropped, renamed}, Tables: []string{"public.kept", "public.dropped", "public.renamed"},
			Dropped: []string{"public.dropped"}, Replaced: []string{"public.swapped"}, Younger: []string{"public.renamed"}, Others: []string{"public.namesake"},
			LastTransactions: map[string]string{"public.kept": "5"}, Wanted: checkpoint.Wanted{From: pastDay(3)}, Asked: true, Requested: true, Read: 8,
			Deleted: new(int64(7)), CountedIn: "period", Deletes: true, Offsets: offsetMap{ordersPartition: 10, usersPartition: 20},
		}
		p.want([]checkpoint.Gap{want})(checkpoint.OpenGaps(p.ctx, p.db, p.slot))

		p.ok(p.store.RefillFailed(p.ctx, []checkpoint.Gap{gap}, failedResult("problem")))
		p.exec("update walpost.gap set deletes = false, dropped = true where slot = $1")
		want.Backfill = failedResult("problem")
		p.ok(p.db.QueryRow(p.ctx, "select backfill_at from walpost.gap where slot = $1", p.slot).Scan(&want.Backfill.At))
		want.Requested, want.Deletes, want.PartitionsDropped, want.To, want.Detail = false, false, true, 0x300, "later"
		p.equal(want, p.noteGap(checkpoint.Gap{From: 0x100, To: 0x300, Reason: checkpoint.SlotLost, Detail: "later"}))
		p.equal([]checkpoint.Gap{want}, p.load().Gaps)

		p.exec("update walpost.checkpoint set written_by = '3' where slot = $1")
		p.equal(true, resultOf(checkpoint.ForeseeGap(p.ctx, p.db, p.slot, "7000"))(p).Copied)
		copied := p.noteGap(checkpoint.Gap{From: 0x400, Reason: checkpoint.AnotherCluster})
		p.equal([]any{true, []string{"00 public.kept", "00 public.dropped", "00 public.renamed"}}, []any{copied.Copied, copied.Entries})
	})

	p.bothSources("closing", func(p *pinned) {
		before := p.newXID()
		first := p.noteGap(checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.SlotLost, PublishedBefore: before})
		second := p.noteGap(checkpoint.Gap{From: 0x300, To: 0x400, Reason: checkpoint.SlotMoved, PublishedBefore: before})
		p.equal(checkpoint.IsCursor(p.slot), first.Polled)
		p.wantPair([]string{}, pglogrepl.LSN(0x400))(checkpoint.AsideSince(p.ctx, p.db, p.slot, 0x200))
		p.ok(p.store.RequestAutoRefill(p.ctx))
		p.wantGaps("t; f", "requested_at is not null")
		p.ok(p.store.Refilled(p.ctx, []checkpoint.Gap{first, second}, filledResult))
		p.want(checkpoint.Closed{ClosedAs: "proven", ClosedNote: "proof", BackfillEvents: new(int64(1))})(checkpoint.LastClosed(p.ctx, p.db, p.slot))
		p.want(true)(checkpoint.CloseGap(p.ctx, p.db, p.slot, second.ID, checkpoint.ClosedGivenUp, "skipped"))
		p.want(false)(checkpoint.CloseGap(p.ctx, p.db, p.slot, second.ID, checkpoint.ClosedGivenUp, "again"))
		p.wantGaps("0/400|t|proven|proof; 0/400|t|given_up|skipped", "to_lsn, closed_by = session_user, closed_as, closed_note")

		p.exec("update walpost.gap set noted_at = $2, requested_at = $3, closed_at = $4 where slot = $1", pastDay(1), pastDay(2), pastDay(3))
		p.want([]checkpoint.Filled{{Noted: pastDay(1), From: pastDay(2), To: pastDay(3)}})(checkpoint.FilledGaps(p.ctx, p.db, p.slot))
		p.want([]checkpoint.GivenUp{{ID: second.ID, Noted: pastDay(1), By: p.db.Config().User, Reason: "skipped"}})(checkpoint.GivenUpSince(p.ctx, p.db, p.slot, pastDay(3)))
		p.want([]checkpoint.GivenUp{})(checkpoint.GivenUpSince(p.ctx, p.db, p.slot, pastDay(4)))
	})

	p.bothSources("known", func(p *pinned) {
		before := p.newXID()
		gap := checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.PublicationChanged, PublishedBefore: before, Tables: []string{"7 public.a"}, Only: true}
		added := gap
		added.NewTables, added.Offsets = true, offsetMap{usersPartition: 4}
		got := p.noteGap(added)
		p.equal([]any{true, true, true, added.Offsets}, []any{got.Only, got.NewTables, got.Requested, got.Offsets})
		p.want([]checkpoint.Gap{gap})(p.store.Unpublished(p.ctx, 0x100))
		p.want([]checkpoint.Gap{})(p.store.Unpublished(p.ctx, 0x200))
		later := gap
		later.From = 0x180
		p.want([]checkpoint.Gap{later})(p.store.Forgotten(p.ctx, []checkpoint.Gap{gap, later}))
		p.want(true)(p.store.Covered(p.ctx, gap))
		gap.To = 0x300
		p.want(false)(p.store.Covered(p.ctx, gap))
		p.noteGap(checkpoint.Gap{From: 0x100, To: 0x300, Reason: gap.Reason, PublishedBefore: before, Lengthened: true})
		p.noteGap(checkpoint.Gap{From: 0x500, To: 0x600, Reason: gap.Reason, PublishedBefore: before, Lengthened: true})
		p.wantGaps("0/100|0/300", "from_lsn, to_lsn")
	})

	p.bothSources("lost", func(p *pinned) {
		p.save(checkpoint.Checkpoint{LSN: 0x100, Offsets: offsetMap{ordersPartition: 10, usersPartition: 20}})
		p.ok(p.store.KeepTopicIDs(p.ctx, "kafka", map[string]string{"orders": "id1", "users": "id2"}))
		gap := p.noteGap(checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.KafkaLost, Lost: offsetMap{ordersPartition: 4}})
		p.equal([]any{1, offsetMap{ordersPartition: 4}}, []any{gap.Losses, gap.Offsets})
		p.wantOffsets("orders|3|4|4|4|4; users|5|20|20|20|20")
		p.want(map[string]string{"users": "id2"})(p.store.TopicIDs(p.ctx, "kafka"))
	})

	p.step("skip", func(p *pinned) {
		act := func() error { return nil }
		p.save(checkpoint.Checkpoint{LSN: 0x100, Publication: "{}", Tables: []string{"7 public.a"}})
		before, after := p.newXID(), p.newXID()
		p.editCheckpoint("published_before = $2", before)
		p.ok(checkpoint.SkipWAL(p.ctx, p.db, p.slot, 0x100, checkpoint.SkippedWAL{To: 0x200, Before: after, Reason: "reason", Detail: "detail", Because: "because", Ahead: 9}, act))
		p.wantGaps(`0/100|0/200|reason|detail|`+before+`|{"7 public.a"}|t|because`, "from_lsn, to_lsn, reason, description, published_before, tables, closed_by = session_user, closed_note")
		p.wantCheckpoint("0/200|"+after+"|{}|9|41", "lsn, published_before, publication, ahead, ahead_epoch")
		p.ok(checkpoint.SkipWAL(p.ctx, p.db, p.slot, 0x200, checkpoint.SkippedWAL{To: 0x300, Reason: checkpoint.Released, Detail: "open", Open: true, Dropped: true}, act))
		p.wantCheckpoint("0/300|"+after+"||9", "lsn, published_before, publication, ahead")

		p.noteGap(checkpoint.Gap{From: 0x300, Reason: checkpoint.SlotMissing, Detail: "no end"})
		p.ok(checkpoint.NewSlot(p.ctx, p.db, p.slot, "7001", 0x400))
		p.wantGaps("0/200|detail|"+before+"|f; 0/300|open|"+after+"|t; 0/400|no end|null|t", "to_lsn, description, published_before, closed_at is null")
		p.wantCheckpoint("0/400|7001", "lsn, system_identifier")
	})

	p.step("columns", func(p *pinned) {
		oid, _ := p.newTable("wide", "(a int, b int)")
		xid := uint32(resultOf(strconv.ParseUint(p.newXID(), 10, 64))(p))
		p.exec("alter table public.wide add c int")
		p.want(true)(p.store.LeftOut(p.ctx, xid, oid, 1))
		p.want(false)(p.store.LeftOut(p.ctx, xid, oid, 2))
	})
}

func TestPinnedDeletions(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	p.step("count", func(p *pinned) {
		oid, entry := p.newTable("counted", "(n int) partition by list (n); create table public.counted_1 partition of public.counted default")
		testkit.Exec(p, p.dsn, "insert into counted select generate_series(1, 7)", "delete from counted") // a session reports when it ends
		testkit.Await(p.T, "the server has counted", func() bool { return resultOf(p.store.Deleted(p.ctx, []uint32{oid}))(p).Rows == 7 })
		p.ok(checkpoint.SaveCleaned(p.ctx, p.db, "public.counted", []*checkpoint.Cleaned{{Counted: 2}}))
		p.exec("update walpost.cleaned set last_at = now() + interval '1 hour'") // stays recent in a slow run
		p.save(checkpoint.Checkpoint{LSN: 0x100, Tables: []string{entry}})
		p.editCheckpoint("parts = '[]'")
		p.noteGap(checkpoint.Gap{From: 0x100, Reason: checkpoint.SlotLost})

		application := testkit.Connect(p, p.dsn)
		testkit.ExecOn(p, application, "begin")
		d := resultOf(p.store.Deleted(p.ctx, nil))(p)
		old := strings.HasPrefix(p.db.PgConn().ParameterStatus("server_version"), "14")
		p.equal(checkpoint.Deletions{
			Rows: 5, Cleaned: 2, ByTable: map[uint32]checkpoint.Deletions{oid: {Rows: 5, Cleaned: 2}}, ByOthers: true,
			Lately: true, Delayed: old, In: d.In, Parts: d.Parts, At: d.At, Busy: d.Busy, Running: d.Running,
		}, d)
		p.equal(true, strings.HasPrefix(d.In, p.query("select oid || ' 00000001 ' from pg_database where datname = current_database()")) && d.At > 0)
		p.equal(fmt.Sprint(application.PgConn().PID()), d.StillBusy(d.Busy))
		p.equal(false, d.Ended(d.Running))
		p.wantCheckpoint("public.counted_1|public.counted|"+d.Parts, "parts -> 0 ->> 'Name', parts -> 0 ->> 'Parent', parts")
		p.wantGaps("t", "deletes")

		d.Newest = map[string]stored.LastRow{"public.counted": {Number: 4}}
		p.ok(p.store.KeepDeleted(p.ctx, d))
		p.wantCheckpoint("5|"+d.In+fmt.Sprintf(`|t|f|t|{%d}|4`, oid), "deleted, counted_in, deletes, dropped, deletion_counted, counted_tables, last_rows -> 'public.counted' ->> 'number'")
		p.want("")(checkpoint.DeletedSinceCheckpoint(p.ctx, p.db, p.slot))
		p.ok(checkpoint.NoteUnpublished(p.ctx, p.db, p.slot, 3))
		p.wantGaps("-3", "deleted")
		p.want("3 rows were deleted since the last checkpoint")(checkpoint.DeletedSinceCheckpoint(p.ctx, p.db, p.slot))
		p.ok(p.store.KeepDeleted(p.ctx, checkpoint.Deletions{Parts: "[]"}))
		p.wantCheckpoint("[]|t", "parts, dropped")

		withoutLedger := resultOf(p.newStore(p.relayRole("cleaned"), p.slot).Deleted(p.ctx, nil))(p)
		p.equal([]any{int64(7), int64(0), false}, []any{withoutLedger.Rows, withoutLedger.Cleaned, withoutLedger.Lately})

		cursor := p.claimAs(p.dsn, "count.poll")
		cursor.save(checkpoint.Checkpoint{Tables: []string{entry}})
		polled := resultOf(cursor.store.Deleted(p.ctx, nil))(p)
		p.equal([]any{int64(5), d.Parts, pglogrepl.LSN(1<<64 - 1)}, []any{polled.Rows, polled.Parts, polled.At})
		p.ok(cursor.store.KeepDeleted(p.ctx, polled))
		cursor.wantCheckpoint("5|"+polled.In, "deleted, counted_in")
	})

	p.step("partitions", func(p *pinned) {
		_, entry := p.newTable("split", "(n int) partition by list (n)")
		for n, name := range []string{"cleaned", "detached", "dropped", "truncated", "vacuumed"} {
			p.exec(fmt.Sprintf("create table public.%s partition of public.split for values in (%d); insert into public.split values (%[2]d)", name, n))
		}
		p.save(checkpoint.Checkpoint{LSN: 0x100, Tables: []string{entry}})
		unknown := p.noteGap(checkpoint.Gap{From: 0x80, Reason: checkpoint.SlotLost})
		p.ok(p.store.KeepDeleted(p.ctx, resultOf(p.store.Deleted(p.ctx, nil))(p)))
		gap := p.noteGap(checkpoint.Gap{From: 0x100, Reason: checkpoint.SlotLost, PublishedBefore: p.newXID()})
		p.ok(checkpoint.SaveCleaned(p.ctx, p.db, "public.split", []*checkpoint.Cleaned{{}}))
		p.ok(checkpoint.NoteDropped(p.ctx, p.db, "public.split", "public.cleaned"))
		p.exec("drop table public.cleaned, public.dropped; alter table public.split detach partition public.detached; truncate public.truncated")
		p.exec("vacuum full public.vacuumed")
		want := []checkpoint.GonePartition{
			{Gap: unknown.ID}, {Gap: gap.ID, Name: "public.cleaned", Parent: "public.split", Cleaned: true}, {Gap: gap.ID, Name: "public.detached", Parent: "public.split", Detached: true},
			{Gap: gap.ID, Name: "public.dropped", Parent: "public.split"}, {Gap: gap.ID, Name: "public.truncated", Parent: "public.split", Emptied: true},
		}
		p.want(want)(p.store.GonePartitions(p.ctx, nil))
		p.exec("grant select on public.split to public")
		want[1].Cleaned = false
		p.want(want)(p.newStore(p.relayRole("cleaned"), p.slot).GonePartitions(p.ctx, nil))
	})

	p.step("released", func(p *pinned) {
		_, entry := p.newTable("emptied", "(n int, payload text); insert into public.emptied values (1)")
		p.save(checkpoint.Checkpoint{LSN: 0x100, Tables: []string{entry}})
		p.ok(p.store.KeepDeleted(p.ctx, resultOf(p.store.Deleted(p.ctx, nil))(p)))
		gap := checkpoint.Gap{From: 0x100, Reason: checkpoint.Released, PublishedBefore: p.newXID()}
		p.exec("vacuum full public.emptied")
		p.want("")(checkpoint.NoteReleased(p.ctx, p.db, p.slot, gap))
		p.exec("truncate public.emptied")
		gap.From = 0x200
		p.want("public.emptied may have been truncated since the last checkpoint")(checkpoint.NoteReleased(p.ctx, p.db, p.slot, gap))
		p.wantGaps("0/100", "from_lsn")
	})
}
