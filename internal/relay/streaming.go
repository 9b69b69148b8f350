package relay

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay/health"
)

// errResumeStreaming ends the session that followed a fallback.
var errResumeStreaming = errors.New("restarting the stream with protocol 2")

// WantsStreaming tells package slot whether the session should stream large transactions.
func (r *resume) WantsStreaming() bool {
	t := r.term
	return t.opt.Source.Streaming && t.streaming.BeginSession(t.now()) && !health.IsWide(r.found.Published)
}

// CheckCatalog is called by package slot at the commit of a streamed transaction.
func (r *resume) CheckCatalog() error { return r.term.opt.Source.CheckCatalog() }

// changesProtocol reports whether a session has ended only so that the next one uses the other protocol.
func changesProtocol(cause error) bool {
	return streaming.IsFallback(cause) || errors.Is(cause, errResumeStreaming)
}

// noteProtocolChange logs such a change, and pauses streaming after a fallback.
func (r *Relay) noteProtocolChange(cause error) {
	fallback, ok := errors.AsType[*streaming.FallbackError](cause)
	if !ok {
		r.log.Info("reconnecting to stream large transactions again")
		return
	}
	pause := r.streaming.Pause(r.now(), fallback.LSN)
	r.opt.Metrics.StreamingFallback(string(fallback.Reason))
	r.log.Info("reconnecting with protocol 1; PostgreSQL spills large transactions to disk meanwhile", zap.String("reason", string(fallback.Reason)),
		zap.Stringer("lsn", fallback.LSN), zap.Duration("for_at_least", pause), zap.Error(fallback.Cause))
}

// closeForFallback ends the stream in good order, so that the next session does not find the slot in use.
func (r *Relay) closeForFallback(ctx context.Context, stream Stream, fallback error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	pumpEnded := make(chan error, 1)
	pumpEnded <- fallback
	if err := closeStream(ctx, stream, pumpEnded); err != nil {
		r.log.Debug("replication stream did not close cleanly", zap.Error(err))
	}
	r.opt.Metrics.StreamDisconnect("streaming_fallback")
}

// resumeStreaming restarts the session when the pause after a fallback is over.
func (c *chores) resumeStreaming() {
	info := c.monitor.Latest().Info
	if info == nil || info.RestartLSN == nil || info.ConfirmedFlushLSN == nil {
		return
	}
	if c.streaming.ResumeDue(c.now(), streaming.Positions{Restart: *info.RestartLSN, Confirmed: *info.ConfirmedFlushLSN, WALEnd: info.CurrentLSN}) {
		c.restartSession(errResumeStreaming)
	}
}
