package health

import (
	"errors"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// TestStandbyProbeWithGap: a gap always fails /readyz, but /readyz?standby=ok only if a rollout must stop.
func TestStandbyProbeWithGap(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*Snapshot)
		want   bool
	}{
		"stored":              {func(*Snapshot) {}, true},
		"during its backfill": {func(p *Snapshot) { p.SlotStreaming, p.Conditions.WithoutStream = false, true }, true},
		"only in memory":      {func(p *Snapshot) { p.Gaps[1].ID = 0 }, false},
		"another Kafka":       {func(p *Snapshot) { p.Gaps[1].Reason = checkpoint.AnotherKafka }, false},
		"stalled":             {func(p *Snapshot) { p.Conditions.PumpPoisoned, p.Poison = true, &PoisonedEvent{} }, false},
		"draining":            {func(p *Snapshot) { p.State = Draining }, false},
		"broken publication":  {func(p *Snapshot) { p.PublicationOK = new(false) }, false},
		"unreadable gaps":     {func(p *Snapshot) { p.Conditions.GapsDenied = errors.New("denied") }, false},
		"synchronous standby": {func(p *Snapshot) { p.Slot = &slot.Info{SyncStandby: true} }, false},
	} {
		now := time.Now()
		got := Snapshot{
			At: now, State: Streaming, Since: now, SlotStreaming: true, Sink: sink.Status{LastContact: now},
			Gaps: []checkpoint.Gap{{ID: 1, Reason: checkpoint.SlotLost}, {ID: 2, Reason: checkpoint.SlotMoved}},
		}
		tt.change(&got)
		if got.Judge(); got.Ready || got.StandbyReady != tt.want || tt.want && got.Reason != Gap {
			t.Errorf("%s: %+v, want StandbyReady %t and not Ready", name, got, tt.want)
		}
	}
}

// TestReadiness: what stands is shown with its reason, and soon; what was set aside, or passes
// in a moment, keeps nothing from being ready.
func TestReadiness(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for name, test := range map[string]struct {
		hold       *sink.Hold
		held       time.Duration
		pending    int
		lastAck    time.Duration // ago
		recovering bool
		want       string // the reason; empty: ready
	}{
		"nothing":                       {nil, 0, 0, 0, false, ""},
		"an election":                   {&sink.Hold{Topic: "t", Class: sink.Passing}, time.Second, 1, 0, false, ""},
		"a partition that takes none":   {&sink.Hold{Topic: "t", Class: sink.Passing}, 6 * time.Second, 1, 0, false, "partition_unavailable"},
		"nothing is delivered":          {&sink.Hold{Topic: "t", Class: sink.Passing}, 6 * time.Second, 1, 6 * time.Second, false, "kafka_unreachable"},
		"it fills the memory":           {&sink.Hold{Topic: "t", Class: sink.Passing, Reason: sink.NoLeader}, time.Minute, 1, time.Minute, false, "partition_unavailable"},
		"too few replicas":              {&sink.Hold{Topic: "t", Class: sink.Passing, Reason: "NOT_ENOUGH_REPLICAS"}, time.Minute, 1, time.Minute, false, "partition_unavailable"},
		"a missing topic":               {&sink.Hold{Topic: "t", Partition: -1, Class: sink.Permanent, Reason: "UNKNOWN_TOPIC_OR_PARTITION"}, 0, 1, 0, false, "topic_missing"},
		"a topic that is tried again":   {&sink.Hold{Topic: "t", Class: sink.Permanent, InQuarantine: true}, time.Second, 1, 0, false, ""},
		"the start waits for Kafka":     {&sink.Hold{Partition: -1, Class: sink.Passing}, 6 * time.Second, 0, 0, true, "kafka_unreachable"},
		"the start":                     {&sink.Hold{Partition: -1, Class: sink.Passing}, time.Second, 0, 0, true, "recovering"},
		"the start waits for a topic":   {&sink.Hold{Partition: -1, Class: sink.Passing, Reason: "UNKNOWN_TOPIC_OR_PARTITION"}, 6 * time.Second, 0, 0, true, "recovering"},
		"the start waits for a leader":  {&sink.Hold{Partition: -1, Class: sink.Passing, Reason: sink.NoLeader}, 6 * time.Second, 0, 0, true, "partition_unavailable"},
		"a full quarantine":             {&sink.Hold{Partition: -1, Class: sink.Permanent, Reason: sink.NotKept}, 0, 1, 0, false, "quarantine"},
		"the checkpoint is not written": {&sink.Hold{Partition: -1, Class: sink.Passing, Reason: sink.NotRegistered}, 6 * time.Second, 0, 0, true, "postgres_refuses"},
		"Kafka is away, nothing to do":  {&sink.Hold{Partition: -1, Class: sink.Passing}, 31 * time.Second, 0, 0, false, "kafka_unreachable"},
		"a quota slows us, and we flow": {&sink.Hold{Partition: -1, Class: sink.Passing, Reason: sink.Throttled}, time.Hour, 1, 0, false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := Snapshot{At: now, State: Streaming, Since: now, SlotStreaming: true, LastServerMessage: now, AgeKnown: true, AgeExact: true}
			s.Sink.LastContact = now
			if h := test.hold; h != nil {
				h.Since, h.Err = now.Add(-test.held), &client.Error{Verdict: client.Verdict{Reason: h.Reason, Hint: problem.Plain("mend it")}}
				s.Sink.Holds = []sink.Hold{*h}
			}
			if test.pending > 0 {
				s.OldestPending = now.Add(-test.lastAck)
			}
			s.PendingEvents, s.Conditions = test.pending, Conditions{LastSettled: now.Add(-test.lastAck), Scanning: test.recovering}
			s.Judge()
			if s.Ready != (test.want == "") || s.Reason.String() != test.want {
				t.Errorf("ready %t, reason %q; want reason %q", s.Ready, s.Reason, test.want)
			}
			if !s.Ready && (s.Detail == "" || s.Hint == nil) {
				t.Errorf("detail %q, hint %q: want both", s.Detail, s.Hint)
			}
		})
	}
}

// TestEveryReasonHasAHint: also where it is no hold of the sink.
func TestEveryReasonHasAHint(t *testing.T) {
	t.Parallel()
	now := time.Now()
	no := false
	for want, change := range map[string]func(*Snapshot){
		"kafka_connecting": func(s *Snapshot) { s.Sink.LastContact = time.Time{} },
		"postgres_silent":  func(s *Snapshot) { s.LastServerMessage = now.Add(-time.Minute) },
		"kafka_silent": func(s *Snapshot) { // the relay waits for room, and reads nothing
			s.OldestPending, s.Since = now.Add(-time.Minute), now.Add(-time.Minute)
			s.PendingEvents, s.Conditions.PumpBlocked, s.LastServerMessage = 1, true, now.Add(-time.Minute)
		},
		"publication": func(s *Snapshot) { s.PublicationOK = &no },
		"standby_behind": func(s *Snapshot) {
			s.Slot = &slot.Info{Standstill: &slot.Standstill{Since: now.Add(-time.Minute)}}
		},
		"kafka_moved": func(s *Snapshot) {
			s.Sink.Moved = &client.Error{Verdict: client.Verdict{Reason: sink.Moved, Hint: problem.Plain("restart")}}
			s.Gaps = []checkpoint.Gap{{Reason: checkpoint.SlotMoved}}
		},
		"gap":                 func(s *Snapshot) { s.Gaps = []checkpoint.Gap{{Reason: checkpoint.SlotMoved}} },
		"synchronous_standby": func(s *Snapshot) { s.Slot = &slot.Info{SyncStandby: true} },
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			s := Snapshot{At: now, State: Streaming, Since: now, SlotStreaming: true, LastServerMessage: now, AgeKnown: true, AgeExact: true}
			s.Sink.LastContact = now
			change(&s)
			s.Judge()
			if s.Reason.String() != want || s.Detail == "" || s.Hint == nil {
				t.Errorf("reason %q, detail %q, hint %q", s.Reason, s.Detail, s.Hint)
			}
		})
	}
}

func TestOutageComesBeforeAMissingTopic(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for away, want := range map[time.Duration]string{time.Second: "topic_missing", time.Minute: "kafka_unreachable"} {
		s := Snapshot{At: now, State: Streaming, Since: now, SlotStreaming: true, LastServerMessage: now}
		s.Sink.LastContact = now.Add(-away)
		s.Sink.Holds = []sink.Hold{
			{Topic: "t", Partition: -1, Class: sink.Permanent, Reason: "UNKNOWN_TOPIC_OR_PARTITION", Since: now.Add(-time.Hour), Err: &client.Error{}},
			{Partition: -1, Class: sink.Passing, Reason: "connection_refused", Since: now.Add(-away), Err: &client.Error{}},
		}
		if s.Judge(); s.Reason.String() != want {
			t.Errorf("Kafka is away for %s: reason %q, want %q", away, s.Reason, want)
		}
	}
}

func TestStreamClosedForABackfillIsNotSilence(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for streaming, want := range map[bool]Code{false: Gap, true: PostgresSilent} {
		s := Snapshot{
			At: now, State: CatchingUp, Since: now.Add(-time.Hour), SlotStreaming: streaming,
			Sink: sink.Status{LastContact: now}, Gaps: []checkpoint.Gap{{Reason: checkpoint.SlotMoved, Requested: true}},
		}
		if s.Judge(); s.Reason != want {
			t.Errorf("streaming %t: got %s, want %s", streaming, s.Reason, want)
		}
	}
}

func TestTopicCreationReachesNoBroker(t *testing.T) {
	t.Parallel()
	if got := holdReason(&sink.Hold{Topic: "t", Class: sink.Passing, Reason: sink.TopicMissing, Err: &client.Error{Verdict: client.Verdict{Class: sink.Passing, Reason: "connection_refused"}}}, true); got != KafkaUnreachable {
		t.Error(got)
	}
}
