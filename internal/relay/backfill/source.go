package backfill

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// Source is the outbox tables, as a backfill reads them.
type Source interface {
	// Open takes a snapshot of the plan's rows, and locks only their tables. It returns ErrOlder if open transactions outlast wait.
	Open(ctx context.Context, plan Plan, wait time.Duration) (Rows, error)
	// Small reports whether the selected tables can be read within seconds.
	Small(context.Context, Selection) (bool, error)
	// AwaitOlder waits until all transactions older than xid have ended. An empty xid means those that are
	// open now. After wait it returns ErrOlder and the xid to ask for again.
	AwaitOlder(ctx context.Context, xid string, wait time.Duration) (string, error)
	// GrowingColumn returns the column that numbers a table's rows in insert order, or "".
	GrowingColumn(ctx context.Context, table string) (string, error)
}

// ErrOlder says that PostgreSQL cannot give a snapshot of the tables yet.
var ErrOlder = errors.New("an older transaction is still running; streaming continues meanwhile")

// Snapshot is the part of tablescan.Snapshot that publishing needs, with the tables to read.
type Snapshot interface {
	// History is the position at which the tables are seen.
	History() slot.History
	// Start is where the stream will begin. It is not after History.
	Start() pglogrepl.LSN
	Taken() time.Time
	Tables() []*catalog.Definition
	Rows(ctx context.Context, table *catalog.Definition, each func(row [][]byte, long *tablescan.Long) error) error
	Close(context.Context)
}

// Rows is a snapshot of rows that may be missing from Kafka. tablescan.Snapshot documents most methods.
type Rows interface {
	Snapshot
	Anchor(ctx context.Context, table *catalog.Definition, recent map[string]string) (tablescan.Anchor, error)
	Narrow(ctx context.Context, table *catalog.Definition, by tablescan.Narrowing) (tablescan.Narrowed, error)
	Above(ctx context.Context, table string) (string, error)
	Written(ctx context.Context, oid, name string, asked bool) (written, known bool, err error)
	Replaced(ctx context.Context, mark string, tables []*catalog.Definition) ([]catalog.Table, error)
	// Emptied describes rows that Rows left out because they have lost their payloads, or is nil.
	Emptied(Selection) *problem.Error
	// Survey reads the rows that Rows would return, to find out where Kafka may have them.
	Survey(ctx context.Context, table *catalog.Definition) (Survey, error)
	// TimeColumn returns the column that records when a row was written.
	TimeColumn(ctx context.Context, table *catalog.Definition) (tablescan.TimeColumn, error)
	// Refused describes a selected table that cannot or must not be read, or is nil.
	Refused(Selection) *problem.Error
	// Beyond names the records that a connector publishes besides the outbox's events, or is empty.
	Beyond() string
	// Unread returns the published tables that have an outbox's columns and are not read.
	Unread(ctx context.Context) ([]catalog.Table, error)
}

// Store is the part of checkpoint.Store that a backfill uses.
type Store interface {
	Load(context.Context) (*checkpoint.Checkpoint, error)
	RequestAutoRefill(context.Context) error
	Deleted(ctx context.Context, tables []uint32) (checkpoint.Deletions, error)
	GonePartitions(ctx context.Context, tables []uint32) ([]checkpoint.GonePartition, error)
	OtherSlots(ctx context.Context, table string) ([]checkpoint.OtherSlot, error)
}

// Kafka is the part of the sink that a backfill uses.
type Kafka interface {
	OffsetsSince(context.Context, dedup.Since) (map[sink.Partition]int64, error)
	DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error)
}

// storeTimeout bounds a call of the store.
const storeTimeout = continuity.StoreTimeout
