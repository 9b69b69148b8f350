package poll

import "testing"

// TestPause grows with the windows, up to the last one that may be open.
func TestPause(t *testing.T) {
	t.Parallel()
	for n := range mostWindows {
		if now, next := pauseAfter(n), pauseAfter(n+1); now < shortest || next < now || next > longest {
			t.Fatalf("the pause is %s with %d windows, and then %s", now, n, next)
		}
	}
}
