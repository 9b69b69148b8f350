package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// receivedSpan is a line of testdata/otlpreceiver.
type receivedSpan struct {
	Trace, ID, Parent, State, Name, Kind string
	Start, End                           time.Time
	Attributes, Resource                 map[string]any
}

// startOTLPReceiver returns the addresses by protocol, and a function that lists the spans received so far.
func startOTLPReceiver(t *testing.T, program string) (map[string]string, func() []receivedSpan) {
	addresses := map[string]string{}
	for _, protocol := range []string{"http/protobuf", "grpc"} {
		port, err := proc.ReservePort()
		must.OK(t, err)
		t.Cleanup(port.Release)
		addresses[protocol] = "127.0.0.1:" + strconv.Itoa(port.Number)
	}
	out, err := os.Create(filepath.Join(t.TempDir(), "spans"))
	must.OK(t, err)
	cmd := exec.Command(program, addresses["http/protobuf"], addresses["grpc"])
	cmd.Stdout, cmd.Stderr = out, t.Output()
	stdin, err := cmd.StdinPipe()
	must.OK(t, err)
	must.OK(t, cmd.Start())
	t.Cleanup(func() { must.OK(t, errors.Join(stdin.Close(), cmd.Wait(), out.Close())) })
	return addresses, func() (spans []receivedSpan) {
		for in := json.NewDecoder(io.NewSectionReader(out, 0, 1<<30)); ; {
			var s receivedSpan
			if in.Decode(&s) != nil {
				return spans
			}
			spans = append(spans, s)
		}
	}
}

// insertTraced inserts events whose trace id is their number. Those with an odd number are sampled.
func (o *outbox) insertTraced(from, to int) {
	o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, traceparent, tracestate)
		select gen_random_uuid(), 'order', n::text, 'Created', jsonb_build_object('n', n), now() - interval '1 hour',
			format('00-%s-00000000000000aa-0%s', lpad(n::text, 32, '0'), n % 2), 'a=b'
		from generate_series($1::int, $2::int) n`, from, to)
}

// TestSpans compares the spans that the OpenTelemetry Collector's receiver decodes with the records in Kafka.
func TestSpans(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	program := filepath.Join(t.TempDir(), "otlpreceiver")
	build := exec.CommandContext(t.Context(), "go", "build", "-C", "testdata/otlpreceiver", "-o", program)
	build.Env, build.Stderr = append(os.Environ(), "GOWORK=off"), t.Output()
	must.OK(t, build.Run())
	for _, c := range []struct{ protocol, compression string }{{"http/protobuf", "none"}, {"http/protobuf", "gzip"}, {"grpc", "none"}, {"grpc", "gzip"}} {
		t.Run(c.protocol+" "+c.compression, func(t *testing.T) {
			const events = 2000
			addresses, received := startOTLPReceiver(t, program)
			o := newOutbox(t, kafkaMajor)
			name := o.createTopic("order")
			beforeCommit := time.Now()
			o.insertTraced(1, events)
			afterCommit := time.Now()
			r := o.startBinary(binary(t, false), []string{
				"OTEL_EXPORTER_OTLP_ENDPOINT=http://" + addresses[c.protocol], "OTEL_EXPORTER_OTLP_PROTOCOL=" + c.protocol, "OTEL_EXPORTER_OTLP_COMPRESSION=" + c.compression,
				"OTEL_BSP_SCHEDULE_DELAY=1000000", "OTEL_SERVICE_NAME=orders", "OTEL_RESOURCE_ATTRIBUTES=service.version=a%2Cb",
			})
			o.awaitCount("order", events)
			testkit.Await(t, "a full batch of spans", func() bool { return len(received()) >= 512 })
			r.stop() // flushes the others
			testkit.Await(t, "all spans", func() bool { return len(received()) == events/2 })

			byTrace, ids := map[string]receivedSpan{}, map[string]bool{}
			for _, s := range received() {
				byTrace[s.Trace], ids[s.ID] = s, true
				if s.Start.Before(beforeCommit) || s.Start.After(afterCommit) || !s.End.After(afterCommit) {
					t.Fatalf("a span lasts from %s to %s, and the commit was between %s and %s", s.Start, s.End, beforeCommit, afterCommit)
				}
			}
			if len(ids) != events/2 {
				t.Errorf("%d distinct span ids", len(ids))
			}
			for _, rec := range o.read("order") {
				n, headers := number(t, rec), map[string]string{}
				for _, h := range rec.Headers {
					headers[h.Key] = string(h.Value)
				}
				trace := fmt.Sprintf("%032d", n)
				if headers["traceparent"] != fmt.Sprintf("00-%s-00000000000000aa-0%d", trace, n%2) {
					t.Fatalf("event %d has the headers %v", n, headers)
				}
				got, want := byTrace[trace], receivedSpan{}
				if n%2 == 1 {
					want = receivedSpan{
						Trace: trace, ID: got.ID, Parent: "00000000000000aa", State: "a=b", Name: "send " + name, Kind: "Producer", Start: got.Start, End: got.End,
						Resource: map[string]any{"service.name": "orders", "service.version": "a,b", "walpost.slot": o.slot},
						Attributes: map[string]any{
							"messaging.system": "kafka", "messaging.operation.type": "send", "messaging.operation.name": "send", "messaging.destination.name": name,
							"messaging.destination.partition.id": strconv.Itoa(rec.Partition), "messaging.kafka.offset": float64(rec.Offset), "messaging.message.id": headers["id"],
						},
					}
				}
				if diff := cmp.Diff(want, got); diff != "" {
					t.Fatalf("the span of event %d (-want +got):\n%s", n, diff)
				}
			}
		})
	}
}

// TestSpansWithHungCollector: a collector that never responds blocks neither delivery nor shutdown.
func TestSpansWithHungCollector(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	hung, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	t.Cleanup(func() { _ = hung.Close() })
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	r := o.startBinary(binary(t, false), []string{
		"OTEL_EXPORTER_OTLP_ENDPOINT=http://" + hung.Addr().String(), "OTEL_EXPORTER_OTLP_TIMEOUT=1000000", "OTEL_BSP_EXPORT_TIMEOUT=1000000",
		"OTEL_BSP_MAX_QUEUE_SIZE=10", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=5",
	})
	r.awaitReady()
	o.insertTraced(1, 5000)
	o.awaitCount("order", 5000)
	o.awaitConfirmed()
	r.stop()
	r.awaitSaid("spans were dropped")
}
