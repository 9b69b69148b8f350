package checkpoint_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
)

type offsetMap = map[checkpoint.Partition]int64

var (
	ordersPartition = checkpoint.Partition{Topic: "orders", Number: 3}
	usersPartition  = checkpoint.Partition{Topic: "users", Number: 5}
)

// save saves c with the history and the Kafka cluster of the claim.
func (p *pinned) save(c checkpoint.Checkpoint) {
	p.Helper()
	c.SystemID, c.Timeline, c.KafkaCluster = "7000", 1, "kafka"
	p.ok(p.store.Save(p.ctx, c, false))
}

func (p *pinned) load() *checkpoint.Checkpoint {
	p.Helper()
	return resultOf(p.store.Load(p.ctx))(p)
}

func (p *pinned) wantCheckpoint(want, columns string) {
	p.Helper()
	p.wantRows(want, "select "+columns+" from walpost.checkpoint where slot = $1")
}

func (p *pinned) wantOffsets(want string) {
	p.Helper()
	p.wantRows(want, "select topic, partition, log_offset, older_offset, newer_offset, first_offset from walpost.checkpoint_offset where slot = $1 order by 1, 2")
}

func markOf(oid uint32) string { return fmt.Sprintf(`{"Tables": [{"OID": %d}]}`, oid) }

func TestPinnedCheckpoint(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	p.step("hidden", func(p *pinned) {
		p.want(checkpoint.Hidden{})(p.store.Hidden(p.ctx))
		p.keep(refusedEvent(1, "a"))
		p.want(checkpoint.Hidden{Quarantine: true})(p.store.Hidden(p.ctx))
		p.save(checkpoint.Checkpoint{Offsets: offsetMap{ordersPartition: 10}})
		p.want(checkpoint.Hidden{Quarantine: true, History: true})(p.store.Hidden(p.ctx))
	})

	p.bothSources("fields", func(p *pinned) {
		want := checkpoint.Checkpoint{
			SystemID: "7001", Timeline: 2, LSN: 0x300, KafkaCluster: "other", Offsets: offsetMap{ordersPartition: 10, usersPartition: 20},
			Producers: []checkpoint.Producer{{ID: 4, Epoch: 6}}, Publication: "{}", Tables: []string{"7 public.a"}, Ahead: new(int64(8)),
			LastTransactions: map[string]string{"public.a": "9"}, Unpublished: new(time.Hour),
		}
		p.ok(p.store.Save(p.ctx, want, false))
		p.ok(p.store.Doubt(p.ctx, "a copy?"))
		p.ok(p.store.WaitedInVain(p.ctx, []string{"leader", stored.DeletedTopicPrefix + "users"}))
		p.ok(p.store.CompareTo(p.ctx, 0x400))
		p.want([]string{"orders", "users"}, inAnyOrder)(p.store.TopicsWithoutID(p.ctx, "other"))
		p.ok(p.store.KeepTopicIDs(p.ctx, "other", map[string]string{"orders": "id1"}))
		want.Advanced = &checkpoint.Gap{From: 0x500, To: 0x600, Reason: checkpoint.SlotMoved, PublishedBefore: "11", NotedAt: pastDay(1), Offsets: offsetMap{ordersPartition: 12}}
		p.ok(p.store.NoteAdvanced(p.ctx, want.Advanced))
		want.PublishedBefore = p.newXID()
		p.editCheckpoint("database_id = 'database', installation = 'installation', saved_at = $2, published_before = $3", pastDay(2), want.PublishedBefore)
		p.exec("update walpost.checkpoint_offset set older_offset = log_offset - 1 where slot = $1")

		want.Snapshot = checkpoint.SnapshotNone
		want.ExactEpoch = 41
		want.LastTransactions, want.Older, want.TopicIDs = nil, offsetMap{ordersPartition: 9, usersPartition: 19}, map[string]string{"orders": "id1"}
		want.SavedAt, want.Owner, want.Epoch, want.Original, want.DatabaseID, want.Installation = pastDay(2), "relay", 41, true, "database", "installation"
		want.InDoubt, want.Role, want.InVain, want.CompareTo = "a copy?", p.db.Config().User, []string{"leader", "topic users"}, 0x400
		for _, got := range []*checkpoint.Checkpoint{p.load(), resultOf(checkpoint.Read(p.ctx, p.db, p.slot))(p)} {
			*got.Unpublished = got.Unpublished.Truncate(time.Hour)
			p.equal(&want, got)
		}
		p.wantCheckpoint(`{"public.a": "9"}`, "last_transactions")
		p.want(want.TopicIDs)(p.store.TopicIDs(p.ctx, "other"))
		p.want(map[string]string{})(p.store.TopicIDs(p.ctx, "kafka"))
		p.want([]string{"users"})(p.store.TopicsWithoutID(p.ctx, "other"))
		p.want([]string{"users"})(checkpoint.ReadDeletedTopics(p.ctx, p.db, p.slot))
		p.want([]string{"orders", "users"}, inAnyOrder)(checkpoint.WrittenTopics(p.ctx, p.db, p.slot))
		p.want(want.PublishedBefore)(checkpoint.PublishedBefore(p.ctx, p.db, p.slot))
		p.ok(checkpoint.PublishedByOther(p.ctx, p.db, p.slot, 0x700))
		p.ok(checkpoint.MarkOriginal(p.ctx, p.db))
		p.ok(p.store.CompareTo(p.ctx, 0))
		p.ok(p.store.NoteAdvanced(p.ctx, nil))
		p.wantCheckpoint("0/700|{}||null|null|t", "lsn, producers, in_doubt, compare_to, advanced, written_by::xid = xmin")
		p.editCheckpoint("installation = ''")
	})

	p.bothSources("offsets", func(p *pinned) {
		p.save(checkpoint.Checkpoint{LSN: 0x200, Offsets: offsetMap{ordersPartition: 10, usersPartition: 20}, LastTransactions: map[string]string{"public.a": "5", "public.b": "6"}, Tables: []string{"7 public.a"}})
		p.editCheckpoint("newer_before = null, shifted_at = null")
		p.exec("update walpost.checkpoint_offset set newer_offset = 11 where slot = $1")
		p.save(checkpoint.Checkpoint{LSN: 0x100, Offsets: offsetMap{ordersPartition: 12}, Foreign: []checkpoint.Partition{usersPartition}, LastTransactions: map[string]string{"public.b": "8"}})
		p.wantOffsets("orders|3|12|11|12|10")
		p.wantCheckpoint(`0/200|{"public.a": "5", "public.b": "8"}|{"7 public.a"}|t`, "lsn, last_transactions, tables, newer_before is not null and shifted_at is not null")
		p.editCheckpoint("published_before = '9', next_before = '9'")
		p.ok(p.store.Save(p.ctx, checkpoint.Checkpoint{SystemID: "7000", OnlyKafkaChanged: true}, true))
		p.wantOffsets("")
		p.wantCheckpoint("0/200|9", "lsn, published_before")
		p.ok(p.store.Save(p.ctx, checkpoint.Checkpoint{SystemID: "7000", LSN: 0x100, Offsets: offsetMap{usersPartition: 2}}, true))
		p.wantOffsets("users|5|2|2|2|2")
		p.wantCheckpoint("0/100|{}|null", "lsn, last_transactions, published_before")
	})

	p.bothSources("claim", func(p *pinned) {
		p.slot = "new_" + p.slot
		of := checkpoint.Checkpoint{SystemID: "7002", Timeline: 3, KafkaCluster: "other", Ahead: new(int64(4))}
		p.store = p.newStore(p.dsn, p.slot)
		want := of
		want.Owner, want.Epoch, want.Snapshot = "first", 1, checkpoint.SnapshotNone
		p.want(&want, cmpopts.IgnoreFields(want, "Unpublished"))(p.store.Claim(p.ctx, of, "first"))
		p.wantCheckpoint("t", "counted_in <> ''")

		// A checkpoint from a dump loses its doubt, and its quarantine its positions.
		row := asRow(refusedEvent(1, ""))
		p.ok(p.store.KeepPart(p.ctx, positionOf(row), 0, []byte("piece")))
		p.keep(row)
		p.ok(p.store.NoteAdvanced(p.ctx, &checkpoint.Gap{From: 1}))
		p.ok(p.store.NoteGap(p.ctx, checkpoint.Gap{From: 1, To: 1 << 60, Reason: checkpoint.PublicationChanged}))
		p.exec("update walpost.checkpoint set written_by = '3' where slot = $1")
		resultOf(p.store.Claim(p.ctx, checkpoint.Checkpoint{SystemID: "7003", Timeline: 4, KafkaCluster: "third", Ahead: new(int64(5))}, "second"))(p)
		p.wantCheckpoint("7002|3|other|second|2|5|2|null", "system_identifier, timeline, kafka_cluster, owner, epoch, ahead, ahead_epoch, advanced")
		p.wantEntries("0/0|t", "commit_lsn, ordinal = id")
		p.want([]byte("piece"))(p.store.Parts(p.ctx, positionOf(p.event(1))))
		// The gap ends with this server's WAL, which does not limit the positions of a cursor.
		p.wantGaps(fmt.Sprint(checkpoint.IsCursor(p.slot)), "(to_lsn > pg_current_wal_insert_lsn())::text")
	})

	p.step("copy", func(p *pinned) {
		p.save(checkpoint.Checkpoint{LSN: 0x200, Offsets: offsetMap{ordersPartition: 10}, Producers: []checkpoint.Producer{{ID: 4}}})
		p.keep(refusedEvent(1, "a"))
		p.ok(p.store.NoteGap(p.ctx, checkpoint.Gap{From: 1, Reason: checkpoint.SlotLost}))
		p.ok(checkpoint.MarkCopy(p.ctx, p.db, p.slot))
		p.wantCheckpoint("0/0|{}|42|12|null", "lsn, producers, epoch, length(installation), saved_at")
		p.wantOffsets("")
		p.wantEntries("discarded|0/0|t|null|it is of the database that this is a copy of", "state, commit_lsn, ordinal = id, resolved_by, resolved_because")
		p.want([]checkpoint.Gap{})(p.store.Gaps(p.ctx))
		p.want(p.numbered(1).Numbers)(checkpoint.Retry(p.ctx, p.db, p.slot, p.numbered(1)))
	})

	p.step("begin", func(p *pinned) {
		oid, _ := p.newTable("begun", "(n int) partition by list (n); create table public.begun_1 partition of public.begun default")
		p.editCheckpoint("installation = 'zz', in_doubt = 'why'")
		p.slot = "begun"
		p.want(pglogrepl.LSN(0x300))(checkpoint.Begin(p.ctx, p.db, p.slot, "7004", func() (pglogrepl.LSN, error) { return 0x300, nil }))
		p.wantCheckpoint("7004|database|zz|why|t", "system_identifier, database_id, installation, in_doubt, published_before = next_before and counted_in <> ''")
		p.store = p.newStore(p.dsn, p.slot)
		p.equal(pglogrepl.LSN(0x300), p.load().Began)
		p.ok(checkpoint.NotePublication(p.ctx, p.db, p.slot, markOf(oid)))
		p.ok(checkpoint.NotePublication(p.ctx, p.db, p.slot, "{}"))
		p.wantCheckpoint("public.begun_1|public.begun", "parts -> 0 ->> 'Name', parts -> 0 ->> 'Parent'")
		p.ok(p.store.NoteUnpublished(p.ctx, []byte(`["a"]`)))
		p.ok(p.store.NoteUnpublished(p.ctx, []byte(`["a"]`)))
		p.want(fmt.Sprintf(`{"Tables": [{"OID": %d}], "Unpublished": ["a"]}`, oid))(checkpoint.Publication(p.ctx, p.db, p.slot))

		p.want(false)(checkpoint.Undecided(p.ctx, p.db, p.slot))
		p.ok(checkpoint.NoteUndecided(p.ctx, p.db, p.slot))
		p.want(true)(checkpoint.Undecided(p.ctx, p.db, p.slot))
		p.ok(p.store.NoteSnapshot(p.ctx, checkpoint.SnapshotDelivered))
		p.ok(checkpoint.NoteUndecided(p.ctx, p.db, p.slot))
		p.want(checkpoint.SnapshotDelivered)(p.store.Snapshot(p.ctx))

		p.slot = "scripted"
		p.exec(checkpoint.BeginSQL(p.slot))
		p.exec("select pg_create_logical_replication_slot($1, 'pgoutput', true)")
		p.exec(checkpoint.BeganSQL(p.slot))
		p.wantCheckpoint("database|t|t", `database_id, next_before = published_before and counted_in <> '' and system_identifier <> '',
			next_lsn = (select confirmed_flush_lsn from pg_replication_slots where slot_name = slot)`)
		p.exec("select pg_drop_replication_slot($1)")
	})

	p.step("running", func(p *pinned) {
		p.exec("select pg_create_physical_replication_slot($1, false, true)") // a temporary slot is active
		defer p.exec("select pg_drop_replication_slot($1)")
		p.want("")(checkpoint.KafkaInUse(p.ctx, p.db, p.slot))
		p.save(checkpoint.Checkpoint{LSN: 0x100, Unpublished: new(time.Hour)})
		p.want("kafka")(checkpoint.KafkaInUse(p.ctx, p.db, p.slot))
		p.wantPair(time.Now().Add(-time.Hour), true)(checkpoint.Late(p.ctx, p.db, p.slot))

		p.ok(p.store.Usable(p.ctx))
		p.wantRows("t", fmt.Sprintf("select '%s' between '0/1000'::pg_lsn and pg_current_wal_flush_lsn()", resultOf(p.store.WrittenUpTo(p.ctx))(p)))
		p.want(pglogrepl.LSN(0))(p.store.StandbysNeed(p.ctx))
		p.store.ReadsStandby(true)
		p.save(checkpoint.Checkpoint{LSN: 0x200})
		if p.store.Save(p.ctx, checkpoint.Checkpoint{LSN: 1 << 60}, false) == nil {
			p.Error("saved a position beyond the primary's WAL")
		}
	})

	p.bothSources("templates", func(p *pinned) {
		p.want((*checkpoint.TopicChange)(nil))(p.store.NoteTopic(p.ctx, "old"))
		p.save(checkpoint.Checkpoint{LSN: 0x100})
		change := &checkpoint.TopicChange{From: "old", To: "new", At: time.Now()}
		p.want(change)(p.store.NoteTopic(p.ctx, "new"))
		p.want((*checkpoint.TopicChange)(nil))(p.store.NoteTopic(p.ctx, "new"))
		p.want(change)(checkpoint.LastTopicChange(p.ctx, p.db, p.slot))
		p.want("new")(p.store.LastTopic(p.ctx))
		missing, forbidden := inTopic("missing", topicEvent(1, "a")), inTopic("forbidden", refusedEvent(2, "a"))
		missing.Reason, forbidden.Reason = "UNKNOWN_TOPIC_OR_PARTITION", "not_mappable"
		p.keep(missing, forbidden, topicEvent(3, "a"))
		p.want([]string{"forbidden", "missing"})(p.store.Misnamed(p.ctx, "old"))
		p.want([]string{"missing"})(p.store.Misnamed(p.ctx, "third"))
		p.want([]string{})(p.store.Misnamed(p.ctx, "new"))
	})

	p.step("privileges", func(p *pinned) {
		p.exec("revoke execute on function pg_walfile_name(pg_lsn) from public")
		dsn := p.relayRole()
		p.slot = "without_walfile"
		resultOf(checkpoint.Begin(p.ctx, p.connect(dsn), p.slot, "7000", func() (pglogrepl.LSN, error) { return 0x100, nil }))(p)
		before := p.newXID()
		p.editCheckpoint("next_before = $2", before)
		p = p.claimAs(dsn, p.slot)
		p.save(checkpoint.Checkpoint{LSN: 0x200})
		p.equal(before, p.load().PublishedBefore)
		d := resultOf(p.store.Deleted(p.ctx, nil))(p)
		d.Rows = 7
		p.ok(p.store.KeepDeleted(p.ctx, d))
		p.wantCheckpoint("7|"+d.In+"|t", "deleted, counted_in, counted_in <> ''")
		p.want("cannot determine how many rows were deleted since the last checkpoint")(checkpoint.DeletedSinceCheckpoint(p.ctx, p.connect(dsn), p.slot))
		p.claimAs(dsn, "without_begin").wantCheckpoint("t", "counted_in <> ''")

		withoutGaps := p.relayRole("gap")
		p.fails(checkpoint.ErrNoStore, p.newStore(withoutGaps, p.slot).Usable(p.ctx))
		p.want((*checkpoint.Checkpoint)(nil))(p.newStore(withoutGaps, "no_checkpoint").Load(p.ctx))
	})
}
