package verify

import (
	"cmp"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/record/tables"
)

// Kind classifies a finding.
type Kind string

// The kinds, worst first.
const (
	Missing        Kind = "missing"         // committed, and not in its topic
	Pending        Kind = "pending"         // the relay has yet to publish it
	Changed        Kind = "changed"         // with another value than the row has
	WrongKey       Kind = "wrong_key"       // under another key
	WrongTopic     Kind = "wrong_topic"     // in another topic
	WrongPartition Kind = "wrong_partition" // after events of its key that are elsewhere
	OutOfOrder     Kind = "out_of_order"    // after a newer event of its aggregate
	Doubled        Kind = "doubled"         // the event is more than once in Kafka
	SharedID       Kind = "shared_id"       // another event has the same id, so consumers take one for a repeat
	Unknown        Kind = "unknown"         // in a topic, and no table has its row: it was never committed, or is deleted
	UnknownReplay  Kind = "unknown_replay"  // its header names a replay that the database does not know
	Unbalanced     Kind = "unbalanced"      // deleted rows and the records without a row are not the same
	Unproven       Kind = "unproven"        // no evidence shows whether Kafka had the records
	// Late is an event that a replay or a backfill published after newer events of its aggregate. It is not a fault
	// of the relay, and cannot be repaired.
	Late Kind = "late"
)

// Kinds lists the kinds that Run reports, worst first.
var Kinds = []Kind{Missing, Pending, Changed, WrongKey, WrongTopic, WrongPartition, OutOfOrder, Doubled, SharedID, Unknown, UnknownReplay, Unbalanced, Unproven, Late}

// Finding is an event that is missing, wrong or unproven.
type Finding struct {
	Kind      Kind
	ID        string
	Table     string // of the row; empty: there is none
	Topic     string
	Partition int32 // -1: none
	Offset    int64 // -1: none
	Key       string
	Time      time.Time // when the row was written, or of the record
	// A finding about deleted rows covers the period from Time to Until. Events is the surplus of records over rows.
	Until   time.Time
	Events  int64
	Deleted int64 // rows
	Why     Why
	// Last is set if the event is missing from a compacted topic, which has no newer one of its key.
	Last bool
	// Wider is the From that would show whether cleanup deleted the row, or zero if none would.
	Wider time.Time
	// Run is the replay that the record names, if the database does not know it.
	Run string

	at  place // of the record, for describeFindings
	row rowAge
}

func findingAt(kind Kind, record place) Finding {
	return Finding{Kind: kind, Partition: -1, Offset: -1, at: record}
}

// rowAge sorts the rows of findings as a replay reads them.
type rowAge struct {
	table int
	order int64
	at    place
}

func compareAge(a, b Finding) int {
	return cmp.Or(cmp.Compare(a.row.table, b.row.table), cmp.Compare(a.row.order, b.row.order), cmp.Compare(a.row.at, b.row.at))
}

// Why is the reason for an Unproven finding.
type Why string

// The reasons.
const (
	WhyIDs     Why = "ids"     // their ids hold no time, and some are from outside of the window
	WhyShared  Why = "shared"  // others write to the topics, and nothing tells which records are theirs
	WhyRemoved Why = "removed" // the topics do not keep them
	WhyGone    Why = "gone"    // they were deleted, or updated, while they were compared
	// WhyUntimed applies to existing rows without a time: their topics may have removed the records, or never had them.
	WhyUntimed Why = "untimed"
)

// Settled are events that are not in their topics exactly once, and for which there is a reason.
type Settled struct {
	What   string // quarantined, discarded, replaced, decided, expired, compacted, outdated, kafka_only, repeated, unordered, excluded
	By     string // the operator who has decided it; empty: none
	Reason string
	Events int64
}

// Report is the result of Run or Consumer.
type Report struct {
	From, To time.Time
	// Later is set if a run without a range has also checked rows that are dated after To.
	Later bool
	// Events were committed, Records are in Kafka.
	Events, Records int64
	// Fingerprint is the sum of the hashes of the events' ids. It stays the same when cleanup deletes their rows.
	Fingerprint uint64
	// GivenUp are gaps that an operator has closed since the window began. Their events may be in no table.
	GivenUp []checkpoint.GivenUp
	// Cut is set if a consumer's topics have removed records that may belong to the window.
	Cut bool
	// Deleted rows are among the events; they were compared by the ledger.
	Deleted int64
	// Uncompared are records in the window whose rows are deleted, and of another time.
	Uncompared int64
	Replayed   int64
	// Deleting are tables whose rows the application deletes, so that the window cannot be proven. Rowless
	// counts the records that have no row for that reason, and are no findings.
	Deleting []string
	Rowless  int64
	// LeftOut are outbox tables that were not compared, so that the window cannot be proven.
	LeftOut tables.Set
	// NewerTopics says which topics the search for lost events has not covered after a restore, or is empty.
	NewerTopics string
	// SearchPending is set until that search has ended.
	SearchPending bool
	// Mended are wrong records that are still in the topics, and for which a replay has published a correct copy.
	Mended int64
	// Apart are tables that share a topic. The order between events of different tables is not compared.
	Apart []string
	// ValuesNotCompared are events that are in Kafka under their keys, with another schema id than their rows get.
	ValuesNotCompared int64
	// Orderless are events in Kafka whose order is not compared: it is unknown, or they have no key.
	Orderless int64
	// Trusted are the replays that count because the operator says so.
	Trusted []string
	Settled []Settled
	Counts  map[Kind]int64
	// Findings are listed up to a limit for each kind; of late events the first of each aggregate, and of
	// those that a replay repairs the oldest.
	Findings []Finding
	// LateAggregates have late events.
	LateAggregates int64
	// Replay are the ids of the events that a replay repairs, the oldest first, at most MostReplayed.
	Replay []string
	// Overwrite is set if some of these events are to be the last of their keys in compacted topics.
	Overwrite bool
	// HistoryEnd is the From that leaves out the rows which another relay may have published, or nil if none is a finding.
	HistoryEnd *time.Time
	// Other counts the records that were not compared and are no finding, by what they are.
	Other map[string]int64
}

// MostReplayed is the number of ids that fit on a command line.
const MostReplayed = 1000

// Replays reports whether a replay repairs findings of the kind.
func (k Kind) Replays() bool {
	return k == Missing || k == Changed || k == WrongKey || k == WrongTopic
}

// Wrong reports whether there are findings other than late events.
func (r *Report) Wrong() bool {
	_, late := r.Counts[Late]
	return len(r.Counts) > 1 || len(r.Counts) == 1 && !late
}
