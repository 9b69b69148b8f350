package tracing

import (
	"bytes"
	"context"
	"encoding/base64"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// cannedCollector gives one response to every request, and records their times.
type cannedCollector struct {
	status   int
	header   http.Header
	body     []byte
	requests []time.Time
}

func (c *cannedCollector) RoundTrip(*http.Request) (*http.Response, error) {
	c.requests = append(c.requests, time.Now())
	return &http.Response{StatusCode: c.status, Header: c.header, Body: io.NopCloser(bytes.NewReader(c.body))}, nil
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	const retryIn20s = "\x08\x08\x1a\x03\x0a\x01x\x1a\x30\x0a\x28type.googleapis.com/google.rpc.RetryInfo\x12\x04\x0a\x02\x08\x14"
	details := base64.StdEncoding.EncodeToString([]byte(retryIn20s))
	for name, c := range map[string]struct {
		protocol string
		status   int
		header   http.Header
		delay    time.Duration
		retried  bool
		hint     string
	}{
		"seconds":            {"", 429, http.Header{"Retry-After": {"20"}}, 20 * time.Second, true, limitHint},
		"date":               {"", 503, http.Header{"Retry-After": {"Sat, 01 Jan 2000 00:00:20 GMT"}}, 20 * time.Second, true, collectorHint},
		"beyond the timeout": {"", 429, http.Header{"Retry-After": {"99999999999999"}}, time.Hour, false, limitHint},
		"RetryInfo":          {"grpc", 200, http.Header{"Grpc-Status": {"8"}, "Grpc-Status-Details-Bin": {details}}, 20 * time.Second, true, limitHint},
		"cut RetryInfo":      {"grpc", 200, http.Header{"Grpc-Status": {"8"}, "Grpc-Status-Details-Bin": {details[:30]}}, 0, false, limitHint},
		"HTTP login":         {"", 401, nil, 0, false, loginHint},
		"gRPC login":         {"grpc", 200, http.Header{"Grpc-Status": {"16"}}, 0, false, loginHint},
		"wrong port":         {"", 404, nil, 0, false, protocolHint},
	} {
		synctest.Test(t, func(t *testing.T) {
			e, log := newExporter(endpoint+"OTLP_PROTOCOL="+c.protocol, nil)
			collector := &cannedCollector{status: c.status, header: c.header}
			e.client.Transport = collector
			e.export(t.Context(), []span{{}})
			retried := len(collector.requests) > 1
			e.export(t.Context(), []span{{}})
			delay := collector.requests[1].Sub(collector.requests[0])
			if delay < c.delay || delay > c.delay*6/5 || retried != c.retried || !strings.Contains(log(), c.hint) {
				t.Errorf("%s: waited %s, retried: %t\n%s", name, delay, retried, log())
			}
		})
	}
}

func TestPartialSuccess(t *testing.T) {
	t.Parallel()
	for _, variables := range []string{"", "OTLP_PROTOCOL=grpc", "OTLP_PROTOCOL=grpc OTLP_COMPRESSION=gzip"} {
		for body, rejects := range map[string]bool{"\x0a\x0e\x08\x01\x12\x0aold s3cr3t": true, "\x0a\x00": false, "": false, "{}": false} {
			synctest.Test(t, func(t *testing.T) {
				e, log := newExporter(endpoint+"OTLP_HEADERS=key=s3cr3t "+variables, nil)
				collector := &cannedCollector{status: 200, header: http.Header{"Grpc-Status": {"0"}}, body: e.frame([]byte(body))}
				e.client.Transport = collector
				add(e, sampled)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				e.Run(ctx)
				for part, want := range map[string]bool{"warn": rejects, "spans:1": rejects, "detail:old": rejects, "s3cr3t": false} {
					if strings.Contains(log(), part) != want || len(collector.requests) != 1 {
						t.Errorf("%s, %q: %d requests\n%s", variables, body, len(collector.requests), log())
					}
				}
			})
		}
	}
}

func TestResourceNamesTheSlot(t *testing.T) {
	t.Parallel()
	if e, _ := newExporter(endpoint, nil); e.resource["walpost.slot"] != "orders" {
		t.Error(e.resource)
	}
}
