package relay

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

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
			s := Snapshot{State: Streaming, Since: now, SlotStreaming: true, LastServerMessage: now, AgeKnown: true, AgeExact: true}
			s.Sink.LastContact = now
			if h := test.hold; h != nil {
				h.Since, h.Err = now.Add(-test.held), &sink.DeliveryError{Reason: h.Reason, HintText: "mend it"}
				s.Sink.Holds = []sink.Hold{*h}
			}
			if test.pending > 0 {
				s.OldestPending = now.Add(-test.lastAck)
			}
			s.judge(now, &status{lastAck: now.Add(-test.lastAck)}, test.pending, test.recovering)
			if s.Ready != (test.want == "") || s.Reason != test.want {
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
			s.blocked, s.LastServerMessage = true, now.Add(-time.Minute)
		},
		"publication":    func(s *Snapshot) { s.PublicationOK = &no },
		"standby_behind": func(s *Snapshot) { s.Slot = &slot.Info{Standstill: &slot.Standstill{Since: now.Add(-time.Minute)}} },
		"kafka_moved": func(s *Snapshot) {
			s.Sink.Moved = &sink.DeliveryError{Reason: sink.Moved, HintText: "restart"}
			s.Gaps = []checkpoint.Gap{{Reason: checkpoint.SlotMoved}}
		},
		"gap":                 func(s *Snapshot) { s.Gaps = []checkpoint.Gap{{Reason: checkpoint.SlotMoved}} },
		"synchronous_standby": func(s *Snapshot) { s.Slot = &slot.Info{SyncStandby: true} },
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			s := Snapshot{State: Streaming, Since: now, SlotStreaming: true, LastServerMessage: now, AgeKnown: true, AgeExact: true}
			s.Sink.LastContact = now
			change(&s)
			pending := 0
			if !s.OldestPending.IsZero() {
				pending = 1
			}
			s.judge(now, &status{}, pending, false)
			if s.Reason != want || s.Detail == "" || s.Hint == nil {
				t.Errorf("reason %q, detail %q, hint %q", s.Reason, s.Detail, s.Hint)
			}
		})
	}
}

// TestAgeAtLeast: where rows do not tell when they were written, the age is no upper bound, and the relay streams all the same.
func TestAgeAtLeast(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := Snapshot{State: Streaming, SlotStreaming: true, LastServerMessage: now, OldestPending: now.Add(-time.Second), undated: true}
	s.Sink.LastContact = now
	st := &status{came: now}
	s.age(now, st, 1, false)
	s.judge(now, st, 1, false)
	if !s.AgeKnown || s.AgeExact || !s.AgeAtLeast || s.Age != time.Second || s.State != Streaming {
		t.Errorf("%s, age %s: known %t, exact %t, at least %t", s.State, s.Age, s.AgeKnown, s.AgeExact, s.AgeAtLeast)
	}
}

// TestAgeBehindBusyServer: what the relay has got and published bounds the age, though the server has always
// written more than that.
func TestAgeBehindBusyServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.kafka.auto = true
		b.start()
		_, end := b.commit(row{"1", "a", "one"})
		b.awaitConfirmed(end)
		b.relay.status.caughtUp(time.Now().Add(-time.Hour))
		b.monitor.seen.Store(&slot.Observation{At: time.Now().Add(-time.Minute), Info: &slot.Info{CurrentLSN: end + 1<<30}})
		_, end = b.commit(row{"2", "a", "two"})
		b.awaitConfirmed(end)
		if s := b.relay.Snapshot(); !s.AgeKnown || s.AgeExact || s.Age > 30*time.Minute {
			t.Errorf("age %s: known %t, exact %t", s.Age, s.AgeKnown, s.AgeExact)
		}
		if next := b.relay.backlog.unpublished(); next == nil || *next > 30*time.Minute {
			t.Errorf("the next relay is told %v", next)
		}
	})
}

// TestReadyToTakeOver: an instance is no standby of a program that publishes nothing to Kafka.
func TestReadyToTakeOver(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for err, want := range map[error]bool{slot.ErrInUse: true, slot.ErrOnlyPrinted: false, slot.ErrStranger: false} {
		k := classify(&slot.Error{Kind: err})
		s := Snapshot{State: k.state, Reason: k.reason.String(), SlotAt: now}
		s.Sink.LastContact = now
		if s.judge(now, &status{}, 0, false); s.Ready || s.StandbyReady != want {
			t.Errorf("%v: ready %t, ready to take over %t", err, s.Ready, s.StandbyReady)
		}
	}
}

// TestCheckpointTellsOfWaitingEvents: who cannot ask the relay sees in the database how old they are.
func TestCheckpointTellsOfWaitingEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		b.kafka.auto = false
		r := b.relay.checkpointer
		b.start()
		b.commit(row{"1", "a", "one"})
		b.awaitRecords(1)
		changed := func(saved time.Time) bool {
			r.writeLock.Lock()
			defer r.writeLock.Unlock()
			was := r.savedAt
			defer func() { r.savedAt = was }()
			r.savedAt = saved
			return r.changed(0, nil)
		}
		b.await("a checkpoint", func() bool { return !changed(time.Now()) })
		if !changed(time.Now().Add(-time.Hour)) {
			t.Error("it is not written again while an event waits")
		}
		b.kafka.ack(0)
		b.await("no event", func() bool { return !b.relay.backlog.eventsWait() })
		if changed(time.Now().Add(-time.Hour)) {
			t.Error("it is written again while nothing waits")
		}
	})
}

// TestWaitingInstanceKeepsNothingOld: only the relay that has the slot knows what is in quarantine now.
func TestWaitingInstanceKeepsNothingOld(t *testing.T) {
	t.Parallel()
	b := withLeft(t, &left{})
	b.relay.checkpointer.disable(errors.New("no right"))
	b.relay.opt.Cleanup = func() error { return errors.New("a lock") }
	if s := b.relay.Snapshot(); s.CheckpointOff == nil || len(s.Findings) != 1 || s.Findings[0].Code != health.CleanupFailed {
		t.Errorf("checkpoint %q, cleanup %v", s.CheckpointOff, s.Findings)
	}
	b.relay.status.set(time.Now(), WaitingForSlot, health.SlotInUse, nil)
	if s := b.relay.Snapshot(); s.CheckpointOff != nil || len(s.Findings) != 0 {
		t.Errorf("checkpoint %q, cleanup %v", s.CheckpointOff, s.Findings)
	}
}

func TestOutageComesBeforeAMissingTopic(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for away, want := range map[time.Duration]string{time.Second: "topic_missing", time.Minute: "kafka_unreachable"} {
		s := Snapshot{State: Streaming, Since: now, SlotStreaming: true, LastServerMessage: now}
		s.Sink.LastContact = now.Add(-away)
		s.Sink.Holds = []sink.Hold{
			{Topic: "t", Partition: -1, Class: sink.Permanent, Reason: "UNKNOWN_TOPIC_OR_PARTITION", Since: now.Add(-time.Hour), Err: &sink.DeliveryError{}},
			{Partition: -1, Class: sink.Passing, Reason: "connection_refused", Since: now.Add(-away), Err: &sink.DeliveryError{}},
		}
		if s.judge(now, &status{lastAck: now}, 0, false); s.Reason != want {
			t.Errorf("Kafka is away for %s: reason %q, want %q", away, s.Reason, want)
		}
	}
}

// TestStandbyBeforeGap: the reason "gap" says that events flow.
func TestStandbyBeforeGap(t *testing.T) {
	t.Parallel()
	away := &slot.Error{Text: "away", HintText: "start it"}
	for _, c := range []struct {
		reason, want   string
		stream, commit error
	}{
		{"gap", health.StandbyMissing.String(), away, nil},
		{"gap", "gap", nil, nil},
		{"postgres_unreachable", health.StandbyMissing.String(), nil, away},
		{"postgres_unreachable", "postgres_unreachable", away, nil},
		{"poison", "poison", away, away},
	} {
		s := Snapshot{Reason: c.reason}
		if s.waitsForStandby(c.stream, c.commit); s.Reason != c.want {
			t.Errorf("%+v: reason %q", c, s.Reason)
		}
	}
}
