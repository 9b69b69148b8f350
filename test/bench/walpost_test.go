package main

import (
	"net"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// TestCountAfterShortDrain checks that a drain which ends while the first scrape is still cached gets its own counts.
func TestCountAfterShortDrain(t *testing.T) {
	t.Parallel()
	m := metrics.New(metrics.Options{Slot: "bench"})
	server := httptest.NewServer(m.Handler(nil))
	defer server.Close()
	w := &walpost{port: &proc.Port{Number: server.Listener.Addr().(*net.TCPAddr).Port}, before: make(chan counters, 1)}
	before, err := w.scrape(t.Context())
	must.OK(t, err)
	w.before <- before
	m.ProduceDone(time.Millisecond)
	var d Drain
	must.OK(t, w.count(t.Context(), &d))
	if d.Requests != 1 || d.Mallocs == 0 {
		t.Errorf("got %v requests and %v allocations", d.Requests, d.Mallocs)
	}
}
