package shares

import (
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/relay/health"
)

// TestShareWithoutALease: the worker whose turn it is cannot take the share. Another one takes it, and offers it again later.
func TestShareWithoutALease(t *testing.T) {
	t.Parallel()
	s, start := &share{}, time.Now()
	for _, step := range []struct {
		at     time.Duration
		turn   bool
		owner  string
		wanted bool
	}{
		{0, true, "other", true}, // its relay waits for the lease
		{time.Second, false, "we", false},
		{2 * time.Second, false, "", false},
		{2*time.Second + orphanAfter, false, "", true},
		{keptFor, false, "we", true},
		{2 * keptFor, false, "we", false},
		{3 * keptFor, false, "", false},
		{3*keptFor + orphanAfter, false, "", true},
		{3*keptFor + orphanAfter + time.Second, false, "other", false}, // a third worker was faster
	} {
		if s.decide(start.Add(step.at), step.turn, step.owner, "we"); s.wanted != step.wanted {
			t.Errorf("%+v: wanted is %t", step, s.wanted)
		}
	}
}

// TestShareThatSpeaks: an instance that publishes one share is ready, though it waits for the lease of another one.
func TestShareThatSpeaks(t *testing.T) {
	t.Parallel()
	waits, publishes, fails := health.Snapshot{State: health.WaitingForSlot, StandbyReady: true}, health.Snapshot{Ready: true, StandbyReady: true}, health.Snapshot{}
	if weight(waits) <= 0 || weight(publishes) <= weight(waits) || weight(fails) <= weight(publishes) {
		t.Errorf("waits %d, publishes %d, fails %d", weight(waits), weight(publishes), weight(fails))
	}
	if gap := weight(health.Snapshot{State: health.Streaming, StandbyReady: true}); gap <= weight(publishes) || gap >= weight(fails) {
		t.Errorf("a share with a gap weighs %d, want between %d and %d", gap, weight(publishes), weight(fails))
	}
}

// TestExcludedThroughAnOutage: an instance with another template does not take the silence of the server for the end of its rival.
func TestExcludedThroughAnOutage(t *testing.T) {
	t.Parallel()
	w, start := &Worker{opt: Options{Config: &config.Config{}, Log: zap.NewNop()}}, time.Now()
	for _, step := range []struct {
		at                 time.Duration
		rival              string
		answered, excluded bool
	}{
		{0, "", true, false},
		{time.Second, "other", true, true},
		{2 * time.Second, "", true, true},
		{time.Minute, "", false, true},
		{2 * time.Minute, "", true, true},
		{2*time.Minute + time.Second, "", true, true},
		{2*time.Minute + checkpoint.WorkerSilence, "", true, false},
	} {
		w.admit(start.Add(step.at), checkpoint.Worker{Instance: step.rival}, step.answered)
		if excluded := w.excluded.Load() != nil; excluded != step.excluded {
			t.Errorf("%+v: excluded is %t", step, excluded)
		}
	}
}
