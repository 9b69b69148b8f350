package main

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/relay"
)

// waiting answers probes while there is no relay that could: the process would
// be restarted for nothing.
type waiting struct {
	name    string // of the slot
	started time.Time
	stop    func()

	mu     sync.Mutex
	since  time.Time
	err    error
	reason string
	seen   status.Decision
	seenAt time.Time
}

// newWaiting listens at admin.listen until end is called.
func newWaiting(ctx context.Context, cfg *config.Config, log *zap.Logger, complete func(hint string) string, page admin.Page, reason string, cause error) (*waiting, error) {
	now := time.Now()
	w := &waiting{name: command.SharesOf(cfg)[0], started: now, since: now, reason: reason, err: cause, stop: func() {}}
	if cfg.Admin.Listen == "" {
		return w, nil
	}
	server, err := admin.New(admin.Options{
		Listen: cfg.Admin.Listen, Snapshot: w.snapshot, Live: func() error { return nil },
		Metrics: metrics.New(metrics.Options{Slot: w.name, Version: version, Revision: revision}), Log: log, CompleteHint: complete,
		Page: page, TrustLoopback: cfg.Admin.TrustLoopback,
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Run(ctx); err != nil {
			log.Warn("cannot serve health probes", zap.Error(err))
		}
	})
	w.stop = func() { cancel(); serving.Wait() }
	return w, nil
}

// failed notes why it still waits.
func (w *waiting) failed(reason string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = err
	w.reason = reason
}

// saw notes the slot and gaps, for the metrics.
func (w *waiting) saw(d status.Decision) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seen, w.seenAt = d, time.Now()
}

// end frees the address.
func (w *waiting) end() {
	if w != nil {
		w.stop()
	}
}

func (w *waiting) snapshot() relay.Snapshot {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := relay.Snapshot{
		At: time.Now(), StartedAt: w.started, State: relay.Holding, Since: w.since, Reason: w.reason, SlotName: w.name,
		Slot: w.seen.Slot, SlotAt: w.seenAt, Gaps: w.seen.Gaps,
	}
	if w.err != nil {
		s.Detail, s.Hint = w.err.Error(), problem.Hint(w.err)
	}
	return s
}
