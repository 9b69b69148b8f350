package tracing

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/sink"
)

const (
	endpoint = "OTLP_ENDPOINT=http://127.0.0.1:1 "
	sampled  = "00-0102030405060708790a0b0c0d0e0f10-0102030405060708-01"
)

// newExporter takes variables without their prefix, and also returns the log.
func newExporter(variables string, readFile func(string) ([]byte, error)) (*Exporter, func() string) {
	var environ []string
	for v := range strings.FieldsSeq(strings.ReplaceAll(variables, "OTLP_", "EXPORTER_OTLP_")) {
		environ = append(environ, "OTEL_"+v)
	}
	core, logs := observer.New(zap.InfoLevel)
	return New(environ, "v1", "orders", readFile, zap.New(core)), func() (text string) {
		for _, l := range logs.All() {
			text += fmt.Sprintln(l.Level, l.Message, l.ContextMap())
		}
		return text
	}
}

func add(e *Exporter, traceparent string) {
	e.Add(&sink.Record{Topic: "t", Headers: []sink.Header{{Name: "traceparent", Value: []byte(traceparent)}}}, 0, func(uint32) time.Time { return time.Time{} })
}

func TestSettings(t *testing.T) {
	t.Parallel()
	const plain, method = "http://127.0.0.1:1/v1/traces", "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
	for _, c := range []struct{ variables, url, logged string }{
		{"", "", ""},
		{"CONFIG_FILE=otel.yaml", "", "OTEL_CONFIG_FILE"},
		{endpoint + "SDK_DISABLED=TRUE", "", ""},
		{endpoint + "TRACES_EXPORTER=none", "", ""},
		{endpoint + "TRACES_EXPORTER=zipkin", "", "OTEL_TRACES_EXPORTER"},
		{endpoint + "TRACES_EXPORTER=console,otlp", plain, "OTEL_TRACES_EXPORTER"},
		{"TRACES_EXPORTER=otlp", "http://localhost:4318/v1/traces", ""},
		{"OTLP_ENDPOINT=https://c/otlp/", "https://c/otlp/v1/traces", ""},
		{endpoint + "OTLP_TRACES_ENDPOINT=https://c/spans", "https://c/spans", ""},
		{"OTLP_ENDPOINT=c:4317 OTLP_PROTOCOL=grpc", "https://c:4317" + method, ""},
		{"OTLP_ENDPOINT=c:4317 OTLP_PROTOCOL=grpc OTLP_INSECURE=true", "http://c:4317" + method, ""},
		{"OTLP_ENDPOINT=user:s3cr3t@c:4318", "", "OTEL_EXPORTER_OTLP_ENDPOINT"},
		{endpoint + "OTLP_HEADERS=Authorization:s3cr3t==", "", "OTEL_EXPORTER_OTLP_HEADERS"},
		{endpoint + "OTLP_HEADERS=a/s3cr3t==", "", "OTEL_EXPORTER_OTLP_HEADERS"},
		{endpoint + "OTLP_CERTIFICATE=missing.pem", "", "OTEL_EXPORTER_OTLP_CERTIFICATE"},
		{endpoint + "OTLP_PROTOCOL=http/json", plain, "OTEL_EXPORTER_OTLP_PROTOCOL"},
		{endpoint + "OTLP_TIMEOUT=10s", plain, "OTEL_EXPORTER_OTLP_TIMEOUT"},
		{endpoint + "TRACES_SAMPLER=xray", plain, "OTEL_TRACES_SAMPLER"},
		{endpoint + "TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=10", plain, "OTEL_TRACES_SAMPLER_ARG"},
		{endpoint + "OTLP_LOGS_HEADERS=key=s3cr3t", plain, "OTEL_EXPORTER_OTLP_LOGS_HEADERS"},
	} {
		e, log := newExporter(c.variables, os.ReadFile)
		var url string
		if e != nil {
			url = e.endpoint.String()
		}
		if url != c.url || !strings.Contains(log(), c.logged) || c.logged == "" && strings.Contains(log(), "warn") || strings.Contains(log(), "s3cr3t") {
			t.Errorf("%s: exports to %q, and logs:\n%s", c.variables, url, log())
		}
	}
}

func TestSampling(t *testing.T) {
	t.Parallel()
	unsampled := sampled[:53] + "02"
	for _, c := range []struct {
		sampler, traceparent string
		spans                int
	}{
		{"", sampled, 1},
		{"", `"` + sampled + `"`, 1},
		{"", "01" + sampled[2:] + "-more", 1},
		{"", unsampled, 0},
		{"parentbased_always_off", sampled, 1},
		{"always_off", sampled, 0},
		{"traceidratio TRACES_SAMPLER_ARG=0.5", unsampled, 1},
		{"traceidratio TRACES_SAMPLER_ARG=0.4", sampled, 0},
		{"always_on", unsampled, 1},
		{"always_on", "", 0},
		{"always_on", sampled + "-more", 0},
		{"always_on", "ff" + sampled[2:], 0},
		{"always_on", sampled[:36] + "0000000000000000-01", 0},
		{"always_on", strings.ReplaceAll(sampled, "a", "x"), 0},
	} {
		e, _ := newExporter(endpoint+"TRACES_SAMPLER="+c.sampler, nil)
		if add(e, c.traceparent); len(e.queue) != c.spans {
			t.Errorf("%+v: %d spans", c, len(e.queue))
		}
	}
}

func TestFullQueueDropsSpans(t *testing.T) {
	t.Parallel()
	e, log := newExporter(endpoint+"BSP_MAX_QUEUE_SIZE=2", nil)
	for range 5 {
		add(e, sampled)
	}
	if e.logDropped(); !strings.Contains(log(), "spans:3") {
		t.Error(log())
	}
}

func TestResponsesOverTLS(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		protocol   string
		status     int
		grpcStatus string
		retried    bool
	}{
		{"http/protobuf", http.StatusServiceUnavailable, "", true},
		{"http/protobuf", http.StatusTemporaryRedirect, "", false},
		{"grpc", http.StatusOK, "14", true},
		{"grpc", http.StatusOK, "16", false},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int32
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if got := r.Header.Get("Authorization"); got != "Basic a+b=" {
					t.Errorf("Authorization is %q", got)
				}
				if w.Header().Set("Grpc-Status", "0"); requests.Add(1) == 1 {
					w.Header().Set("Grpc-Status", c.grpcStatus)
					w.Header().Set("Location", "/elsewhere")
					w.WriteHeader(c.status)
				}
			}))
			server.EnableHTTP2 = c.protocol == "grpc"
			server.StartTLS()
			defer server.Close()
			e, log := newExporter("OTLP_CERTIFICATE=ca.pem OTLP_HEADERS=authorization=Basic%20a+b= OTLP_PROTOCOL="+c.protocol+" OTLP_ENDPOINT="+server.URL, func(string) ([]byte, error) {
				return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), nil
			})
			if accepted := e.export(context.Background(), []span{{}}); accepted != c.retried || !strings.Contains(log(), "responded with") {
				t.Errorf("accepted: %t, after %d requests\n%s", accepted, requests.Load(), log())
			}
		})
	}
}

// exportTo sends a span to a collector, without a retry, and returns the outcome and the log.
func exportTo(t *testing.T, protocol, headers string, collector http.HandlerFunc) (accepted bool, logged string) {
	t.Helper()
	server := httptest.NewUnstartedServer(collector)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()
	e, log := newExporter("OTLP_HEADERS="+headers+" OTLP_PROTOCOL="+protocol+" OTLP_ENDPOINT="+server.URL, nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	e.log = e.log.WithOptions(zap.Hooks(func(zapcore.Entry) error { cancel(); return nil }))
	return e.export(ctx, []span{{}}), log()
}

func TestQuotedHeadersAreMasked(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		protocol, headers string
		collector         http.HandlerFunc
	}{
		"gRPC message": {"grpc", "api-key=Key%20a/s3cr3t", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Grpc-Status", "16")
			w.Header().Set("Grpc-Message", "refused "+url.PathEscape(r.Header.Get("Api-Key")))
		}},
		"key without a name": {"grpc", "S3CR3T==", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Grpc-Status", "16")
			w.Header().Set("Grpc-Message", "refused s3cr3t")
		}},
		"malformed response": {"http/protobuf", "api-key=s3cr3t", func(w http.ResponseWriter, r *http.Request) {
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_, _ = fmt.Fprintf(conn, "refused:%s\r\n\r\n", r.Header.Get("Api-Key"))
				_ = conn.Close()
			}
		}},
	} {
		if _, log := exportTo(t, c.protocol, c.headers, c.collector); !strings.Contains(log, "refused") || strings.Contains(log, "s3cr3t") {
			t.Errorf("%s: %s", name, log)
		}
	}
}

func TestResponseHeadersAreBounded(t *testing.T) {
	t.Parallel()
	for _, protocol := range []string{"http/protobuf", "grpc"} {
		for size, want := range map[int]bool{maxResponseBytes / 2: true, 2 * maxResponseBytes: false} {
			accepted, log := exportTo(t, protocol, "", func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Grpc-Status", "0")
				w.Header().Set("Padding", strings.Repeat("x", size))
			})
			if accepted != want {
				t.Errorf("%s, %d bytes: accepted is %t\n%s", protocol, size, accepted, log)
			}
		}
	}
}
