package relay

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// TestAgeAtLeast: where rows do not tell when they were written, the age is no upper bound, and the relay streams all the same.
func TestAgeAtLeast(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := health.Snapshot{State: health.Streaming, SlotStreaming: true, LastServerMessage: now, OldestPending: now.Add(-time.Second), PendingEvents: 1, At: now}
	s.Sink.LastContact = now
	st := &status{came: now}
	st.setAge(&s, true, false)
	s.Judge()
	if !s.AgeKnown || s.AgeExact || !s.AgeAtLeast || s.Age != time.Second || s.State != health.Streaming {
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

// TestStreamingSinceTheOutage checks that a stall which the session outlasts ends the time for which the relay has streamed.
func TestStreamingSinceTheOutage(t *testing.T) {
	t.Parallel()
	connected, st := time.Now(), &status{}
	at := func(second int) time.Time { return connected.Add(time.Duration(second) * time.Second) }
	for second, step := range []struct {
		state health.State
		since int
	}{{health.Streaming, 0}, {health.Streaming, 0}, {health.Holding, 0}, {health.Streaming, 3}, {health.Streaming, 3}} {
		s := health.Snapshot{At: at(second), State: step.state, Since: connected}
		st.dateRecovery(&s)
		if !s.Since.Equal(at(step.since)) {
			t.Errorf("at second %d: %s since %s, want second %d", second, s.State, s.Since.Sub(connected), step.since)
		}
	}
}

// TestReadyToTakeOver: an instance is no standby of a program that publishes nothing to Kafka.
func TestReadyToTakeOver(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for err, want := range map[error]bool{catalog.ErrInUse: true, slot.ErrOnlyPrinted: false, slot.ErrStranger: false} {
		k := classify(&problem.Error{Kind: err})
		s := health.Snapshot{State: k.state, Reason: k.reason, At: now, SlotAt: now}
		s.Sink.LastContact = now
		if s.Judge(); s.Ready || s.StandbyReady != want {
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
		b.start()
		b.commit(row{"1", "a", "one"})
		b.awaitRecords(1)
		isWrittenAgain := func() bool {
			time.Sleep(3 * checkpointInterval)
			before := l.saves()
			time.Sleep(2 * time.Minute)
			return l.saves() > before
		}
		if !isWrittenAgain() {
			t.Error("it is not written again while an event waits")
		}
		b.kafka.ack(0)
		b.await("no event", func() bool { return !b.relay.backlog.eventsWait() })
		if isWrittenAgain() {
			t.Error("it is written again while nothing waits")
		}
	})
}

// TestWaitingInstanceKeepsNothingOld: only the relay that has the slot knows what is in quarantine now.
func TestWaitingInstanceKeepsNothingOld(t *testing.T) {
	t.Parallel()
	b := withLeft(t, &left{})
	b.relay.checkpointer.Disable(errors.New("no right"))
	b.relay.opt.Cleanup = func() error { return errors.New("a lock") }
	if s := b.relay.Snapshot(); s.CheckpointOff == nil || len(s.Findings) != 1 || s.Findings[0].Code != health.CleanupFailed {
		t.Errorf("checkpoint %q, cleanup %v", s.CheckpointOff, s.Findings)
	}
	b.relay.status.set(time.Now(), health.WaitingForSlot, health.SlotInUse, nil)
	if s := b.relay.Snapshot(); s.CheckpointOff != nil || len(s.Findings) != 0 {
		t.Errorf("checkpoint %q, cleanup %v", s.CheckpointOff, s.Findings)
	}
}
