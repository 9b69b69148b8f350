package diagnose

import (
	"strings"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Status is the contract of /status.json, in which null stands for an unknown
// value. LSNs are strings, times RFC 3339 in UTC.
// Texts longer than 2 KiB are cut and end in "…".
type Status struct {
	At            time.Time         `json:"at"`
	StartedAt     time.Time         `json:"started_at"`
	Instance      string            `json:"instance"`
	State         string            `json:"state"`
	Since         time.Time         `json:"since"`
	Ready         bool              `json:"ready"`
	StandbyReady  bool              `json:"standby_ready"`
	Reason        *string           `json:"reason"`
	Detail        *string           `json:"detail"`
	Hint          *string           `json:"hint"`
	HintSteps     problem.Steps     `json:"hint_steps,omitempty"`
	Findings      []StatusFinding   `json:"findings"`
	LagSeconds    *float64          `json:"lag_seconds"`
	LagExact      bool              `json:"lag_exact"` // false: a bound
	Slot          OwnSlot           `json:"slot"`
	Cursor        *Cursor           `json:"cursor"` // null where a slot is read
	Positions     Positions         `json:"positions"`
	InFlight      InFlight          `json:"in_flight"`
	Received      uint64            `json:"received_events"`
	Published     Published         `json:"published"`
	Ignored       map[string]uint64 `json:"ignored"`
	Poison        *Poison           `json:"poison"`
	Gaps          []Gap             `json:"gaps"`
	KafkaOnly     int64             `json:"kafka_only_events"` // published, and lost by the database
	Holds         []Hold            `json:"holds"`
	HoldCount     int               `json:"hold_count"`
	PublicationOK *bool             `json:"publication_ok"`
	Publication   *string           `json:"publication_mark"` // changes with every change of it, and is never cut
	Protection    Protection        `json:"protection"`
	Maintenance   *Maintenance      `json:"maintenance"`
	CleanupWaits  *string           `json:"cleanup_waits"`  // why no row may be deleted at the moment, where the database cannot tell
	MissingTopics []string          `json:"missing_topics"` // Kafka had them, and does not know them now
	ClockSkew     *float64          `json:"clock_skew_seconds"`
	WALGuard      *WALGuard         `json:"wal_guard"` // null before the first look, and where the relay polls
	PollError     *string           `json:"poll_error"`
	PolledAt      *time.Time        `json:"polled_at"`

	LastServerMessage *time.Time `json:"last_server_message"` // of PostgreSQL, on the stream
	LastKafkaContact  *time.Time `json:"last_kafka_contact"`
	KafkaCluster      *string    `json:"kafka_cluster"` // its id

	SnapshotRows  *uint64 `json:"snapshot_rows,omitempty"` // read so far; only during the initial snapshot
	SnapshotTotal uint64  `json:"snapshot_total_rows,omitempty"`

	own []health.Finding // the snapshot's findings, until Findings is derived from them
}

// Slot is a replication slot as PostgreSQL shows it. /status.json, "walpost status" and
// "walpost debezium takeover --plan" all use it, so a position has one name in all of them.
type Slot struct {
	Name              string      `json:"name"`
	SystemID          *string     `json:"system_id"`
	Exists            *bool       `json:"exists"`
	Active            *bool       `json:"active"`
	ActivePID         *int32      `json:"active_pid"`
	HolderApplication *string     `json:"holder_application"`
	HolderAddress     *string     `json:"holder_address"`
	WALStatus         *string     `json:"wal_status"`
	InvalidationCause *string     `json:"invalidation_cause"`
	Failover          *bool       `json:"failover"`
	RestartLSN        *string     `json:"restart_lsn"`
	ConfirmedLSN      *string     `json:"confirmed_lsn"` // confirmed_flush_lsn of pg_replication_slots
	CurrentLSN        *string     `json:"current_lsn"`
	LagBytes          *int64      `json:"lag_bytes"`
	RetainedBytes     *int64      `json:"retained_bytes"`
	SafeWALBytes      *int64      `json:"safe_wal_bytes"`
	LimitBytes        *int64      `json:"limit_bytes"` // null when there is none
	RestartPinner     *SlotPinner `json:"restart_pinner"`
	OtherSlotsMax     *int64      `json:"other_slots_max_retained_bytes"`
	OtherSlot         *string     `json:"other_slots_max_name"`
}

// OwnSlot is the slot of this instance, as PostgreSQL showed it at polled_at.
type OwnSlot struct {
	Slot
	Timeline  *int32 `json:"timeline"`
	Streaming bool   `json:"streaming"` // this instance has the slot
}

// Cursor of a relay that polls, as it has written it last.
type Cursor struct {
	Table      string    `json:"table"`
	Held       bool      `json:"lease_held"` // by this instance
	LeaseUntil time.Time `json:"lease_until"`
	Windows    int       `json:"windows"` // windows that are being published
}

// SlotPinner is the session or prepared transaction that keeps restart_lsn back.
type SlotPinner struct {
	PID         *int32  `json:"pid"`
	Application *string `json:"application"`
	Prepared    *string `json:"prepared"`
	AgeSeconds  float64 `json:"age_seconds"`
}

// Protection against duplicates after a crash: null where it works, else why it does not.
type Protection struct {
	Fence      *string `json:"fence_off"`      // an old instance that lives on cannot write
	Tail       *string `json:"tail_off"`       // what the last one delivered was read
	Checkpoint *string `json:"checkpoint_off"` // the next one will know what we delivered
	// Copy is another protection: the relay of a clone does not take over.
	Copy *string `json:"copy_off"`
}

// Maintenance is planned work that an operator has announced.
type Maintenance struct {
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
	Reason string    `json:"reason"`
	By     string    `json:"by"`
}

// WALGuard is what the relay has found at its last look at the WAL that is held back.
type WALGuard struct {
	Stage  string  `json:"stage"`
	Budget int64   `json:"budget_bytes"` // 0: there is none
	Growth float64 `json:"growth_bytes_per_second"`
}

// Positions of this instance.
type Positions struct {
	Received  *string `json:"received_lsn"`
	LowWater  *string `json:"low_water_lsn"`
	Confirmed *string `json:"confirmed_lsn"` // sent to PostgreSQL
}

// InFlight is what was handed to Kafka and is not acknowledged.
type InFlight struct {
	Events       int        `json:"events"`
	Bytes        int64      `json:"bytes"`
	LimitBytes   int64      `json:"limit_bytes"`
	Partitions   int        `json:"partitions"`
	Transactions int        `json:"transactions"`
	OldestCommit *time.Time `json:"oldest_commit"`
	// BufferLimited says that relay.in_flight_bytes limits the throughput.
	BufferLimited bool    `json:"buffer_limited"`
	RoundTrip     float64 `json:"round_trip_seconds"` // of a produce request, smoothed
}

// Published counts since the start of the process.
type Published struct {
	Events     uint64     `json:"events"`
	PerSecond  float64    `json:"per_second"`
	LastCommit *time.Time `json:"last_commit"`
	LastAck    *time.Time `json:"last_ack"`
}

// Poison is the event that cannot be published.
type Poison struct {
	EventID   string    `json:"event_id"`
	Table     string    `json:"table"`
	CommitLSN string    `json:"commit_lsn"`
	Ordinal   uint32    `json:"ordinal"`
	Topic     *string   `json:"topic"`
	Partition *int32    `json:"partition"`
	Reason    string    `json:"reason"`
	Since     time.Time `json:"since"`
}

// Gap is a range of the WAL from which events may be missing in Kafka, until it is closed.
type Gap struct {
	ID     int64     `json:"id"` // 0: not written to the database yet
	From   string    `json:"from_lsn"`
	To     *string   `json:"to_lsn"` // null while the stream does not go on
	Reason string    `json:"reason"`
	Detail string    `json:"detail"`
	Tables []string  `json:"tables"` // the outbox tables at that time; null: all
	Gone   []string  `json:"dropped_tables,omitempty"`
	Since  time.Time `json:"since"`
	// Unproven is set if all its rows are backfilled, and only the proof that none was deleted is missing.
	Unproven bool `json:"unproven,omitempty"`
}

// Hold is a partition or topic that does not move.
type Hold struct {
	Topic     *string       `json:"topic"`
	Partition *int32        `json:"partition"`
	Class     string        `json:"class"`
	Reason    string        `json:"reason"`
	Detail    *string       `json:"detail"`
	Hint      *string       `json:"hint"`
	HintSteps problem.Steps `json:"hint_steps,omitempty"`
	Since     time.Time     `json:"since"`
	Attempts  int           `json:"attempts"`
}

// StatusFrom returns the JSON form of a snapshot. flags may be nil.
func StatusFrom(s health.Snapshot, flags problem.Flags) Status {
	out := StateOf(&s, flags)
	out.own = nil
	out.addFindings(&s, flags)
	return *out
}

// StateOf is StatusFrom without the list of findings.
func StateOf(s *health.Snapshot, flags problem.Flags) *Status {
	out := &Status{
		own: s.Findings,
		At:  s.At.UTC(), StartedAt: s.StartedAt.UTC(), Instance: s.Instance,
		State: string(s.State), Since: s.Since.UTC(), Ready: s.Ready, StandbyReady: s.StandbyReady,
		Reason: ClippedText(s.Reason.String()), Detail: ClippedText(s.Detail),
		LagExact: s.AgeExact,
		Slot:     ownSlot(s),
		Positions: Positions{
			Received: Position(s.Received), LowWater: Position(s.LowWater), Confirmed: Position(s.Confirmed),
		},
		InFlight: InFlight{
			Events: s.Sink.InFlightRecords, Bytes: s.Sink.InFlightBytes, LimitBytes: s.Sink.LimitBytes,
			Partitions: s.Sink.InFlightPartitions, Transactions: s.Pending, OldestCommit: Instant(s.OldestPending),
			BufferLimited: s.Sink.BufferLimited, RoundTrip: s.Sink.RoundTrip.Seconds(),
		},
		Received: s.EventsReceived, SnapshotRows: s.InitialRows, SnapshotTotal: s.InitialTotal,
		Published: Published{
			Events: s.EventsPublished, PerSecond: s.PublishedSec,
			LastCommit: Instant(s.LastEventCommit), LastAck: Instant(s.Sink.LastAck),
		},
		Ignored: s.Ignored, Gaps: GapsFrom(s.Gaps), KafkaOnly: s.KafkaOnly.Events, Holds: []Hold{}, HoldCount: s.Sink.HoldCount,
		Protection: Protection{
			Fence: ClippedText(s.Sink.Protection.Fence), Tail: ClippedText(s.Sink.Protection.Tail), Checkpoint: ClippedText(s.CheckpointOff.String()), Copy: ClippedText(s.CopyOff),
		},
		PublicationOK: s.PublicationOK, PolledAt: Instant(s.SlotAt),
		LastServerMessage: Instant(s.LastServerMessage), LastKafkaContact: Instant(s.Sink.LastContact),
		KafkaCluster: ClippedText(s.Sink.Cluster), CleanupWaits: ClippedText(s.CleanupWaits), MissingTopics: append([]string{}, s.Sink.Missing...),
	}
	if c := s.Cursor; c != nil {
		out.Cursor = &Cursor{c.Outbox, c.Held, c.LeaseUntil.UTC(), c.Windows}
	} else if s.Publication != "" {
		out.Publication = &s.Publication
	}
	if out.Ignored == nil {
		out.Ignored = map[string]uint64{}
	}
	if s.AgeKnown {
		out.LagSeconds = new(s.Age.Seconds())
	}
	if s.SkewKnown {
		out.ClockSkew = new(s.ClockSkew.Seconds())
	}
	if s.SlotErr != nil {
		out.PollError = ClippedText(s.SlotErr.Error())
	}
	if p := s.Poison; p != nil {
		out.Poison = &Poison{
			EventID: clip(p.EventID), Table: p.Table, CommitLSN: p.CommitLSN.String(), Ordinal: p.Ordinal,
			Topic: ClippedText(p.Topic), Partition: partition(p.Partition), Reason: clip(p.Reason), Since: p.Since.UTC(),
		}
	}
	out.Maintenance = MaintenanceFrom(s.Maintenance)
	for i := range s.Sink.Holds {
		out.Holds = append(out.Holds, holdFrom(&s.Sink.Holds[i], flags))
	}
	out.Hint, out.HintSteps = render(s.Hint, flags)
	return out
}

func ownSlot(s *health.Snapshot) OwnSlot {
	out := OwnSlot{Streaming: s.SlotStreaming}
	if s.Slot != nil {
		out.Slot = SlotFrom(s.Slot)
	}
	out.Name, out.SystemID = s.SlotName, ClippedText(s.SystemID)
	if s.Timeline != 0 {
		out.Timeline = &s.Timeline
	}
	return out
}

// SlotFrom converts what PostgreSQL has said of a slot.
func SlotFrom(i *slot.Info) Slot {
	out := Slot{
		Name: i.Name, SystemID: ClippedText(i.SystemID), Exists: &i.Exists, Active: &i.Active, ActivePID: i.ActivePID,
		HolderApplication: ClippedText(i.HolderApplication), HolderAddress: ClippedText(i.HolderAddress),
		WALStatus: ClippedText(i.WALStatus), InvalidationCause: ClippedText(i.InvalidationCause), Failover: i.Failover,
		CurrentLSN: Position(i.CurrentLSN), LagBytes: i.LagBytes, RetainedBytes: i.RetainedBytes,
		SafeWALBytes: i.SafeWALBytes, LimitBytes: i.LimitBytes, OtherSlotsMax: i.OtherSlotsMax, OtherSlot: ClippedText(i.OtherSlot),
	}
	if i.RestartLSN != nil {
		out.RestartLSN = Position(*i.RestartLSN)
	}
	if i.ConfirmedFlushLSN != nil {
		out.ConfirmedLSN = Position(*i.ConfirmedFlushLSN)
	}
	if p := i.RestartPinner; p != nil {
		out.RestartPinner = &SlotPinner{Application: ClippedText(p.Application), Prepared: ClippedText(p.Prepared), AgeSeconds: p.Age.Seconds()}
		if p.Prepared == "" {
			out.RestartPinner.PID = &p.PID
		}
	}
	return out
}

// GapsFrom converts gaps. The result is never nil, so that the JSON has a list.
func GapsFrom(gaps []checkpoint.Gap) []Gap {
	out := []Gap{}
	for _, g := range gaps {
		out = append(out, Gap{g.ID, g.From.String(), Position(g.To), g.Reason, clip(g.Detail), g.Tables, g.Dropped, g.NotedAt.UTC(), g.Unproven()})
	}
	return out
}

// MaintenanceFrom converts an announcement, which may be nil.
func MaintenanceFrom(m *checkpoint.Maintenance) *Maintenance {
	if m == nil {
		return nil
	}
	return &Maintenance{m.Since.UTC(), m.Until.UTC(), clip(m.Reason), m.By}
}

func holdFrom(h *sink.Hold, flags problem.Flags) Hold {
	out := Hold{
		Topic: ClippedText(h.Topic), Partition: partition(h.Partition), Class: h.Class.String(), Reason: h.Reason,
		Since: h.Since.UTC(), Attempts: h.Attempts,
	}
	if h.Err != nil {
		out.Detail = ClippedText(h.Err.Error())
		out.Hint, out.HintSteps = render(problem.RemedyOf(h.Err), flags)
	}
	return out
}

// render returns a hint with the relay's flags, and its steps for "walpost status".
func render(r *problem.Remedy, flags problem.Flags) (*string, problem.Steps) {
	r = r.With(flags)
	if len(r.String()) > maxText {
		return ClippedText(r.String()), nil
	}
	return ClippedText(r.String()), r.Export()
}

// maxText bounds a text. Event ids and the servers' error texts come from
// outside and may be of any size.
const maxText = 2048

func clip(s string) string {
	if len(s) <= maxText {
		return s
	}
	// A character that is cut through is invalid UTF-8.
	return strings.ToValidUTF8(s[:maxText], "") + "…"
}

// ClippedText returns a text for JSON: bounded in length, and null if it is empty.
func ClippedText(s string) *string { return words.NilIfEmpty(clip(s)) }

// Position returns an LSN for JSON, which is null if it is zero.
func Position(lsn pglogrepl.LSN) *string {
	if lsn == 0 {
		return nil
	}
	return ClippedText(lsn.String())
}

func partition(p int32) *int32 {
	if p < 0 {
		return nil
	}
	return &p
}

// Instant returns a time for JSON: in UTC, and null if it is zero.
func Instant(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return new(t.UTC())
}
