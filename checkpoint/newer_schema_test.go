package checkpoint_test

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
)

// rowIdentity has an expression for each table that names a row and survives its moves.
var rowIdentity = map[string]string{
	"checkpoint":        "slot",
	"checkpoint_offset": "concat_ws('/', slot, topic, partition)",
	"cleaned":           "source_table",
	"gap":               "id",
	"hold":              "id",
	"kafka_only":        "event_id",
	"maintenance":       "slot",
	"operator_log":      "id",
	"poll_cursor":       "source",
	"poll_worker":       "instance",
	"quarantine":        "coalesce(number, id)",
	"quarantine_part":   "md5(data)",
	"readers":           "slot",
	"replay":            "run",
}

// readLater returns the column later of every row, by table and identity.
func (p *pinned) readLater() map[string]string {
	var selects []string
	for table, identity := range rowIdentity {
		selects = append(selects, "select '"+table+" ' || "+identity+", later from walpost."+table)
	}
	var values map[string]string
	p.ok(p.db.QueryRow(p.ctx, "select jsonb_object_agg(k, v) from ("+strings.Join(selects, " union all ")+") r (k, v)").Scan(&values))
	return values
}

// fillLater sets the column later of every row to the row's key in readLater.
func (p *pinned) fillLater() {
	var updates []string
	for table, identity := range rowIdentity {
		set := "later = '" + table + " ' || " + identity
		if table == "checkpoint" {
			set += ", written_by = pg_current_xact_id()"
		}
		updates = append(updates, "update walpost."+table+" set "+set)
	}
	p.exec(strings.Join(updates, "; "))
}

// keepsLater checks that write changes the given table, leaves the column later of all existing rows as it is, and
// gives new rows the default.
func (p *pinned) keepsLater(table string, write func()) {
	p.Helper()
	p.fillLater()
	versions := "select array_agg(xmin::text order by xmin::text) from walpost." + table
	before, written := p.readLater(), p.query(versions)
	write()
	if p.query(versions) == written {
		p.Errorf("nothing was written to walpost.%s", table)
	}
	for row, got := range p.readLater() {
		want, existed := before[row]
		if !existed {
			want = "default"
		}
		if got != want {
			p.Errorf("%s: the unknown column is %q, want %q", row, got, want)
		}
	}
}

// TestNewerSchemaKeepsUnknownColumns: after a rollback, a relay works on the tables of a later release. It must not
// reset the columns that it does not know.
func TestNewerSchemaKeepsUnknownColumns(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	tables := strings.Split(p.query("select tablename from pg_tables where schemaname = 'walpost'"), "; ")
	p.equal(tables, slices.Collect(maps.Keys(rowIdentity)), inAnyOrder)
	for _, table := range tables {
		p.exec("alter table walpost." + table + " add column later text not null default 'default'")
	}

	p.step("moves", func(p *pinned) {
		again := func(n int, value []byte) {
			q := topicEvent(n, "a")
			q.Again, q.Value = true, value
			p.keep(q)
		}
		p.keepsLater("quarantine", func() { p.keep(topicEvent(3, "a"), backfilled(topicEvent(6, "a")), backfilled(topicEvent(7, "a"))) })
		p.keepsLater("quarantine", func() { again(2, []byte("small")) })
		p.keepsLater("quarantine", func() { again(1, make([]byte, 3<<20)) })
		p.keepsLater("quarantine", func() {
			read, placed := backfilled(topicEvent(6, "a")), topicEvent(7, "a")
			read.There, placed.There = p.event(6).ID, p.event(7).ID
			p.keep(backfilled(topicEvent(5, "a")), read, placed)
		})
		p.wantEntries("e7; e1; e2; e3; e5; e6", "event_id")
		p.keepsLater("quarantine", func() { p.ok(p.store.Reorder(p.ctx)) })
		p.wantRows("e1", "select event_id from walpost.quarantine where slot = $1 order by id limit 1")

		row := asRow(refusedEvent(8, ""))
		row.Unplaced = true
		p.keepsLater("quarantine_part", func() { p.ok(p.store.KeepPart(p.ctx, positionOf(row), 0, []byte("unplaced"))) })
		p.keepsLater("quarantine_part", func() { p.ok(p.store.KeepPart(p.ctx, positionOf(row), 0, []byte("unplaced"))) })
		p.keepsLater("quarantine_part", func() { p.keep(row) })
	})

	p.step("releases", func(p *pinned) {
		referred := topicEvent(4, "c")
		referred.Value = bytes.Repeat(referred.Value, 20)
		outbox := referred.Value
		p.store.UseOutbox(func(_ context.Context, _ *pgx.Conn, _ []string, each func(string, []byte)) error {
			each("e4", outbox)
			return nil
		}, true, func(err error) { p.Error(err) })
		p.keep(refusedEvent(1, "a"), behindEvent(2, "a"), topicEvent(3, "a"), referred, refusedEvent(5, "d"), refusedEvent(6, "e"))
		lost := checkpoint.ReplacedBefore{Quarantined: refusedEvent(5, "d")}
		for _, write := range []func(){
			func() { p.ok(p.store.SetTopicReason(p.ctx, "orders", "reason", failureWith("detail"))) },
			func() { outbox = nil; p.release(10) },
			func() { outbox = referred.Value; resultOf(p.store.Waiting(p.ctx, p.event(4).ID))(p) },
			func() { list, _ := p.release(1, "a"); p.keep(list...) },
			func() { p.release(1, "a"); p.ok(p.store.Unreleased(p.ctx, p.ids(1), time.Second)) },
			func() { p.release(1, "a"); p.ok(p.store.NotTried(p.ctx, p.ids(1), p.event(1).ID, failureWith("why"))) },
			func() { p.ok(p.store.TryAgain(p.ctx, "orders", 0)) },
			func() { p.release(1, "a"); p.ok(p.store.Published(p.ctx, p.ids(1), "sent")) },
			func() { p.ok(p.store.Orphans(p.ctx)) },
			func() { p.ok(p.store.Found(p.ctx, p.ids(2))) },
			func() { resultOf(p.store.NoteOvertaken(p.ctx, []checkpoint.Overtaken{{ID: p.event(6).ID}}))(p) },
			func() { p.discard(6) },
			func() { resultOf(checkpoint.Retry(p.ctx, p.db, p.slot, p.numbered(4, 6)))(p) },
			func() { resultOf(p.store.ReplaceAgain(p.ctx, []checkpoint.ReplacedBefore{lost}))(p) },
			func() { p.replace(5) },
			func() { p.publish("d") },
			func() { p.ok(checkpoint.ForgetChanged(p.ctx, p.db, "public.outbox", []string{"e5"})) },
			func() { p.ok(p.store.NoteReplaced(p.ctx, new(refusedEvent(7, "f")))) },
		} {
			p.keepsLater("quarantine", write)
		}
	})

	p.step("history", func(p *pinned) {
		oid, entry := p.newTable("outbox", "(n int) partition by list (n); create table public.outbox_1 partition of public.outbox default")
		p.keepsLater("checkpoint", func() {
			p.slot = "begun"
			resultOf(checkpoint.Begin(p.ctx, p.db, p.slot, "7000", func() (pglogrepl.LSN, error) { return 0x80, nil }))(p)
		})
		saved := checkpoint.Checkpoint{LSN: 0x100, Tables: []string{entry}, Publication: markOf(oid), Offsets: offsetMap{ordersPartition: 10}}
		for _, write := range []func(){
			func() { p.ok(checkpoint.NotePublication(p.ctx, p.db, p.slot, markOf(oid))) },
			func() { p.ok(checkpoint.NoteUndecided(p.ctx, p.db, p.slot)) },
			func() { p = p.claimAs(p.dsn, p.slot) },
			func() { p.save(saved) },
			func() { p.ok(p.store.Save(p.ctx, saved, true)) },
			func() {
				saved.Offsets[ordersPartition]++
				p.editCheckpoint("newer_before = null, shifted_at = null")
				p.save(saved)
			},
			func() { p.ok(p.store.NoteSnapshot(p.ctx, checkpoint.SnapshotDelivered)) },
			func() { p.ok(p.store.NoteUnpublished(p.ctx, []byte(`["a"]`))) },
			func() { resultOf(p.store.NoteTopic(p.ctx, "template"))(p) },
			func() { p.ok(p.store.NoteAdvanced(p.ctx, &checkpoint.Gap{From: 1})) },
			func() { p.ok(p.store.WaitedInVain(p.ctx, []string{"leader"})) },
			func() { p.ok(p.store.CompareTo(p.ctx, 0x100)) },
			func() { p.ok(p.store.Doubt(p.ctx, "why")) },
			func() { p.ok(checkpoint.MarkOriginal(p.ctx, p.db)) },
			func() { p.ok(p.store.KeepDeleted(p.ctx, resultOf(p.store.Deleted(p.ctx, nil))(p))) },
			func() { p.ok(checkpoint.PublishedByOther(p.ctx, p.db, p.slot, 0x100)) },
		} {
			p.keepsLater("checkpoint", write)
		}
		p.keepsLater("checkpoint_offset", func() { p.ok(p.store.KeepTopicIDs(p.ctx, "kafka", map[string]string{"orders": "id"})) })

		missing := checkpoint.Gap{From: 0x100, Reason: checkpoint.SlotMissing, PublishedBefore: p.newXID()}
		gaps := func() []checkpoint.Gap { return resultOf(p.store.Gaps(p.ctx))(p) }
		for _, write := range []func(){
			func() { p.noteGap(missing) },
			func() { p.noteGap(missing) },
			func() { p.ok(checkpoint.NewSlot(p.ctx, p.db, p.slot, "7000", 0x200)) },
			func() { p.ok(checkpoint.NoteUnpublished(p.ctx, p.db, p.slot, 1)) },
			func() { p.ok(p.store.RequestAutoRefill(p.ctx)) },
			func() { p.ok(p.store.Refilling(p.ctx, 1)) },
			func() { p.ok(p.store.RefillFailed(p.ctx, gaps(), failedResult("why"))) },
			func() { resultOf(checkpoint.RequestRefill(p.ctx, p.db, p.slot, gaps(), checkpoint.Wanted{}))(p) },
			func() { p.ok(p.store.Refilled(p.ctx, gaps(), filledResult)) },
			func() {
				p.noteGap(checkpoint.Gap{From: 0x200, Reason: checkpoint.KafkaLost, Lost: offsetMap{ordersPartition: 4}})
			},
			func() {
				resultOf(checkpoint.CloseGap(p.ctx, p.db, p.slot, gaps()[0].ID, checkpoint.ClosedGivenUp, "given up"))(p)
			},
			func() {
				p.ok(checkpoint.SkipWAL(p.ctx, p.db, p.slot, 0x200, checkpoint.SkippedWAL{To: 0x300, Reason: checkpoint.SlotMoved}, func() error { return nil }))
			},
		} {
			p.keepsLater("gap", write)
		}

		// A slot that takes another one's place inherits the column with the rows that it copies.
		row := asRow(refusedEvent(1, ""))
		p.ok(p.store.KeepPart(p.ctx, positionOf(row), 0, []byte("inherited")))
		p.keep(row)
		p.noteGap(checkpoint.Gap{From: 0x300, Reason: checkpoint.SlotMissing})
		p.fillLater()
		const inherited = `select later from walpost.checkpoint where slot = $1 union all select later from walpost.checkpoint_offset where slot = $1
			union all select later from walpost.gap where slot = $1 and closed_at is null union all select later from walpost.quarantine where slot = $1
			union all select later from walpost.quarantine_part where slot = $1 order by 1`
		want := p.query(inherited)
		p.want(p.slot)(checkpoint.CopyCheckpoint(p.ctx, p.db, "heir", "7000", []uint32{oid}, []string{"public.outbox"}, nil))
		heir := p.claimAs(p.dsn, "heir")
		heir.wantRows(want, inherited)
		heir.save(checkpoint.Checkpoint{Offsets: offsetMap{usersPartition: 20}})
		p.keepsLater("checkpoint_offset", func() { p.ok(checkpoint.OthersSince(p.ctx, p.db, p.slot, []uint32{oid}, nil)) })
		p.keepsLater("quarantine_part", func() { p.ok(checkpoint.TakeQuarantine(p.ctx, p.db, p.slot, []string{"heir"}, nil)) })
		p.keepsLater("quarantine_part", func() { p.ok(checkpoint.NewSlot(p.ctx, p.db, p.slot, "7001", 0x400)) })
		p.keepsLater("quarantine", func() { p.ok(checkpoint.MarkCopy(p.ctx, p.db, p.slot)) })
	})

	p.step("cursor.poll", func(p *pinned) {
		p.newCursor("public.outbox", p.newXID())
		p.keepsLater("checkpoint", func() { p.save(checkpoint.Checkpoint{LSN: 0x100}) })
		p.keepsLater("quarantine", func() { p.ok(checkpoint.TakeQuarantine(p.ctx, p.db, p.slot, []string{"releases"}, nil)) })
	})

	p.step("small_tables", func(p *pinned) {
		p.exec("select pg_create_logical_replication_slot('another_tool', 'pgoutput')")
		defer p.exec("select pg_drop_replication_slot('another_tool')")
		for table, write := range map[string]func(){
			"cleaned":      func() { p.ok(checkpoint.SaveCleaned(p.ctx, p.db, "public.outbox", []*checkpoint.Cleaned{{}})) },
			"maintenance":  func() { p.ok(checkpoint.StartMaintenance(p.ctx, p.db, p.slot, time.Hour, "", "")) },
			"operator_log": func() { p.ok(p.store.LogRouting(p.ctx, "instance", nil, nil)) },
			"replay":       func() { p.ok((&checkpoint.Replay{Run: "run", Selection: json.RawMessage("{}")}).Save(p.ctx, p.db)) },
			"hold": func() {
				resultOf(checkpoint.AddRetentionHold(p.ctx, p.db, checkpoint.RetentionHold{Tenant: "tenant"}))(p)
			},
			"poll_worker": func() {
				resultOf(checkpoint.Attend(p.ctx, p.db, []string{p.slot}, checkpoint.Worker{Instance: "instance"}))(p)
			},
			"readers": func() {
				_, _, err := checkpoint.ReadersConfirmed(p.ctx, p.db, p.slot)
				p.ok(err)
			},
		} {
			p.keepsLater(table, write) // inserts
			p.keepsLater(table, write) // updates, or appends
		}
		p.keepsLater("cleaned", func() { p.ok(checkpoint.NoteDropped(p.ctx, p.db, "public.outbox", "pg_class")) })
		p.keepsLater("maintenance", func() { resultOf(checkpoint.StopMaintenance(p.ctx, p.db, p.slot))(p) })
		p.keepsLater("kafka_only", func() { p.ok(p.store.NoteKafkaOnly(p.ctx, []checkpoint.KafkaOnly{{Events: 1, Uncertain: true}})) })
		p.keepsLater("kafka_only", func() { p.ok(checkpoint.ComparedKafkaOnly(p.ctx, p.db, p.slot, []string{})) })
		p.keepsLater("kafka_only", func() { p.ok(checkpoint.CloseKafkaOnly(p.ctx, p.db, p.slot, "because")) })
	})
}
