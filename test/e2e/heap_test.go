package e2e

import (
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
)

var liveHeapPattern = regexp.MustCompile(`(?m)^go_gc_heap_live_bytes(?:\{[^}]*\})? (\S+)$`)

// heapWatch has the largest live heap that a relay has reported. The resident size would include the binary's pages,
// whose number depends on the kernel and its page cache.
type heapWatch struct {
	t     *testing.T
	relay *relay

	mu   sync.Mutex
	peak float64 // in MB
}

// watchHeap samples the relay's live heap until the test ends.
func (r *relay) watchHeap() *heapWatch {
	h := &heapWatch{t: r.t, relay: r}
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for retry.Wait(r.t.Context(), 500*time.Millisecond) == nil && r.Running() {
			h.sample()
		}
	})
	r.t.Cleanup(sampling.Wait)
	return h
}

// sample reads the live heap once, and returns the peak. It is zero for as long as the relay has not reported one.
func (h *heapWatch) sample() float64 {
	var live float64
	_, body, _ := h.relay.get("/metrics") // fails until the relay listens
	if m := liveHeapPattern.FindSubmatch(body); m != nil {
		live, _ = strconv.ParseFloat(string(m[1]), 64)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.peak = max(h.peak, live/1e6)
	return h.peak
}

// wantAtMost logs the peak so far, and checks it against a limit in MB.
func (h *heapWatch) wantAtMost(limit float64, what string) {
	h.t.Helper()
	peak := h.sample()
	h.t.Logf("%s: live heap up to %.1f MB", what, peak)
	if peak == 0 || peak > limit {
		h.t.Errorf("%s: the live heap was %.1f MB, want above 0 and at most %.0f MB", what, peak, limit)
	}
}
