package verify

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot/catalog"
)

// Kafka is the part of dedup.Reader that this package uses.
type Kafka interface {
	Scan(context.Context, dedup.ScanOptions, func([]dedup.Record) error) (map[dedup.Partition]*dedup.Span, error)
	ScanAt(context.Context, dedup.Partition, int64) ([]dedup.Record, error)
	DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error)
}

// Options select what Run compares. A "point" is a position among transactions, as pg.WrittenAfter takes it.
type Options struct {
	Conn        *pgx.Conn // dedicated to the run; cleanup is paused until it is closed
	Slot        string
	Tables      []*catalog.Definition
	Were        map[uint32]catalog.Table // the former names of renamed tables, by OID
	LeftOut     tables.Set               // outbox tables that cannot be read
	TimeColumn  string                   // holds a row's write time; if empty, tablescan.WrittenAt chooses
	Translator  route.Translator
	Kafka       Kafka
	Partitioner codec.Partitioner // the same as the relay's
	// Topics selects topics that may hold events of the tables, besides those to which the rows are routed.
	Topics func(name string) bool
	// Written lists such topics, as far as their names are known.
	Written []string
	// NewerTopics and SearchPending are passed on to the report.
	NewerTopics   string
	SearchPending bool

	// From and To bound the events' write times. To is exclusive, and a zero time is no bound.
	From, To time.Time
	// Margin allows for the delay between a row and its record, and for clock skew.
	Margin time.Duration
	// Timed is set if a record's timestamp is its commit time or later.
	Timed bool
	// Whole is set if the operator gave no window. A table then needs no time column.
	Whole bool
	// PublishedBefore is a point before which every row is published, or empty if none is known.
	PublishedBefore string
	// Behind is set if PublishedBefore did not cover everything that was committed when it was determined.
	Behind bool
	// Confirmed, if not nil, waits until the rows that were just read are published. It returns a point that replaces
	// PublishedBefore, or "" if it knows none. Unlike PublishedBefore, that point is not held back by an open transaction.
	Confirmed func(context.Context) (point string, err error)
	// Since, if not empty, selects exactly the rows written from this point on, whatever their times. A row's time can
	// be the start of its transaction, and the server's clock can be set back.
	Since string
	// Partition, if not empty, is a condition from catalog.InPartitions. Run then only finds out which of these rows, whatever
	// their times, lack a record. One that Kafka has removed is missing too. The caller keeps cleanup from the rows.
	Partition string
	// Root is the OID of that partition's outbox table, to which the caller limits Tables.
	Root uint32
	// Shared is set if other producers write to the topics.
	Shared bool
	// Beside is set if the topics may hold records without an id, such as a connector's heartbeats and change events.
	Beside bool
	// Trusted names replays to accept although the database has no record of them, as after a restore.
	Trusted []string
	// Limit is the maximum number of findings to list of each kind.
	Limit   int
	TempDir string
	// InTables reports which of the ids have a row in any table.
	InTables func(ctx context.Context, ids []string) (map[string]bool, error)
	// SnapshotCondition returns a table's snapshot_condition as SQL, or "". It may be nil.
	SnapshotCondition func(context.Context, *catalog.Definition) (string, error)
	// Show reports progress. It may be nil.
	Show func(what string, done, of int64)

	ignoredIDs codec.SchemaIDs // the schema ids that keys and values are compared without
}

// ignoresTimes reports whether the rows are selected by something other than their times.
func (o *Options) ignoresTimes() bool { return o.Since != "" || o.Partition != "" }
