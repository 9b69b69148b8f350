package connectorconfig

import (
	"cmp"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
)

const debeziumTraces = "Debezium adds traceparent and tracestate if OpenTelemetry is on its class path"

// decideTracing judges a key or a transform that asks for OpenTelemetry's headers. prefix is that of its transform.
func (r *reading) decideTracing(prefix string) verdict {
	r.report.tracing = true
	column := cmp.Or(strings.TrimSpace(r.value(prefix+"tracing.span.context.field", "")), config.UsualTraceColumn)
	if r.is(prefix+"tracing.span.context.format", "", "json") {
		return differs(Ignored, "tracing.span.context.format=json is not supported, so such a column produces no tracing headers", debeziumTraces,
			"if consumers read them, write the column in the properties format, and set records.trace_column to "+column)
	}
	switch r.opt.TraceColumn {
	case "":
		return differs(Ignored, "no tracing headers are added", debeziumTraces, "if consumers read them, set records.trace_column to "+column)
	case column:
		return ignored("records.trace_column sends the column's traceparent and tracestate")
	}
	return differs(Ignored, "the trace context is read from "+r.opt.TraceColumn, "Debezium reads it from "+column, "set records.trace_column to "+column)
}

// NoteTraceColumn adds a note on the column that Debezium reads without any key, unless the report already covers
// tracing. It is for callers that cannot see the table.
func (r *Report) NoteTraceColumn() {
	if !r.tracing {
		r.Entries = append(r.Entries, Entry{
			Key: "records.trace_column", Origin: "default", Decision: Ignored, Severity: SeverityNote,
			Does: "a column " + config.UsualTraceColumn + " produces no tracing headers", Difference: debeziumTraces,
			Hint: problem.Plain("if the outbox has that column, set records.trace_column to " + config.UsualTraceColumn),
		})
	}
}
