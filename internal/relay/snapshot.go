package relay

import (
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// State is what the relay is doing.
type State = health.State

// The states, in the order in which a healthy start passes them.
const (
	Starting       = health.Starting
	WaitingForSlot = health.WaitingForSlot
	CatchingUp     = health.CatchingUp
	Streaming      = health.Streaming
	Holding        = health.Holding
	Draining       = health.Draining
	Stopped        = health.Stopped
)

// States lists all of them.
var States = []State{Starting, WaitingForSlot, CatchingUp, Streaming, Holding, Draining, Stopped}

// Snapshot is everything that status, probes, metrics and logs show, taken at
// one instant, so that they cannot disagree. Times are local clock, zero when
// unknown.
type Snapshot struct {
	At        time.Time
	StartedAt time.Time
	Instance  string
	State     State
	Since     time.Time // of State
	// Reason is a short stable word for why the relay is not streaming
	// (postgres_unreachable, kafka_unreachable, poison, …); empty when it is.
	Reason string
	// Detail and Hint are the two lines a person reads.
	Detail string
	Hint   *problem.Remedy
	// Ready and StandbyReady answer /readyz and /readyz?standby=ok.
	Ready        bool
	StandbyReady bool
	// StandbyFault is why an instance that waits for another relay is not StandbyReady; it may be nil.
	StandbyFault *health.Finding

	SlotName      string
	SystemID      string
	Timeline      int32
	SlotStreaming bool  // this instance has the slot's stream
	blocked       bool  // the relay reads nothing of the stream, as while there is no room in the sink
	undated       bool  // see backlog.undated
	unread        error // see checkpointer.unread
	selectionErr  error // see slot.Matches.Err

	Received  pglogrepl.LSN // newest position seen on the stream
	LowWater  pglogrepl.LSN // everything below is settled
	Confirmed pglogrepl.LSN // the last flush position sent

	LastServerMessage time.Time
	LastEventCommit   time.Time // commit time of the newest published event
	OldestPending     time.Time // commit time of the oldest unsettled event; zero when none
	// Age of the oldest unpublished event by PostgreSQL's clock. When the relay
	// is cut off, or has not caught up since its start, it is an upper bound: the time since it
	// last was zero, for this relay or the one before it.
	Age             time.Duration
	AgeKnown        bool          // false until the relay has had the stream
	AgeExact        bool          // false: Age is the upper bound, but for AgeAtLeast
	AgeAtLeast      bool          // Age is no upper bound: it is the time since the relay began, or since it has found an event that tells no time
	ClockSkew       time.Duration // server minus local
	SkewKnown       bool
	Pending         int    // transactions with unsettled events
	EventsReceived  uint64 // decoded from committed transactions
	EventsPublished uint64 // acked
	PublishedSec    float64
	Ignored         map[string]uint64 // by reason

	// InitialRows counts the rows that the initial snapshot has read; nil: none is running.
	InitialRows     *uint64
	InitialTotal    uint64 // all its rows; zero: not known
	pump            health.PumpWait
	followsSnapshot bool // see term.followsSnapshot

	Sink   sink.Status
	Poison *Poison
	// Quarantine is nil where there is none.
	Quarantine *checkpoint.QuarantineSummary
	// Gaps are the ranges of the WAL from which events may be missing in Kafka.
	Gaps []checkpoint.Gap
	// Maintenance is planned work that an operator has announced; nil: there is none.
	Maintenance *checkpoint.Maintenance
	// MaintenanceKnown is false until this relay has asked, as one does that streams.
	MaintenanceKnown bool
	// KafkaOnly are events that were published and that the database has lost.
	KafkaOnly checkpoint.KafkaOnlySummary
	// Findings are the faults that no other field shows. Each has an Origin.
	Findings []health.Finding
	// CleanupWaits says why no row may be deleted at the moment, where only this relay can tell; else empty.
	CleanupWaits string
	// CheckpointOff says why the checkpoint is not written; nil when it is.
	// Together with Sink.Protection it tells when a restart can repeat events.
	CheckpointOff *problem.Remedy
	// CopyOff says why the relay of a copy of this database is not noticed; empty when it is.
	CopyOff string

	// Slot is the poller's last look at PostgreSQL, nil before the first.
	Slot     *slot.Info
	SlotErr  error // the last poll failed
	SlotAt   time.Time
	SlotTook time.Duration
	// Cursor is nil where a slot is read, or nothing was yet.
	Cursor *checkpoint.Cursor
	// PublicationOK is nil before the first check.
	PublicationOK *bool
	// Publication is the mark of the one that the relay has seen last; see slot.Published.
	Publication string
}

// Poison names the event that cannot be published.
type Poison struct {
	EventID   string
	Table     string
	CommitLSN pglogrepl.LSN
	Committed time.Time // zero when unknown
	Ordinal   uint32
	Topic     string
	Partition int32
	Reason    string
	Since     time.Time
}
