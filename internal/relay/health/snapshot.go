package health

import (
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// State is what a relay is doing; exactly one applies at a time.
type State string

// The states, in the order in which a healthy start passes them.
const (
	Starting       State = "starting"
	WaitingForSlot State = "waiting_for_slot" // another instance streams from it
	CatchingUp     State = "catching_up"      // the relay streams, and lags
	Streaming      State = "streaming"
	Holding        State = "holding" // no progress until an operator acts, or a fault passes
	Draining       State = "draining"
	Stopped        State = "stopped"
)

// States lists all states.
var States = []State{Starting, WaitingForSlot, CatchingUp, Streaming, Holding, Draining, Stopped}

// Snapshot is a relay's state at one instant. Status, probes, metrics and logs all show it, so they cannot disagree.
// Times are by the local clock, and zero if unknown.
type Snapshot struct {
	At        time.Time
	StartedAt time.Time
	Instance  string

	// The supervisor sets the state and its reason, and Judge refines them.
	State  State
	Since  time.Time // of State
	Reason Code      // why the relay is not ready; it may be zero
	Detail string
	Hint   *problem.Remedy

	// Judge sets the answers of /readyz and /readyz?standby=ok.
	Ready        bool
	StandbyReady bool
	StandbyFault *Finding // why an instance that waits for another relay could not take over, or nil

	Conditions Conditions

	SlotName      string
	SystemID      string
	Timeline      int32
	SlotStreaming bool // this instance has the slot's stream

	Received  pglogrepl.LSN // the newest position seen on the stream
	LowWater  pglogrepl.LSN // everything below it is settled
	Confirmed pglogrepl.LSN // the last flush position sent

	LastServerMessage time.Time
	LastEventCommit   time.Time // commit time of the newest published event
	OldestPending     time.Time // commit time of the oldest unsettled event; zero if there is none

	// Age is that of the oldest unpublished event, by PostgreSQL's clock. While the relay is cut off, or has not caught up
	// since its start, it is an upper bound: the time since it was last zero, for this relay or its predecessor.
	Age        time.Duration
	AgeKnown   bool // false until the relay has had the stream
	AgeExact   bool
	AgeAtLeast bool          // Age is a lower bound: the time since the relay began, or since it found an event without a time
	ClockSkew  time.Duration // server minus local
	SkewKnown  bool

	Pending         int    // transactions with unsettled events
	PendingEvents   int    // their events, or the one that blocks the pump
	EventsReceived  uint64 // decoded from committed transactions
	EventsPublished uint64 // acknowledged by Kafka
	PublishedSec    float64
	Ignored         map[string]uint64 // by reason

	InitialRows  *uint64 // rows that the initial snapshot has read; nil if none is running
	InitialTotal uint64  // all its rows; zero if unknown

	Sink       sink.Status
	Poison     *PoisonedEvent
	Quarantine *checkpoint.QuarantineSummary // nil if there is none
	Gaps       []checkpoint.Gap
	KafkaOnly  checkpoint.KafkaOnlySummary

	Maintenance      *checkpoint.Maintenance // nil if none is announced
	MaintenanceKnown bool                    // the relay has read it, as one does that streams

	Findings      []Finding       // the faults that no other field shows; each has an Origin
	CleanupWaits  string          // why no row may be deleted at the moment, if only this relay can tell
	CheckpointOff *problem.Remedy // why no checkpoint is written, or nil
	CopyOff       string          // why the relay of a clone would not be detected

	Slot          *slot.Info // the result of the last poll; nil before the first
	SlotErr       error      // the last poll failed
	SlotAt        time.Time
	SlotTook      time.Duration
	Cursor        *checkpoint.Cursor // nil with a slot, and before the first session
	PublicationOK *bool              // nil before the first check
	Publication   string             // the mark of the publication as last seen; see catalog.Published
}

// Conditions are the facts of a Snapshot that only Judge reads. The zero value is a relay without any obstacle.
type Conditions struct {
	Scanning        bool // the deduplication scan is running
	FollowsSnapshot bool // that scan precedes the stream after the initial snapshot
	WithoutStream   bool // table rows are being published, or the last session's events are being settled

	Pump         PumpWait
	PumpBlocked  bool      // the pump is not reading, so the server's silence proves nothing
	PumpPoisoned bool      // Snapshot.Poison blocks the pump
	LastSettled  time.Time // when the sink last settled a record

	Recurring *Failure // the last session failed at a position that is still ahead
	Elsewhere *Failure // events may be committed on a server that the relay does not read

	Unpublished     error // a selected table is not published
	GapsDenied      error // the role cannot read the gaps
	OpenTransaction error // a snapshot of the tables waits for it
	Locked          error // a lock ended the last session
	StreamWithheld  error // PostgreSQL withholds the stream until a standby server has caught up
	CommitWithheld  error // a commit of the relay waits for a standby server
}

// Failure is an error with its readiness reason.
type Failure struct {
	Reason Code
	Err    error
	Since  time.Time // of its first occurrence
}

// PoisonedEvent is an event that can be neither published nor quarantined.
type PoisonedEvent struct {
	EventID   string
	Table     string
	CommitLSN pglogrepl.LSN
	Committed time.Time // zero if unknown
	Ordinal   uint32
	Topic     string
	Partition int32
	Reason    string
	Since     time.Time
}

// Report adds a finding that only this relay can detect, unless err is nil.
func (s *Snapshot) Report(code Code, err error) {
	if err != nil {
		f := FindingOf(code, err)
		f.Origin = RelayOnly
		s.Findings = append(s.Findings, f)
	}
}

// Has reports whether a code is the reason, or that of one of the findings.
func (s *Snapshot) Has(code Code) bool {
	return s.Reason == code || slices.ContainsFunc(s.Findings, func(f Finding) bool { return f.Code == code })
}
