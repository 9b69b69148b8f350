package checkpoint

import (
	"cmp"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/pg/stored"
)

// Gap is a range of the WAL whose events may be missing in Kafka. It stays open until a backfill has published them,
// or an operator gives them up with a reason (I9).
type Gap struct {
	ID   int64
	Slot string
	// From is the position up to which everything is published.
	From pglogrepl.LSN
	// To is where the stream resumes, or zero while it does not.
	To pglogrepl.LSN
	// Reason is one of the constants below, and Detail a sentence for people.
	Reason string
	Detail string
	// KafkaBefore and KafkaAfter are the ids of the two clusters of an another_kafka gap.
	KafkaBefore, KafkaAfter string
	// Tables are the names of the affected tables. NoteGap takes entries of the form "oid schema.name" here, and adds
	// the checkpoint's.
	Tables []string
	// Entries are the tables in their stored form, in a gap that was read.
	Entries []string
	// Dropped are those of Tables that no longer exist, so that their unpublished rows are lost.
	Dropped []string
	// Only limits the gap to the tables that NoteGap is given.
	Only bool
	// OfPartition limits such a gap to one partition. Tables has the outbox table and then the partition.
	OfPartition bool
	// Manual keeps the relay from backfilling the gap without an operator, because its rows may be history.
	Manual bool
	// NewTables marks tables that were created while the slot was in use, and joined the publication late. None of
	// their rows is published, so NoteGap also requests the backfill.
	NewTables bool
	// Replaced are outbox names that another table had for a while. Its rows are not in the outbox. NoteGap takes
	// these names in Tables, with the OID 0.
	Replaced []string
	// Younger are outbox names that belong to an unknown table, which did not take the name directly from a known one.
	// A table that no longer exists may have had the name in between.
	Younger []string
	// Others are tables that may have had an outbox's name, and that walpost does not read.
	Others []string
	// LastTransactions and LastRows were published last before the gap, by table.
	LastTransactions map[string]string
	LastRows         map[string]stored.LastRow
	// Copied reports that the tables have come from a dump since the gap began.
	Copied bool
	// Wanted are the rows that an operator has chosen. See RequestRefill.
	Wanted Wanted
	// Asked reports that an operator has requested the backfill, which may therefore take longer.
	Asked bool
	// Deleted is the count of deleted rows before the gap, in the period of the statistics that CountedIn names. It is
	// nil if there was no count. See DeletedSince.
	Deleted   *int64
	CountedIn string
	// CountedTables are the tables whose deletions Deleted includes, or nil if they are not known.
	CountedTables []uint32
	// Deletes reports that something other than walpost deleted rows before or during the gap, or that a reset of the
	// statistics before it may have hidden that.
	Deletes bool
	// PartitionsDropped reports that partitions were dropped before the gap, also by walpost's cleanup.
	PartitionsDropped bool
	// PublishedBefore is a transaction id, or empty: what older transactions wrote is not missing.
	PublishedBefore string
	NotedAt         time.Time

	// Messages reports that the events were logical messages, which no backfill can read. It is not stored: see OfMessages.
	Messages bool
	// Polled reports that the relay polls, so that only an operator can fill the gap.
	Polled bool
	// Marks names the mark column of a polled table. It is not stored.
	Marks Marks
	// Apart reports that an operator must decide on each open gap separately.
	Apart bool

	// Promoted reports that the slot was found ahead of the checkpoint after a failover. Only Checkpoint.Advanced stores it.
	Promoted bool
	// PromotedIn is the period of the statistics that has counted the deleted rows since that failover, or empty if none is known.
	PromotedIn string

	// Lengthened makes NoteGap move the end of an open gap, and never insert one.
	Lengthened bool

	// Requested reports that a backfill is pending. The relay runs it before it streams. Backfill is how the last one ended.
	Requested bool
	Backfill  Backfill
	// Read is how many rows the backfill has read so far.
	Read int64
	// Offsets precede all records of the transactions from PublishedBefore on. NoteGap defaults to the checkpoint's.
	Offsets map[Partition]int64
	// Lost are partitions that have lost records, with the offsets at which their remaining ones begin. NoteGap adds
	// them to the open gap, and the next deduplication scan starts there.
	Lost map[Partition]int64
	// Losses is how many such entries the gap had when it was read. A partition can have several.
	Losses int
}

// The reasons of gaps.
const (
	SlotMissing        = "slot_missing"        // the slot was dropped, or a promoted or restored server lacks it
	SlotLost           = "slot_lost"           // the server invalidated the slot
	SlotMoved          = "slot_moved"          // something other than walpost recreated or advanced the slot
	PublicationChanged = "publication_changed" // the stream left out rows for a while
	AnotherCluster     = "another_cluster"     // the database came from a dump
	AnotherKafka       = "another_kafka"       // earlier events went to another Kafka cluster
	KafkaLost          = "kafka_lost"          // Kafka has lost records that it acknowledged
	Upgraded           = "upgraded"            // pg_upgrade did not keep the slot
	TableUnknown       = "table_unknown"       // the publication has a table that looks like an outbox and is not configured
	Released           = "released"            // the guard gave up the slot's WAL
	OldPrimary         = "old_primary"         // a former primary has commits that this server lacks
	CheckpointMissing  = "checkpoint_missing"  // walpost's tables were dropped, including the quarantine
	RowsDeleted        = "rows_deleted"        // rows of a polled table were deleted before the relay read them
)

// Wanted is an operator's choice of the rows to backfill. The zero value selects those not known to be published.
type Wanted struct {
	From time.Time // the rows written since then
	All  bool
}

// Marks names the column in which a polled table records when each row was published. Both names are quoted for SQL.
type Marks struct{ Table, Column string }

// OfMessages sets Messages in each of the gaps, and returns them.
func OfMessages(gaps []Gap) []Gap {
	for i := range gaps {
		gaps[i].Messages = true
	}
	return gaps
}

// Anew returns what NoteGap needs to record g in a database that has lost it.
func (g Gap) Anew() Gap {
	anew := Gap{From: g.From, To: g.To, Reason: g.Reason, Detail: g.Detail, KafkaBefore: g.KafkaBefore, KafkaAfter: g.KafkaAfter,
		PublishedBefore: g.PublishedBefore, NotedAt: g.NotedAt, Polled: g.Polled, Marks: g.Marks}
	for _, name := range g.Replaced {
		anew.Tables = append(anew.Tables, stored.Table{Name: name, Replaced: true}.String())
	}
	if g.Reason == KafkaLost {
		anew.Lost = g.Offsets
	}
	if g.Reason == TableUnknown || g.limitedToTables() { // other gaps get their tables from the checkpoint
		anew.Tables, anew.Only, anew.NewTables = g.Entries, true, g.NewTables
		anew.OfPartition = g.OfPartition
		anew.Manual = g.Manual
	}
	return anew
}

// Same reports whether two values describe one gap. Gaps that are limited to tables must have the same ones, unless one
// only moves the end.
func (g Gap) Same(other Gap) bool {
	switch {
	case g.From != other.From || g.Reason != other.Reason:
		return false
	case g.Reason != PublicationChanged:
		return true
	case (g.PublishedBefore == "") != (other.PublishedBefore == ""):
		return false
	case g.Lengthened || other.Lengthened:
		return true
	case g.limitedToTables() && other.limitedToTables():
		return slices.Equal(g.TableNames(), other.TableNames()) && (g.ID != 0 || other.ID != 0 || slices.Equal(g.Tables, other.Tables)) // unstored ones have OIDs
	}
	return g.Only == other.Only
}

// Unpublished reports whether the gap covers a change of the publication at a position, for all the given tables. The
// stream may then resume after the gap.
func (g Gap) Unpublished(at pglogrepl.LSN, tables []string) bool {
	if g.Reason != PublicationChanged || g.OfPartition || at < g.From || at >= g.To {
		return false
	}
	names := g.TableNames()
	return !g.limitedToTables() || !slices.ContainsFunc(tables, func(table string) bool { return !slices.Contains(names, table) })
}

// Partition returns the OID of the partition to which a stored gap is limited, or zero. A dump voids the OID.
func (g Gap) Partition() uint32 {
	if !g.OfPartition || len(g.Entries) < 2 {
		return 0
	}
	partition, _ := stored.ParseTable(g.Entries[1])
	return partition.OID
}

// PartitionsOf returns the partitions of some stored gaps, or nil if one of the gaps is not limited to a partition.
func PartitionsOf(gaps []Gap) (oids []uint32) {
	for _, g := range gaps {
		if g.Partition() == 0 {
			return nil
		}
		oids = append(oids, g.Partition())
	}
	return oids
}

func (g Gap) limitedToTables() bool { return g.Only || g.OfAnyAge() }

// TableNames returns Tables without the OIDs that they have until the gap is stored.
func (g Gap) TableNames() (names []string) {
	for _, entry := range g.Tables {
		names = append(names, stored.TableName(entry))
	}
	return names
}

// FromDump reports whether the tables have come from a dump, and so have other OIDs than when the gap began.
func (g Gap) FromDump() bool { return g.Copied || stored.KindOf(g.Reason).FromDump }

// Unconfigured reports whether a table's rows are still skipped because it is not configured. Such a gap has no end.
func (g *Gap) Unconfigured() bool { return g.Reason == TableUnknown && g.To == 0 }

// OutOfReach reports whether the events are in no table that the relay reads, so that it cannot backfill them.
func (g Gap) OutOfReach() bool { return g.Unconfigured() || stored.KindOf(g.Reason).OtherServer }

// Refillable reports whether the relay backfills the gap without an operator: the affected rows are known, and nobody
// can have skipped them on purpose, as by advancing the slot.
//
// The other gaps wait for "walpost recover". With another_kafka and kafka_lost, the cluster or topic may be new on
// purpose. With another_cluster, checkpoint_missing and a newly configured table, nothing shows which rows are old.
// The events of old_primary are on another server.
func (g *Gap) Refillable() bool {
	rowsKnown := g.To > 0 && g.PublishedBefore != ""
	return stored.KindOf(g.Reason).Automatic && rowsKnown && !g.Manual && !g.Requested && !g.Backfill.Ended()
}

// OfAnyAge reports whether rows of any age in the gap's own tables may be unpublished, as in a newly configured table.
func (g Gap) OfAnyAge() bool {
	return g.PublishedBefore == "" && (g.Reason == PublicationChanged || g.Reason == TableUnknown) && len(g.Tables)+len(g.Dropped) > 0
}

// HoldsTopics reports whether new events of the gap's topics wait in quarantine, if kafka.on_lost_records asks for that:
// Kafka has lost records, and no backfill has published for the gap. One that ended in a doubt counts as published.
func (g Gap) HoldsTopics() bool {
	return stored.KindOf(g.Reason).WasPublished && !g.Backfill.Published
}

// NeedsReplay reports whether another backfill would publish nothing, because the rows are routed to other topics.
func (g Gap) NeedsReplay() bool { return g.Backfill.Outcome == NeedsReplay }

// needSeparateDecisions reports whether an operator may want to fill only some of the gaps. A topic or cluster can be
// new on purpose, and its backfill would publish years of rows.
func needSeparateDecisions(gaps []Gap) bool {
	fillable := slices.DeleteFunc(slices.Clone(gaps), Gap.OutOfReach)
	return len(fillable) > 1 && slices.ContainsFunc(fillable, func(g Gap) bool { return stored.KindOf(g.Reason).WasPublished })
}

// MissingOf returns OldestOf the gaps that affect a table, and whether there are any.
func MissingOf(gaps []Gap, table string) (xid string, some bool) {
	gaps = slices.DeleteFunc(slices.Clone(gaps), func(g Gap) bool { return (g.OfAnyAge() || g.OfPartition) && !slices.Contains(g.Tables, table) })
	return OldestOf(gaps), len(gaps) > 0
}

// OldestOf returns the oldest transaction whose rows may be missing, or "" if rows of any age may be.
func OldestOf(gaps []Gap) (xid string) {
	for i, g := range gaps {
		// Without leading zeros, the longer number is the larger one.
		if i == 0 || cmp.Or(cmp.Compare(len(g.PublishedBefore), len(xid)), cmp.Compare(g.PublishedBefore, xid)) < 0 {
			xid = g.PublishedBefore
		}
	}
	return xid
}
