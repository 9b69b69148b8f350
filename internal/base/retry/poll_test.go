package retry

import (
	"testing"
	"time"
)

func TestPollPause(t *testing.T) {
	t.Parallel()
	for took, want := range map[time.Duration]time.Duration{time.Millisecond: time.Second, 100 * time.Millisecond: 2 * time.Second, time.Minute: 5 * time.Second} {
		if got := PollPause(took, time.Second); got != want {
			t.Errorf("after %s: got %s, want %s", took, got, want)
		}
	}
}
