package checkpoint

import (
	"cmp"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/pg/stored"
)

// Gap is a range of the WAL from which committed events may be missing in Kafka.
// It is kept until it is closed: by publishing what is missing, or by an operator
// who gives it up with a reason (I9).
type Gap struct {
	ID   int64
	Slot string
	// From is the position up to which everything is published.
	From pglogrepl.LSN
	// To is where the stream goes on; zero while it does not.
	To pglogrepl.LSN
	// Reason is a short stable word, Detail a sentence.
	Reason string
	Detail string
	// Tables are the outbox tables at that time, as far as the checkpoint knew them.
	// NoteGap adds those that are given, each as "oid schema.name".
	Tables []string
	// Entries are the tables as they are kept, with their OIDs, where the gap was read.
	Entries []string
	// Dropped are those of them that do not exist any more: rows of them that waited
	// are nowhere.
	Dropped []string
	// Only says that the gap is of no other tables than those that NoteGap is given.
	Only bool
	// NewTables says that these tables were created while the slot was in use, and joined the publication late. All their
	// rows are events that nobody has published, so NoteGap also requests the backfill.
	NewTables bool
	// Replaced are names that other tables than the outbox had for a while: what was written to
	// them is not in the outbox. NoteGap takes them among Tables, with the OID 0.
	Replaced []string
	// Younger are names that a table has which is none of Tables, and did not take the name from
	// one of them: others may have had it in between, and are gone.
	Younger []string
	// Others are tables that may have had the name of an outbox table, and that walpost does not read. See namesakesSQL.
	Others []string
	// Recent are transactions whose events were published last before the gap was noted, and rows
	// up to which everything was: see Checkpoint.Recent.
	Recent []string
	// Copied says that the tables came from a dump since.
	Copied bool
	// Wanted is what an operator wants of it: see RequestRefill.
	Wanted Wanted
	// Asked says that an operator has requested a refill, and has time for it.
	Asked bool
	// Deleted is how many rows had been deleted from the tables before it, in the life of the
	// server's statistics that CountedIn names: see DeletedSince. Nil: none was counted.
	Deleted   *int64
	CountedIn string
	// Deletes says that the application, or an operator, has deleted rows before it, or while it was open. It is
	// also set if the server's statistics were reset before it, which may have hidden a deletion.
	Deletes bool
	// PartitionsDropped says that partitions are gone that were there before, also by walpost's cleanup.
	PartitionsDropped bool
	// PublishedBefore is a transaction id: what older transactions wrote is not
	// missing. Empty: not known.
	PublishedBefore string
	NotedAt         time.Time

	// Messages says that the events were logical messages: no table has them, and nothing fills the
	// gap. The table does not have this: the reader sets it by OfMessages.
	Messages bool
	// Polled says that the relay polls: then only an operator fills the gap.
	Polled bool
	// Marks are those of the rows that are polled, if they have any. The reader sets them by OfMarks.
	Marks Marks
	// Apart says that an operator decides on each open gap by itself: see apart.
	Apart bool

	// Lengthened says that NoteGap is only to move the end of a gap that is open.
	Lengthened bool

	// Requested says that an operator wants it refilled from the table: the relay does
	// that before it streams. Problem is why it could not.
	Requested bool
	Problem   string
	// Read is how many rows the relay has looked at so far, while it refills.
	Read int64
	// Offsets are older than the gap: what was published of the transactions from
	// PublishedBefore on lies after them. NoteGap takes those of now, where none are given.
	Offsets map[Partition]int64
	// Lost are partitions that have lost what they had, with the offsets at which what they have
	// since begins. NoteGap adds them to those of an open gap, and a successor reads from there.
	Lost map[Partition]int64
	// Losses is how many of these were added up to when the gap was read. A partition can be among them twice.
	Losses int
}

// Wanted says which rows an operator wants to be published for a gap. Zero: those that nothing tells
// of as published.
type Wanted struct {
	From time.Time // when the first one was written
	All  bool
}

// Anew is the gap as NoteGap takes it, for a database that does not have it.
func (g Gap) Anew() Gap {
	anew := Gap{From: g.From, To: g.To, Reason: g.Reason, Detail: g.Detail, PublishedBefore: g.PublishedBefore, NotedAt: g.NotedAt, Polled: g.Polled, Marks: g.Marks}
	for _, name := range g.Replaced {
		anew.Tables = append(anew.Tables, stored.Table{Name: name, Replaced: true}.String())
	}
	if g.Reason == KafkaLost {
		anew.Lost = g.Offsets
	}
	if g.Reason == TableUnknown || g.ofItsTables() { // the others' are in the checkpoint
		anew.Tables, anew.Only, anew.NewTables = g.Entries, true, g.NewTables
	}
	return anew
}

// Marks are in a column that has the time when a row was published. Without one, a row is published.
type Marks struct{ Table, Column string } // as SQL has them

// OfMarks says of gaps that the rows have marks.
func OfMarks(gaps []Gap, marks Marks) []Gap {
	for i := range gaps {
		gaps[i].Marks = marks
	}
	return gaps
}

// OfMessages says of gaps that the events were logical messages.
func OfMessages(gaps []Gap) []Gap {
	for i := range gaps {
		gaps[i].Messages = true
	}
	return gaps
}

// FromDump says that the tables are not those of the time when the gap began, and have other OIDs.
func (g Gap) FromDump() bool { return g.Copied || stored.KindOf(g.Reason).FromDump }

// Unconfigured says that rows of a table are skipped, because it is not configured.
// The gap has no end as long as that is so.
func (g *Gap) Unconfigured() bool { return g.Reason == TableUnknown && g.To == 0 }

// OutOfReach says that the events are in no table that the relay reads. So it cannot fill the gap.
func (g Gap) OutOfReach() bool { return g.Unconfigured() || stored.KindOf(g.Reason).OtherServer }

// The reasons of gaps.
const (
	SlotMissing        = "slot_missing"        // dropped, or not on the server that was promoted or restored
	SlotLost           = "slot_lost"           // invalidated by the server
	SlotMoved          = "slot_moved"          // created again, or advanced, by something else than walpost
	PublicationChanged = "publication_changed" // rows were left out of the stream for a while
	AnotherCluster     = "another_cluster"     // copied by a dump
	AnotherKafka       = "another_kafka"       // published to a Kafka cluster that is not the one of now
	KafkaLost          = "kafka_lost"          // Kafka does not have any more what it had acknowledged
	Upgraded           = "upgraded"            // by pg_upgrade
	TableUnknown       = "table_unknown"       // published, like an outbox, and not configured
	Released           = "released"            // the slot was let go before it was lost
	OldPrimary         = "old_primary"         // committed on a primary of an older timeline, and not on this server
	CheckpointMissing  = "checkpoint_missing"  // walpost's tables were dropped, and what was in quarantine with them
)

// Refillable says whether the gap needs no operator: it is known which rows may be
// missing, and that no operator meant to pass them over, as one does who advances a slot.
//
// The other gaps wait for "walpost recover". With another_kafka and kafka_lost, the cluster or topic may be
// new on purpose, and nobody may want years of rows again. With another_cluster, checkpoint_missing and
// a table that is new in the configuration, nothing shows which rows are old, so all are read. The events
// of old_primary are on another server, and can only be given up.
func (g *Gap) Refillable() bool {
	rowsKnown := g.To > 0 && g.PublishedBefore != ""
	return stored.KindOf(g.Reason).Automatic && rowsKnown && !g.Requested && g.Problem == ""
}

// OfAnyAge says that rows of any age may never have been published, as where a table is new in the configuration.
// The gap is of its tables alone. One that names none is of all tables.
func (g Gap) OfAnyAge() bool {
	return g.PublishedBefore == "" && (g.Reason == PublicationChanged || g.Reason == TableUnknown) && len(g.Tables)+len(g.Dropped) > 0
}

// MissingOf says from which transaction on rows of a table may be missing; empty: all. It is false when there is no
// gap of that table.
func MissingOf(gaps []Gap, table string) (xid string, some bool) {
	gaps = slices.DeleteFunc(slices.Clone(gaps), func(g Gap) bool { return g.OfAnyAge() && !slices.Contains(g.Tables, table) })
	return OldestOf(gaps), len(gaps) > 0
}

// OldestOf is the oldest transaction whose rows may be missing; empty when it is not
// known of one of the gaps.
func OldestOf(gaps []Gap) (xid string) {
	for i, g := range gaps {
		// Without leading zeros the longer number is the larger one.
		if i == 0 || cmp.Or(cmp.Compare(len(g.PublishedBefore), len(xid)), cmp.Compare(g.PublishedBefore, xid)) < 0 {
			xid = g.PublishedBefore
		}
	}
	return xid
}
