package stored

import (
	"cmp"
	"strings"
	"time"
)

// QuarantineDetail is a quarantine entry's detail: the Explanation of the event's refusal, followed by
// "; not tried: " and another Explanation if the latest release could not even send the event.
type QuarantineDetail string

const (
	notTried    = "; not tried: "
	crashPrefix = "a relay ended while it published this event, perhaps for want of memory. Before that: "
)

// TableUnfit is the quarantine reason of a row whose table did not fit the mapping when the row was written.
const TableUnfit = "table_unfit"

// TopicNotCreated precedes Kafka's error in the cause if the sink failed to create a missing topic.
const TopicNotCreated = "cannot be made:"

// The details of entries with the reasons row_missing and newer_in_kafka.
const (
	RowMissingDetail = "the payload was left in the outbox table, and no row that walpost may read there makes it any more; " +
		`if the row is there, take back what has changed (the right to SELECT, the row, how payloads are made), then "walpost quarantine retry --code row_missing"; ` +
		`if it is deleted, give the payload from a backup with "walpost quarantine replace ID --payload FILE --reason WHY", or give up with "walpost quarantine discard --code row_missing --reason WHY"`
	NewerInKafkaDetail = "Kafka has newer events of the same key: the database may have lost a discard, as in a restore or a failover; " +
		`"walpost quarantine list --code newer_in_kafka" shows them. Unless somebody had discarded an event, publish it with "walpost quarantine retry ID": ` +
		`it comes behind the newer ones, with the header walpost-discarded. Give the others up, and all of a compacted topic, ` +
		`with "walpost quarantine discard --code newer_in_kafka --reason WHY"`
)

// Refusal returns why the event was refused.
func (d QuarantineDetail) Refusal() Explanation {
	refusal, _, _ := strings.Cut(string(d), notTried)
	return Explanation(refusal)
}

// NotTried returns why the latest release did not send the event. It is empty if the event was sent.
func (d QuarantineDetail) NotTried() Explanation {
	_, why, _ := strings.Cut(string(d), notTried)
	return Explanation(why)
}

// Latest returns what blocked the event last: NotTried, or else Refusal.
func (d QuarantineDetail) Latest() Explanation { return cmp.Or(d.NotTried(), d.Refusal()) }

// TopicCreationFailed reports whether the event was last blocked by a topic that the sink failed to create.
func (d QuarantineDetail) TopicCreationFailed() bool {
	return strings.Contains(string(d.Latest()), TopicNotCreated)
}

// SuggestsMinISRWithoutRestart reports whether the refusal's hint names min.insync.replicas and does not
// mention the restart that may be needed after lowering it.
func (d QuarantineDetail) SuggestsMinISRWithoutRestart() bool {
	hint := d.Refusal().Hint()
	return strings.Contains(hint, "min.insync.replicas") && !strings.Contains(hint, "restart")
}

// AfterCrash returns the detail with a note that a relay exited while publishing the event. The note is not repeated.
func (d QuarantineDetail) AfterCrash() QuarantineDetail {
	return QuarantineDetail(crashPrefix + strings.TrimPrefix(string(d), crashPrefix))
}

// NotTriedSQL is the condition that a detail has a NotTried part.
func NotTriedSQL(detail string) string { return `strpos(` + detail + `, '` + notTried + `') > 0` }

// WithNotTriedSQL is a detail with its NotTried part set to why.
func WithNotTriedSQL(detail, why string) string {
	return `split_part(` + detail + `, '` + notTried + `', 1) || '` + notTried + `' || ` + why
}

// CommitTime returns quarantine.committed_at for an event whose timestamp the application chose. Equal values in
// committed_at and record_time mean that it chose none, so a chosen time that equals the commit time adds a microsecond.
func CommitTime(committed, chosen time.Time) time.Time {
	if chosen.Equal(committed) {
		return committed.Add(time.Microsecond)
	}
	return committed
}

// TimeWasChosen reports whether the application chose a quarantined event's timestamp.
func TimeWasChosen(recordTime, committedAt time.Time) bool { return !recordTime.Equal(committedAt) }

// SameCommitTime reports whether committed_at can be that of a transaction that committed at a time.
func SameCommitTime(committedAt, committed time.Time) bool {
	return committedAt.Sub(committed).Abs() <= time.Microsecond
}

// UnplacedOrdinal returns quarantine.ordinal for an event that is stored without its position. It still tells equal
// events apart. Its high bit keeps it from the ordinals that other events without a position take from their ids.
func UnplacedOrdinal(commit uint64, ordinal uint32) uint32 { return 1<<31 | (uint32(commit) + ordinal) }
