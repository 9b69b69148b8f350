// Package tracing exports a span for each sampled event over OTLP, as the standard OTEL_* variables configure it.
//
// It encodes OTLP itself: the SDK's exporters link gRPC, which would add to the memory of every relay.
package tracing

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/sink"
)

const (
	flushTimeout    = time.Second // for the remaining spans at shutdown
	warningInterval = time.Minute
)

// Exporter queues spans and sends them to a collector. It drops spans rather than block.
type Exporter struct {
	*settings
	client  *http.Client
	log     *zap.Logger
	queue   chan span
	dropped atomic.Int64 // since the last warning

	// Only Run uses these.
	failureLogged, dropLogged time.Time
	notBefore                 time.Time // the end of the delay that the collector has asked for
	rejected                  uint64    // spans since the last warning
	remark                    string    // the collector's newest reason
	rejectionLogged           time.Time
}

// New returns nil unless the environment turns tracing on. It logs the settings that it cannot follow.
func New(environ []string, version, slot string, readFile func(string) ([]byte, error), log *zap.Logger) *Exporter {
	env := newEnvironment(environ, log)
	if len(env.unread) == 0 {
		return nil
	}
	var client *http.Client
	s, err := env.settings(version)
	if s != nil {
		client, err = s.newClient(readFile)
	}
	if err != nil {
		log.Warn("tracing is off", zap.Error(err))
	}
	if client == nil {
		return nil
	}
	s.resource["walpost.slot"] = cmp.Or(s.resource["walpost.slot"], slot)
	log.Info("exporting spans", zap.String("collector", s.endpoint.Host))
	return &Exporter{settings: s, client: client, log: log, queue: make(chan span, s.queueSize)}
}

// Add queues the span of a record that Kafka has just acknowledged, if the record is sampled.
// commitTime receives the record's Tag.Tx.
func (e *Exporter) Add(r *sink.Record, offset int64, commitTime func(tx uint32) time.Time) {
	p, ok := parseTraceparent(header(r, "traceparent"))
	if !ok || !e.samples(p) {
		return
	}
	s := span{
		parent: p, topic: r.Topic, eventID: boundedText(sink.EventID(r.Headers)), state: boundedText(header(r, "tracestate")),
		partition: r.Partition, offset: offset, start: commitTime(r.Tag.Tx), end: time.Now(),
	}
	if s.start.IsZero() || s.start.After(s.end) { // PostgreSQL's clock can be ahead
		s.start = s.end
	}
	select {
	case e.queue <- s:
	default:
		e.dropped.Add(1)
	}
}

// Run exports spans until ctx ends, and then flushes the queue.
func (e *Exporter) Run(ctx context.Context) {
	defer e.client.CloseIdleConnections()
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(flushTimeout, cancel) })()
	ticker := time.NewTicker(e.delay)
	defer ticker.Stop()
	var batch []span
	for last := false; !last && sending.Err() == nil; {
		select {
		case s := <-e.queue:
			if batch = append(batch, s); len(batch) < e.batchSize {
				continue
			}
		case <-ticker.C:
		case <-ctx.Done():
			if last = len(e.queue) == 0; !last {
				continue
			}
		}
		if len(batch) > 0 && !e.export(sending, batch) {
			e.dropped.Add(int64(len(batch)))
		}
		batch = batch[:0]
		if time.Since(e.dropLogged) > warningInterval {
			e.logDropped()
		}
		if time.Since(e.rejectionLogged) > warningInterval {
			e.logRejected()
		}
	}
	e.dropped.Add(int64(len(batch) + len(e.queue)))
	e.logDropped()
	e.logRejected()
}

// logRejected reports the partial successes since its last call.
func (e *Exporter) logRejected() {
	text := "the collector rejected spans; events are not affected"
	if e.rejected == 0 {
		if e.remark == "" {
			return
		}
		text = "the collector accepted the spans with a warning"
	}
	e.log.Warn(text, zap.Uint64("spans", e.rejected), zap.String("detail", e.remark), zap.String("hint", collectorHint))
	e.rejectionLogged = time.Now()
	e.rejected = 0
	e.remark = ""
}

func (e *Exporter) logDropped() {
	if n := e.dropped.Swap(0); n > 0 {
		e.dropLogged = time.Now()
		e.log.Warn("spans were dropped; events are not affected", zap.Int64("spans", n),
			zap.String("hint", "check the collector, sample fewer traces, or raise OTEL_BSP_MAX_QUEUE_SIZE"))
	}
}

// export sends a batch, with retries, and reports whether the collector has accepted it.
func (e *Exporter) export(ctx context.Context, batch []span) bool {
	if retry.Wait(ctx, time.Until(e.notBefore)) != nil { // the delay can outlast the batch that caused it
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, e.exportTimeout)
	defer cancel()
	body := e.frame(encodeRequest(e.resource, batch))
	for pause := time.Second; ; pause *= 2 {
		o := e.post(ctx, body)
		if o.err == nil {
			e.rejected += min(o.rejected, uint64(len(batch)))
			e.remark = cmp.Or(o.remark, e.remark)
			return true
		}
		if time.Since(e.failureLogged) > warningInterval {
			e.failureLogged = time.Now()
			e.log.Warn("span export failed; events are not affected", zap.String("collector", e.endpoint.Host),
				zap.String("error", e.maskHeaders(o.err.Error())), zap.String("hint", cmp.Or(o.hint, protocolHint)))
		}
		delay := o.delay + rand.N(o.delay/5+1)
		e.notBefore = time.Now().Add(delay)
		if !o.retryable || retry.Wait(ctx, max(delay, retry.Jittered(pause))) != nil {
			return false
		}
	}
}
