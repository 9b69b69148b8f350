package window

import (
	"testing"

	"github.com/walpost/walpost/internal/relay/poll/scan"
)

// TestPause grows with the windows, up to the last one that may be open.
func TestPause(t *testing.T) {
	t.Parallel()
	for n := range maxOpen {
		if now, next := pauseAfter(n), pauseAfter(n+1); now < scan.MinPause || next < now || next > scan.MaxPause {
			t.Fatalf("the pause is %s with %d windows, and then %s", now, n, next)
		}
	}
}
