package diagnose

import (
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Facts is what PostgreSQL, the relay and Kafka say about one slot or cursor. Package status gathers them.
type Facts struct {
	At       time.Time // by PostgreSQL's clock
	Name     string    // of the slot or cursor
	Source   Source
	Messages bool   // events are logical messages
	Listen   string // admin.listen

	// Unreachable says why PostgreSQL could not be queried at all. The other fields then have what the instance knows.
	Unreachable error
	// Failed are the queries that PostgreSQL answered with an error. The other facts are valid.
	Failed []FailedQuery
	// FullLimit says whose connections fill a connection limit; empty: none is reached, or that is unknown.
	FullLimit string
	// Takeover is the command that starts the relay if Debezium still reads the original of its slot, or nil.
	Takeover *walpost.Command

	Slot           *slot.Info // nil for a cursor
	SlotErr        error      // the slot is not what the relay needs
	HadSlot        bool       // a checkpoint shows that it once existed
	Dropped        *Operation // an operator has dropped the slot with "walpost slot drop"
	WrongSource    error      // there is a cursor of that name instead
	Tables         []catalog.Table
	Published      *catalog.Published
	PublicationErr error
	Unpublished    error          // a selected table is not published; the others are
	Locked         *problem.Error // another role keeps the relay from reading the table
	Standbys       []slot.OnStandby
	Followers      []string // the standbys and physical slots that the primary knows of
	Sender         Sender
	StreamsLarge   bool // postgres.streaming is on
	Snapshot       SnapshotState
	SnapshotDone   *SnapshotProgress // as stored; nil: none
	TwoPrimaries   *problem.Error    // an older primary has the slot
	NoStandby      *pg.Error         // the primary lacks a synchronous standby
	WAL            guard.Verdict

	Cursor    *checkpoint.Cursor // nil: there is none
	CursorErr error              // why there is no cursor, or why no relay can poll with it
	Owner     checkpoint.Worker  // has the lease; only an instance with shares tells more than its id
	Waiting   int                // rows, at most MostWaiting

	Clone         error // the database may be a clone
	Schema        checkpoint.Schema
	NoTables      bool // walpost's tables do not exist
	HadTables     bool // they were dropped
	Gaps          []checkpoint.Gap
	Exposed       map[int64]Exposure            // by gap
	WaitsOnLoss   bool                          // the source is a slot, kafka.on_lost_records is wait, and the quarantine is enabled
	GapsDenied    error                         // the role cannot read the gaps
	Older         bool                          // rows from before the slot await the operator's decision
	Unstarted     bool                          // no relay has claimed the checkpoint yet
	Quarantine    *checkpoint.QuarantineSummary // nil: there is none
	Stranded      []*problem.Error              // quarantined events of other slots that have no relay
	DeletedTopics []string
	KafkaOnly     checkpoint.KafkaOnlySummary
	Reused        error                   // a sequence gives the ids of lost events again
	Deleting      []string                // outbox tables whose rows the application deletes
	TopicChange   *checkpoint.TopicChange // nil: none lately
	Maintenance   *checkpoint.Maintenance // nil: none is announced

	RoutingChanges []checkpoint.RoutingChange // neither announced nor acknowledged

	Instances    []slot.User      // relays that are connected to PostgreSQL
	LastActive   time.Time        // when a relay last had the slot or lease; zero: not known
	WaitingSince time.Time        // events have waited since then; zero: none are known to
	RelayCluster string           // the Kafka cluster that the slot's relay has recorded
	OfActive     []health.Finding // what the active relay announces in PostgreSQL, unless it is the local one
	Announced    []health.Finding // what other instances announce there
	Waiters      []Waiter         // the processes that announce a wait between two instances

	Relay *Status // nil: none answered at Listen
	Kafka Probe

	// Found are the findings of checks that need no other fact.
	Found []health.Finding
	// Notes are like Found, but do not affect the exit code.
	Notes []health.Finding
	// Serving names the reader of the tables if the configured slot or cursor has never existed.
	Serving *health.Finding
	// Topics has the settings of the topics with published or quarantined events; nil: Kafka could not be asked.
	Topics map[string]client.TopicSettings

	Operations []Operation // the newest first
	Skipped    []error     // checks that could not be made
}

// MostWaiting is how many waiting rows of a polled table are counted.
const MostWaiting = 10_000

// Exposure describes the outbox rows that a gap can concern.
type Exposure struct {
	Rows        int64
	First, Last time.Time // zero: the rows have no time
}

// Operation is an entry of the operator log. Its arguments and outcome are left out: they can quote events.
type Operation struct {
	At                        time.Time
	Operator, Command, Reason string
}

// Probe is Kafka's answer to a metadata request.
type Probe struct {
	At      time.Time // when it was sent; zero: it was not
	Brokers []string
	Cluster string
	Err     error
}

// ActiveInstance is the id of the relay that has the slot or lease; empty: none has.
func (f *Facts) ActiveInstance() string {
	switch {
	case f.Cursor != nil && f.Cursor.Held:
		return f.Cursor.Owner
	case f.slotIsRead() && slot.Stranger(f.Slot) == nil:
		return InstanceID(f.Slot.HolderApplication)
	}
	return ""
}

func (f *Facts) active() bool {
	return f.Cursor != nil && f.Cursor.Held || f.slotIsRead()
}

// slotIsRead reports whether the slot is active, other than for the session that is still creating it.
func (f *Facts) slotIsRead() bool {
	return f.Slot != nil && f.Slot.Active && f.Slot.HolderApplication != "walpost/"+f.Name+"/init"
}

// besideActive says that the instance that answered is the one that publishes.
func (f *Facts) besideActive() bool { return f.Relay != nil && f.Relay.Slot.Streaming }
