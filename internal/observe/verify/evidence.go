package verify

import (
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// rowEvidence is everything that judgeRow knows about a suspect row.
type rowEvidence struct {
	suspectRow
	vanished       bool // the row was deleted or updated during the run, so the other fields are empty
	id, table      string
	age            rowAge
	written        time.Time // zero if unknown
	rejected       bool      // the row cannot be converted to a record
	unconfirmed    bool      // the relay is not known to have published it
	failsCondition bool      // it does not meet the table's snapshot_condition

	// The record that Kafka should have.
	topic, key string
	partition  int32
	timestamp  time.Time // zero if unknown
	tombstone  bool

	decision   decision // zero if the quarantine does not have the event
	topicInfo  dedup.TopicInfo
	relayStart *time.Time // nil if unknown
	moreToRead bool       // the topics have an unread period
}

// finding describes the row if its record is missing. Otherwise describeFindings adds the record later.
func (e *rowEvidence) finding(kind Kind) Finding {
	f := Finding{Kind: kind, ID: e.id, Partition: -1, Offset: -1, Time: e.written, at: e.record, row: e.age}
	if e.kind == Missing {
		f.Table = e.table
		f.Topic = e.topic
		f.Key = e.key
		f.Partition = e.partition
		f.Last = e.lastOfKey && kind == Missing
	}
	return f
}

// retentionEvidence is what judgeRetention knows about the partition that lacks a record.
type retentionEvidence struct {
	span           *dedup.Span // of the first scan; nil if Kafka did not list the partition
	truncated      bool        // some scan found that the partition has removed old records
	topicTruncated bool        // the first scan found that for some partition of the topic
	knownRecent    bool        // Options.Since selected the row
	now            time.Time
}

// recordEvidence is everything that judgeRecord knows about a suspect record.
type recordEvidence struct {
	entry
	finding        Finding    // describes the record; the verdict adds the kind
	vanished       bool       // Kafka removed it during the run, so the other fields are empty
	hasRow         bool       // some table has its id, perhaps outside the window
	decisions      []decision // of the quarantine on its id, the newest first
	kafkaOnly      bool       // the relay has noted that the database lost its event
	maybeKafkaOnly bool       // the relay has noted that, but was not certain
	hasLedgerLine  bool       // cleanup has deleted rows of its hour
	ledgerCovers   bool       // see ledger.covers
	gapNoted       time.Time  // of the gap whose backfill explains a duplicate
	sharedTopics   bool       // see Options.Shared
}

// known reports whether the database has a trace of the event.
func (e *recordEvidence) known() bool { return e.hasRow || len(e.decisions) > 0 }

// shortfallEvidence is what judgeShortfall knows about the topics of deleted rows.
type shortfallEvidence struct {
	hiddenTopic  string // one that the principal may not describe, if any
	maybeRemoved bool   // by retention or compaction
}
