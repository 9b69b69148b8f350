package wire

import (
	"testing"
	"time"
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
