package admin

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/base/singleflight"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
)

// Page is the status page at "/".
type Page interface {
	// Record is called once a second. With shares, the counters are the sums of all.
	Record(Status)
	// Serve answers a local client. relays has one entry for each share, and at least one.
	Serve(w http.ResponseWriter, r *http.Request, relays []Status)
}

func (s *Server) page(w http.ResponseWriter, r *http.Request) {
	if !s.isLocal(r) {
		answer(w, http.StatusForbidden, notLocal)
		return
	}
	queries := []*singleflight.Query[health.Snapshot]{s.snapshot}
	for i, name := range slices.Sorted(maps.Keys(s.shares)) {
		queries = append(queries[:i], s.shares[name])
	}
	var relays []Status
	for _, q := range queries {
		snapshot, ok := q.Get(r.Context())
		if !ok {
			answer(w, http.StatusServiceUnavailable, map[string]any{"error": locked})
			return
		}
		relays = append(relays, s.statusFrom(snapshot))
	}
	s.opt.Page.Serve(w, r, relays)
}

// record feeds the page's history until ctx ends.
func (s *Server) record(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		if snapshot, ok := s.snapshot.Get(ctx); ok {
			s.opt.Page.Record(s.withShares(ctx, diagnose.StatusFrom(snapshot, nil)))
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (s *Server) withShares(ctx context.Context, status Status) Status {
	if len(s.shares) > 0 {
		status.Received, status.Published.Events = 0, 0
	}
	for _, q := range s.shares {
		share, _ := q.Get(ctx)
		status.Received += share.EventsReceived
		status.Published.Events += share.EventsPublished
	}
	return status
}
