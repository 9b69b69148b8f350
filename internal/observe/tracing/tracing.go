// Package tracing exports a span for each sampled event over OTLP, as the standard OTEL_* variables configure it.
//
// It encodes OTLP itself: the SDK's exporters link gRPC, which would add to the memory of every relay.
package tracing

import (
	"context"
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
}

// New returns nil unless the environment turns tracing on. It logs the settings that it cannot follow.
func New(environ []string, version string, readFile func(string) ([]byte, error), log *zap.Logger) *Exporter {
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
	}
	e.dropped.Add(int64(len(batch) + len(e.queue)))
	e.logDropped()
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
	ctx, cancel := context.WithTimeout(ctx, e.exportTimeout)
	defer cancel()
	body := e.frame(encodeRequest(e.resource, batch))
	for pause := time.Second; ; pause *= 2 {
		retryable, err := e.post(ctx, body)
		if err == nil {
			return true
		}
		if time.Since(e.failureLogged) > warningInterval {
			e.failureLogged = time.Now()
			e.log.Warn("span export failed; events are not affected", zap.String("collector", e.endpoint.Host), zap.String("error", e.maskHeaders(err.Error())),
				zap.String("hint", "check the collector and OTEL_EXPORTER_OTLP_PROTOCOL: port 4317 usually takes grpc, and 4318 http/protobuf"))
		}
		if !retryable || retry.Wait(ctx, pause) != nil {
			return false
		}
	}
}
