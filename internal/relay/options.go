package relay

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/kafka/placement"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// Store is the part of checkpoint.Store that the relay uses.
type Store interface {
	continuity.Store
	progress.Store
	backfill.Store
	audit.TopicIDStore
	audit.DeletionStore
	audit.KafkaOnlyStore

	HeldBack() error
	WrittenUpTo(context.Context) (pglogrepl.LSN, error)
	Close(context.Context)

	Refilling(ctx context.Context, rows int64) error
	Refilled(ctx context.Context, gaps []checkpoint.Gap, because string) error
	RefillFailed(ctx context.Context, gaps []checkpoint.Gap, why string) error
	NoteSnapshotProgress(ctx context.Context, document string) error

	Unpublished(ctx context.Context, at pglogrepl.LSN) ([]checkpoint.Gap, error)
	NoteUnpublished(ctx context.Context, list []byte) error
	LeftOut(ctx context.Context, xid, table uint32, columns int) (bool, error)

	WaitedInVain(ctx context.Context, what []string) error
	Maintenance(context.Context) (*checkpoint.Maintenance, error)
}

// Kafka is what the relay uses of sink.Kafka beyond sink.Sink. The sink that only prints has none of it.
type Kafka interface {
	backfill.Kafka
	progress.Kafka
	quarantine.Sink
	audit.TopicIDSink
	audit.KafkaOnlySink

	ClusterID(context.Context) (string, error)
	LookAhead(topics []string)
	AdmitScanned(context.Context, *sink.Recovery, map[sink.Partition]int64)
	Recover(context.Context, sink.Recovery) error
	HasCopies() bool
	ExpectReuse(sink.Reuse) sink.Reuse
	ReplayOver(commit uint64)

	Blocking(on bool)
	Settling(on bool)
	SendUntil(time.Time)
	SendWhileHeld(func() time.Time)
	ExtendUntil(time.Time)
	AwaitsPermission() bool

	Ends() map[sink.Partition]int64
	LookAtEnds(context.Context)
	Wait(sink.Waiting)
}

var _ Kafka = (*sink.Kafka)(nil)

// Initial is the rows that are published before the first stream.
type Initial interface {
	backfill.Snapshot
	// Seek precedes Rows. It continues after an earlier attempt's Bookmark if it can, and else begins at the first row.
	Seek(ctx context.Context, bookmark string) (resumed bool, err error)
	// Bookmark, Remaining and Overlaps are those of tablescan.Pass.
	Bookmark() string
	Remaining() uint64
	Overlaps() bool
	// Fingerprint describes the publication just before the snapshot was taken.
	Fingerprint() string
	// MakeSlot notes that everything is delivered, and creates the slot if it had to wait for that.
	MakeSlot(context.Context) error
}

// Metrics receives counts as they happen; safe for concurrent use.
type Metrics interface {
	EventReceived(n int)
	EventIgnored(reason string, n int)
	EventsAcked(topic string, n int, latency time.Duration)
	TransactionEvents(n int)
	StreamConnect(result string)
	StreamDisconnect(reason string)
	StreamingFallback(reason string)
	DecodeError(reason string)
}

// Options of a Relay. SlotName, Source, NewSink, Store, Translator and Metrics are required.
type Options struct {
	SlotName string
	Instance string
	Source   Source
	// Cleanup says why published rows get no marks. May be nil.
	Cleanup func() error
	// Findings returns those of jobs that run beside the relay, each with its Origin. May be nil.
	Findings func() []health.Finding
	// Placement checks the existing records of the partitions that the relay registers. May be nil.
	Placement *placement.Watcher
	// Admit can block a topic before the slot's first write to it. It may be nil, and is not used without a checkpoint.
	Admit sink.Admit
	// Initial gives, before the first session, the rows that are to be published
	// before the stream; nil when there are none, or the sink is not Kafka. May be nil itself.
	Initial func(context.Context) (Initial, error)
	// ChunkRows is the number of those rows after which their progress is stored. Default 20,000.
	ChunkRows int
	// Quarantine takes events that would hold everything after them.
	Quarantine quarantine.Options
	// InitialOnly ends the relay when those rows are delivered.
	InitialOnly bool
	// Backfill reads the tables to fill gaps. Nil: gaps cannot be filled.
	Backfill backfill.Source
	// BackfillWait is how long the stream waits while open transactions delay a backfill.
	BackfillWait time.Duration
	// OnlyWalpostDeletes is the operator's declaration that nothing else deletes outbox rows. See backfill.Evidence.
	OnlyWalpostDeletes bool
	// LogRecovery is set if a lost slot is recovered automatically, at any table size. It records such a backfill.
	LogRecovery func(context.Context)
	// WaitOnLoss lets a topic that has lost records wait for their backfill. See lostwait.go.
	WaitOnLoss bool
	// CountMissing says how many events Kafka lacks that were committed before now, and written by the transaction of the
	// id before or by a later one; empty: since about that time. It waits until everything is confirmed that is committed
	// now, and gives audit.ErrNotConfirmed where that takes long. May be nil.
	CountMissing func(ctx context.Context, since time.Time, before string) (missing int64, err error)
	// CountMissingIn is CountMissing for the rows of an attached partition, whatever their times. A record that has
	// expired counts as missing. May be nil.
	CountMissingIn func(context.Context, catalog.Partition) (missing int64, err error)
	// KeepRows keeps every cleanup from deleting rows until release is called. May be nil.
	KeepRows func(context.Context) (release func(), err error)
	// InDatabase says which events the database has; certain is false where that cannot be told
	// of the others, because the outbox tables may not be read. May be nil.
	InDatabase func(context.Context, []dedup.OwnEvent) (there []bool, certain bool, err error)
	// Reuse returns the kind of each table's event ids. If it is nil, all are unique.
	Reuse func(context.Context) (sink.Reuse, error)
	// NewerTopics extends the search for lost events to topics that the checkpoint lacks. May be nil.
	NewerTopics *audit.NewerTopics
	// Timed says that no record's time is before its commit.
	Timed bool
	// NewSink makes the sink, which reports settled records to acked.
	NewSink func(acked func([]sink.Ack)) (sink.Sink, error)
	// Predecessor says where another tool, which kept no checkpoint of ours, may
	// have left events that come again; nil: nowhere. It is looked at after
	// Initial. May be nil itself.
	Predecessor func() *dedup.Since
	// Narrow leaves topics out in which no event can be that comes again. It is asked before Predecessor's topics are
	// looked at, while the relay has the slot. May be nil.
	Narrow func(context.Context, *dedup.Since) *dedup.Since
	// Topics are those in which events may be, where nothing tells which were written. May be nil.
	Topics func(name string) bool
	// CopyDetector finds relays of copies of the database. May be nil.
	CopyDetector CopyDetector
	// Store keeps the checkpoint. If it reports checkpoint.ErrNoStore, the relay runs without one.
	Store Store
	// Heartbeat makes a record now and then; nil: none.
	Heartbeat *route.Heartbeat
	// Translator makes the records.
	Translator route.Translator
	// Selects reports whether a pattern selects a table of that name. It is nil if the configuration names all tables.
	Selects func(catalog.Table) bool
	// Connector reports that a connector's lists select the tables, and so leave other published ones out on purpose.
	Connector bool
	// PresentColumns returns the current columns of a relation's table, or nil if it is dropped. A slot needs it with listed headers.
	PresentColumns func(context.Context, *decoder.Relation) ([]decoder.Column, error)
	// FittingLayout is tables.Outbox.FittingLayout. It is required with Selects.
	FittingLayout func(context.Context, *decoder.Relation) ([]decoder.Column, error)
	Metrics       Metrics
	// ConfirmNothing leaves the slot where it is, for looking without taking.
	ConfirmNothing bool
	// DrainTimeout bounds a soft stop. Default 20 s.
	DrainTimeout time.Duration
	Log          *zap.Logger
	Now          func() time.Time // default time.Now
}
