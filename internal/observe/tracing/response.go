package tracing

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// The failures that OTLP allows a client to retry.
var (
	retryableHTTP = []int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}
	retryableGRPC = []string{"1", "4", "10", "11", "14", "15"} // cancelled, deadline exceeded, aborted, out of range, unavailable, data loss
)

// grpcExhausted is the status RESOURCE_EXHAUSTED, which may be retried only if it comes with a RetryInfo.
const grpcExhausted = "8"

// maxDelaySeconds bounds the delay that a collector can ask for.
const maxDelaySeconds = 3600

const (
	protocolHint  = "check the collector and OTEL_EXPORTER_OTLP_PROTOCOL: port 4317 usually takes grpc, and 4318 http/protobuf"
	loginHint     = "check the credentials in OTEL_EXPORTER_OTLP_HEADERS"
	limitHint     = "raise the collector's limits, sample fewer traces, or lower OTEL_BSP_MAX_EXPORT_BATCH_SIZE"
	collectorHint = "check the collector's log"
)

// The hints for the statuses that do not suggest a wrong port or protocol.
var (
	httpHints = map[int]string{
		http.StatusUnauthorized: loginHint, http.StatusForbidden: loginHint,
		http.StatusTooManyRequests: limitHint, http.StatusRequestEntityTooLarge: limitHint,
		http.StatusInternalServerError: collectorHint, http.StatusServiceUnavailable: collectorHint,
	}
	grpcHints = map[string]string{"7": loginHint, "16": loginHint, grpcExhausted: limitHint, "14": collectorHint}
)

// Field numbers of ExportTraceServiceResponse and google.rpc.Status, and of the messages that they contain.
const (
	responsePartialSuccess = 1
	partialRejected        = 1
	partialMessage         = 2
	statusDetails          = 3
	anyType                = 1
	anyValue               = 2
	retryInfoDelay         = 1
	durationSeconds        = 1
	durationNanos          = 2
)

// outcome is the result of one export request.
type outcome struct {
	err       error
	hint      string // replaces protocolHint
	retryable bool
	delay     time.Duration // that the collector asks for before the next request

	// A successful request can still reject spans, or carry a warning.
	rejected uint64
	remark   string
}

func (s *settings) readResponse(response *http.Response) outcome {
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if code := response.StatusCode; code/100 != 2 {
		return outcome{
			err: fmt.Errorf("the collector responded with HTTP status %d", code), hint: httpHints[code],
			retryable: slices.Contains(retryableHTTP, code), delay: retryAfter(response.Header.Get("Retry-After")),
		}
	}
	if err != nil {
		return outcome{err: err}
	}
	if s.grpc {
		field := func(name string) string { return cmp.Or(response.Trailer.Get(name), response.Header.Get(name)) }
		if status := field("Grpc-Status"); status != "0" {
			delay, found := retryInfo(field("Grpc-Status-Details-Bin"))
			return outcome{
				err:  fmt.Errorf("the collector responded with gRPC status %.10q: %.200s", status, s.maskHeaders(field("Grpc-Message"))),
				hint: grpcHints[status], retryable: slices.Contains(retryableGRPC, status) || status == grpcExhausted && found, delay: delay,
			}
		}
		body = unframe(body)
	}
	partial := message(body).field(responsePartialSuccess)
	return outcome{rejected: partial.varint(partialRejected), remark: fmt.Sprintf("%.200s", s.maskHeaders(string(partial.field(partialMessage))))}
}

// unframe returns the message in a gRPC body, or as much of it as can be read.
func unframe(body []byte) []byte {
	const prefix = 5 // the compression flag and the length
	if len(body) < prefix {
		return nil
	}
	if body[0] == 0 {
		return body[prefix:]
	}
	r, err := gzip.NewReader(bytes.NewReader(body[prefix:]))
	if err != nil {
		return nil
	}
	body, _ = io.ReadAll(io.LimitReader(r, maxResponseBytes))
	return body
}

// retryAfter parses a Retry-After header, which holds seconds or a date. An invalid one gives zero.
func retryAfter(value string) time.Duration {
	if at, err := http.ParseTime(value); err == nil {
		return min(max(time.Until(at), 0), maxDelaySeconds*time.Second)
	}
	seconds, _ := strconv.ParseUint(value, 10, 64)
	return time.Duration(min(seconds, maxDelaySeconds)) * time.Second
}

// retryInfo returns the delay of the RetryInfo in a base64-encoded google.rpc.Status.
func retryInfo(encoded string) (_ time.Duration, found bool) {
	status, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
	for _, detail := range message(status).fields(statusDetails) {
		if bytes.HasSuffix(detail.field(anyType), []byte("/google.rpc.RetryInfo")) {
			delay := detail.field(anyValue).field(retryInfoDelay)
			return time.Duration(min(delay.varint(durationSeconds), maxDelaySeconds)*1e9 + delay.varint(durationNanos)%1e9), true
		}
	}
	return 0, false
}

// fields returns the values of a repeated field, up to the first malformed part of m.
func (m message) fields(want protowire.Number) (values []message) {
	for {
		number, kind, size := protowire.ConsumeField(m)
		if size < 0 {
			return values
		}
		value := m[protowire.SizeTag(number):size]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if number == want {
			values = append(values, value)
		}
		m = m[size:]
	}
}

// field returns the value of a field, or nil.
func (m message) field(number protowire.Number) message {
	if values := m.fields(number); len(values) > 0 {
		return values[len(values)-1]
	}
	return nil
}

func (m message) varint(number protowire.Number) uint64 {
	value, _ := protowire.ConsumeVarint(m.field(number))
	return value
}
