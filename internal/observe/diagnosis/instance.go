package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// Instance is what only a running relay knows. Its JSON is the field "relay" of "walpost status".
type Instance struct {
	Instance      string          `json:"instance"`
	State         string          `json:"state"`
	Since         time.Time       `json:"since"`
	Reason        *string         `json:"reason"`
	Detail        *string         `json:"detail"`
	Hint          *problem.Remedy `json:"hint"`
	LagSeconds    *float64        `json:"lag_seconds"`
	InFlight      int64           `json:"in_flight_events"`
	Partitions    int             `json:"in_flight_partitions"`
	Published     uint64          `json:"published_events"`
	PublishedSec  float64         `json:"published_per_second"`
	Poison        *PoisonEvent    `json:"poison"`
	Protection    Protection      `json:"protection"`
	SnapshotRows  *uint64         `json:"snapshot_rows,omitempty"` // read so far; only during the initial snapshot
	SnapshotTotal uint64          `json:"snapshot_total_rows,omitempty"`

	At           time.Time        `json:"-"`
	Streaming    bool             `json:"-"` // it has the slot
	UnwrittenGap bool             `json:"-"` // it knows of a gap that is not in the database yet
	Publication  string           `json:"-"` // the mark of the one that it saw last
	Cluster      string           `json:"-"` // the id of its Kafka cluster
	KafkaContact time.Time        `json:"-"`
	Holds        []Hold           `json:"-"` // worst first
	Reported     []health.Finding `json:"-"` // those with an Origin

	InFlightBytes int64         `json:"-"`
	LimitBytes    int64         `json:"-"` // relay.in_flight_bytes
	BufferLimited bool          `json:"-"` // that limit bounds the throughput
	RoundTrip     time.Duration `json:"-"` // of a produce request
	LastAck       time.Time     `json:"-"`

	worstGap string // the subject of the gap that Detail describes
}

// AddGap notes the instance's next open gap. Its id is zero until it is stored.
func (l *Instance) AddGap(id int64, unproven bool) {
	l.UnwrittenGap = l.UnwrittenGap || id == 0
	if l.worstGap == "" && !unproven {
		l.worstGap = gapSubject(id)
	}
}

// Protection against duplicates after a crash: null where it works, else why it does not.
type Protection struct {
	Fence      *string `json:"fence_off"`      // an old instance that lives on cannot write
	Tail       *string `json:"tail_off"`       // what the last one delivered was read
	Checkpoint *string `json:"checkpoint_off"` // the next one will know what we delivered
	// Copy is another protection: the relay of a clone does not take over.
	Copy *string `json:"copy_off"`
}

// PoisonEvent is the event that stops progress.
type PoisonEvent struct {
	EventID   string    `json:"event_id"`
	Table     string    `json:"table"`
	CommitLSN string    `json:"commit_lsn"`
	Topic     string    `json:"topic"`
	Reason    string    `json:"reason"`
	Since     time.Time `json:"since"`
}

// Hold is a partition, topic or, without Topic, cluster that takes no events.
type Hold struct {
	Topic, Reason, Detail string
	Hint                  *problem.Remedy
	Transient             bool
	Since                 time.Time
}

// InstanceID is the last part of a relay's application_name.
func InstanceID(application string) string {
	return application[strings.LastIndexByte(application, '/')+1:]
}

// Findings are what the instance reports, beginning with the reason of /readyz. l may be nil.
func (l *Instance) Findings() (list []health.Finding) {
	if l == nil {
		return nil
	}
	if f := l.Unready(); f != nil {
		list = append(list, *f)
	}
	seen := map[string]bool{}
	for _, h := range l.Holds { // one for each other reason that needs an operator
		if l.State == string(health.Holding) && !h.Transient && !seen[h.Reason] && h.Detail != l.firstDetail() {
			f := health.NewFinding(health.Blocked, health.EventsWait(cmp.Or(h.Detail, h.Reason)), h.Hint)
			f.Since, f.Subject = h.Since, h.Reason
			list = append(list, f)
		}
		seen[h.Reason] = true
	}
	for _, f := range l.Reported {
		if f.Origin == health.RelayOnly {
			list = append(list, f)
		}
	}
	if f := l.Snapshotting(); f != nil {
		list = append(list, *f)
	}
	return list
}

func notPublishing(cause string) string { return "the relay is not publishing: " + cause }

func (l *Instance) firstDetail() string {
	if l.Poison != nil {
		return l.Poison.Reason
	}
	return words.OrEmpty(l.Detail)
}

// Unready is the finding for the reason of /readyz. It is nil for a standby, and for a gap that the database shows.
func (l *Instance) Unready() *health.Finding {
	reason, detail := l.reason(), words.OrEmpty(l.Detail)
	var hold Hold
	if i := slices.IndexFunc(l.Holds, func(h Hold) bool { return h.Detail == l.firstDetail() }); i >= 0 {
		hold = l.Holds[i]
	}
	var f health.Finding
	switch p := l.Poison; {
	case p != nil:
		f = health.NewFinding(health.Poison, fmt.Sprintf("event %s of table %s at %s cannot be published: %s", p.EventID, p.Table, p.CommitLSN, p.Reason), cmp.Or(hold.Hint, l.Hint))
		if cause := quarantineCause(hold.Reason, hold.Topic); cause != "" {
			f.Cause, f.Role = "an event is refused: "+cause, health.ByKafka
		}
	case l.Reason == nil, l.State == string(health.WaitingForSlot), reason == health.GapUnproven, reason == health.Gap && !l.UnwrittenGap && l.State != string(health.Stopped):
		return nil
	case reason == health.Gap && l.State != string(health.Stopped):
		f = health.NewFinding(reason, detail, l.Hint)
		f.Subject = l.worstGap
	case reason == health.KafkaMoved, reason == health.CheckpointDenied, reason == health.RoutingDiffers:
		f = health.NewFinding(reason, detail, l.Hint)
	case reason == health.TwoPrimaries && l.Streaming:
		f = health.NewFinding(reason, detail, l.Hint)
		f.SetImpact(health.Loses)
	case hold.Topic != "":
		f = health.NewFinding(reason, health.EventsWait(detail), l.Hint)
	default:
		f = health.NewFinding(reason, notPublishing(words.OrUnknown(detail)), l.Hint)
	}
	switch {
	case l.State == string(health.Stopped), f.Code == health.DSNChanged:
		f.SetImpact(health.Stops)
	case f.Code == health.TopicMissing && hold.Topic != "":
		f.Cause = quarantineCause(sink.TopicMissing, hold.Topic)
	case f.Code == health.KafkaRefuses, f.Code == health.KafkaUnreachable:
		f.Cause = cmp.Or(health.KafkaCause(hold.Reason), f.Cause)
		if hold.Topic != "" && hold.Reason == sink.TopicDenied {
			f.SetImpact(health.Delays)
		}
	}
	if f.Since = l.Since; l.State == string(health.Streaming) || l.State == string(health.CatchingUp) { // the state is older than the reason
		if f.Since = (time.Time{}); l.LagSeconds != nil && f.Impact >= health.Delays {
			f.Since = l.At.Add(-seconds(*l.LagSeconds))
		}
	}
	return &f
}

// StillLooking says that the instance has yet to find out what Kafka has, or to record what it lacks.
func (l *Instance) StillLooking() bool {
	return l.UnwrittenGap || l.State == string(health.Starting) || slices.Contains([]health.Code{health.PostgresUnreachable, health.TooManyConnections, health.Recovering, health.KafkaConnecting, health.KafkaUnreachable}, l.reason())
}

// IsStandby says that the instance waits for another one to release the slot. l may be nil.
func (l *Instance) IsStandby() bool {
	return l != nil && l.State == string(health.WaitingForSlot) && l.reason() == health.SlotInUse
}

func (l *Instance) reason() health.Code {
	if l == nil {
		return health.Code{}
	}
	return health.ParseCode(words.OrEmpty(l.Reason))
}

// clusterHold is the instance's fault with Kafka as a whole, or nil.
func (l *Instance) clusterHold() *Hold {
	if i := slices.IndexFunc(l.Holds, func(h Hold) bool { return h.Topic == "" }); i >= 0 {
		return &l.Holds[i]
	}
	return nil
}
