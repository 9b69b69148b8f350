package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// Sender is what the slot's WAL sender did during a few samples. They are taken only while the slot lags.
type Sender struct {
	Samples int  // zero: none were taken, or the role may not see that session
	Blocked int  // it waited for the relay to read
	Idle    int  // it waited for new WAL
	Spills  bool // it wrote a large transaction to disk, or read one back
	Streams bool // it streamed a large transaction
}

// Backlog is the amount of unconfirmed WAL from which decoding can explain a lag.
const Backlog = 1 << 20

// slowAck is a round trip to Kafka that no distance explains.
const slowAck = time.Second

// bottleneck assigns the local relay's lag to Kafka, walpost or PostgreSQL. It is nil without lag or without evidence.
// Back pressure travels upstream, so the stage furthest downstream that is saturated is the cause.
func (f *Facts) bottleneck() *health.Finding {
	r := f.Relay
	if !f.besideActive() || r.State == string(health.Holding) || r.Reason != nil && r.reason() != health.Gap && r.reason() != health.GapUnproven {
		return nil
	}
	if late := r.LagSeconds != nil && *r.LagSeconds >= 1; r.State != string(health.CatchingUp) && (!late || !r.InFlight.BufferLimited) {
		return nil
	}
	trip := seconds(r.InFlight.RoundTrip).Round(100 * time.Microsecond)
	var found health.Finding
	switch quota := r.quota(); {
	case quota != nil:
		found = health.NewFinding(health.LagKafka, words.OrEmpty(quota.Detail), quota.Remedy())
		found.Cause = health.KafkaThrottled.Kind().Cause
	case r.InFlight.BufferLimited:
		found = health.NewFinding(health.LagBuffer, fmt.Sprintf("the relay can send only relay.in_flight_bytes (%s) per round trip to Kafka, which takes %s", words.Size(&r.InFlight.LimitBytes), trip),
			"raise relay.in_flight_bytes, and the relay's memory limit with it")
		found.Cause += fmt.Sprintf(" at a round-trip time of %s", trip)
	case r.InFlight.Events > 0 && (seconds(r.InFlight.RoundTrip) >= slowAck || 2*r.InFlight.Bytes > r.InFlight.LimitBytes || len(r.Holds) > 0 || r.At.Sub(*cmp.Or(r.Published.LastAck, &r.Since)) > health.Stuck):
		found = health.NewFinding(health.LagKafka, fmt.Sprintf("Kafka has yet to acknowledge %s; recent round trips took %s", words.Plural(r.InFlight.Events, "event"), trip),
			"check the load of the brokers and the network to them")
	case 2*f.Sender.Blocked > f.Sender.Samples:
		found = health.NewFinding(health.LagRelay, "PostgreSQL is waiting for the relay to read the stream, and Kafka keeps up", "check the relay's CPU limit and the network to PostgreSQL")
		f.adviseNarrowing(&found)
	case f.Sender.Samples == 0 && r.InFlight.Events > 0:
		found = health.NewFinding(health.LagReading, "Kafka keeps up with the events that the relay reads", "if the lag grows, check the CPU use of PostgreSQL and of the relay")
	default:
		return f.decoding()
	}
	return &found
}

// decoding describes the backlog of a WAL sender that is not waiting, or returns nil.
func (f *Facts) decoding() *health.Finding {
	s := f.Sender
	if f.Slot == nil || f.Slot.LagBytes == nil || *f.Slot.LagBytes < Backlog || 2*(s.Blocked+s.Idle) > s.Samples {
		return nil
	}
	size := words.Size(f.Slot.LagBytes)
	found := health.NewFinding(health.LagPostgres, "PostgreSQL has "+size+" of WAL left to decode, which includes the changes of all other tables",
		"wait for decoding to catch up; if the lag keeps growing, slow down bulk writes on this server")
	if found.Cause = "PostgreSQL is decoding " + size + " of WAL"; s.Spills {
		found.Cause += ", with a large transaction that spills to disk"
		found.Advise(problem.Do("wait for decoding to catch up; smaller transactions or a higher logical_decoding_work_mem avoid the spill"))
	} else if s.Streams {
		found.Cause += ", with a large transaction that is streamed"
	}
	f.adviseNarrowing(&found)
	return &found
}

// blame adds the bottleneck, which may be nil, to a finding about lag.
func blame(f *health.Finding, bottleneck *health.Finding) {
	if b := bottleneck; b != nil {
		f.Text, f.Cause, f.Part, f.Role = f.Text+": "+b.Text, b.Cause, b.Part, b.Role
		f.Advise(b.Hint)
	}
}

// quota is the hold of a broker that throttles the instance, or nil.
func (l *Status) quota() *Hold {
	if i := slices.IndexFunc(l.Holds, func(h Hold) bool { return h.Reason == sink.Throttled }); i >= 0 {
		return &l.Holds[i]
	}
	return nil
}

// adviseNarrowing extends a finding about lag if a wide publication prevents the configured streaming. A few samples
// can miss the spill, so none is required.
func (f *Facts) adviseNarrowing(lag *health.Finding) {
	if !f.StreamsLarge || !health.IsWide(f.Published) {
		return
	}
	lag.Text += "; " + health.WidePublication(f.Published).Error()
	if f.Sender.Spills {
		lag.Advise(problem.Do("wait for decoding to catch up, then %s", health.NarrowHint))
	} else {
		lag.Advise(lag.Hint.Or("If bulk writes cause the lag, %s", health.NarrowHint))
	}
}
