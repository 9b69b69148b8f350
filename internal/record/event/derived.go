package event

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config/template"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// The formats of a time in a header. Any other value leaves it as PostgreSQL prints it.
const (
	formatRFC3339 = "rfc3339"
	formatMillis  = "millis"
)

// derived has the headers that are computed for each event. They depend on the row alone, never on its commit time:
// deduplication recognizes a record only if the stream, a backfill and polling give the same headers.
type derived struct {
	times       []timeHeader
	trace       int // the column with the trace context, or -1
	templates   []templateHeader
	cloudEvents *cloudEvents
	buf         []byte // the values of the current event
}

type timeHeader struct {
	planHeader
	format string
}

type templateHeader struct {
	name  string
	value template.Template
}

// compileDerived computes the constant headers, and sets p.derived if there are others.
func (p *Plan) compileDerived(at map[string]int) error {
	t, d := p.table, &derived{trace: -1}
	if column, there := at[t.TraceColumn]; there {
		d.trace = column
	}
	for _, h := range p.headers {
		format := ""
		if i := slices.IndexFunc(t.Headers, func(c HeaderColumn) bool { return c.Name == h.name }); i >= 0 {
			format = t.Headers[i].Format
		}
		if typ := p.types[h.column]; isTimestamp(typ) {
			format = cmp.Or(format, t.TimeFormat)
		} else if format != "" && typ != oidDate && typ != oidInt8 {
			return &Reject{
				Table: t.Name, Column: p.name(h.column), Err: problem.New("header "+h.name+" has a time format, but its column has no time type",
					"remove the format, or use a column of type timestamptz, timestamp, date, or bigint with milliseconds since 1970"),
			}
		}
		if format == formatRFC3339 || format == formatMillis {
			d.times = append(d.times, timeHeader{h, format})
		}
	}
	for _, h := range t.Values {
		value, bad := template.ParseValue(h.Value)
		if bad != nil {
			return fmt.Errorf("table %s: header %s: %w", t.Name, h.Name, bad)
		}
		if value.VariesByRow() {
			d.templates = append(d.templates, templateHeader{h.Name, value})
			continue
		}
		text, ev := []byte{}, Event{Schema: p.rel.Namespace, Table: t.Name}
		for i := range value {
			text = value[i].Apply(ev.AppendValue(text, &value[i]), len(text))
		}
		p.values = append(p.values, codec.Header{Name: h.Name, Value: text})
	}
	if t.CloudEvents {
		d.cloudEvents = p.compileCloudEvents()
	}
	if d.times != nil || d.trace >= 0 || d.templates != nil || d.cloudEvents != nil {
		p.derived = d
	}
	return nil
}

func (d *derived) traces() bool { return d != nil && d.trace >= 0 }

// derive completes the headers of an event. The new values are appended to buf.
func (p *Plan) derive(c *decoder.Change, ev *Event, buf []byte) ([]byte, error) {
	d := p.derived
	var err error
	for i := range d.times {
		h, from := &d.times[i], len(buf)
		at := ev.headerIndex(h.name)
		if at < 0 {
			continue
		}
		if buf = appendTime(buf, ev.Headers[at].Value, h.format); len(buf) > from {
			ev.Headers[at].Value = buf[from:]
			continue
		}
		if ev.Headers = slices.Delete(ev.Headers, at, at+1); h.required {
			err = p.reject(c, ev, h.column, "not a time between the years 1 and 9999, but it is a required header", "write a finite time, or make the header optional in the configuration")
		}
	}
	if d.traces() && len(ev.header(TraceParent)) == 0 {
		var parent, state []byte
		if buf, parent, state = ReadTraceContext(buf, textOf(c, d.trace)); parent != nil {
			ev.Headers = slices.DeleteFunc(ev.Headers, func(h codec.Header) bool { return h.Name == TraceParent || h.Name == TraceState })
			ev.addHeader(TraceParent, parent)
			ev.addHeader(TraceState, state)
		}
	}
	for _, h := range d.templates {
		from, missing := len(buf), (*template.Part)(nil)
		if buf, missing = ev.Expand(buf, h.value); len(buf) > mostBesidePayload {
			return nil, p.reject(c, ev, -1, fmt.Sprintf("header %s makes the headers larger than %d bytes", h.name, mostBesidePayload), intoPayload)
		}
		if missing == nil {
			ev.addHeader(h.name, buf[from:])
		}
	}
	if d.cloudEvents != nil {
		buf = d.cloudEvents.addHeaders(c, ev, buf)
	}
	return buf, err
}

// textOf returns a column as PostgreSQL prints it, or nil if it is NULL or absent.
func textOf(c *decoder.Change, column int) []byte {
	if column < 0 || column >= len(c.New) || c.New[column].Kind != decoder.Text {
		return nil
	}
	return c.New[column].Data
}

func isTimestamp(oid uint32) bool { return oid == oidTimestamptz || oid == oidTimestamp }

// FormatTime returns a column's text as a header with that format has it, or "" if the text is not a time.
func FormatTime(text []byte, format string) string { return string(appendTime(nil, text, format)) }

// appendTime reformats a timestamp or a count of milliseconds. It appends nothing if RFC 3339 cannot express the value.
func appendTime(buf, text []byte, format string) []byte {
	at, ok := parseTimestamp(text)
	if !ok {
		at, ok = parseMillis(text)
	}
	switch {
	case !ok || at.Year() < 1 || at.Year() > 9999:
		return buf
	case format == formatMillis:
		return strconv.AppendInt(buf, at.UnixMilli(), 10)
	}
	return at.AppendFormat(buf, time.RFC3339Nano)
}

// Expand appends the text of a template. It stops at a placeholder whose filtered value is empty, and returns it.
func (ev *Event) Expand(buf []byte, t template.Template) (_ []byte, missing *template.Part) {
	for i := range t {
		p, from := &t[i], len(buf)
		if buf = p.Apply(ev.AppendValue(buf, p), from); len(buf) == from {
			return buf, p
		}
	}
	return buf, nil
}

// AppendValue appends what a part of a template stands for, without its filters.
func (ev *Event) AppendValue(buf []byte, p *template.Part) []byte {
	switch p.Field {
	case template.AggregateType:
		return append(buf, ev.AggregateType...)
	case template.EventType:
		return append(buf, ev.Type...)
	case template.Schema:
		return append(buf, ev.Schema...)
	case template.Table:
		return append(buf, ev.Table...)
	case template.Header:
		return append(buf, ev.header(p.Header)...)
	case template.ID:
		return append(buf, ev.ID...)
	case template.AggregateID:
		return append(buf, ev.AggregateID...)
	}
	return append(buf, p.Text...)
}

func (ev *Event) headerIndex(name string) int {
	for i := range ev.Headers {
		if ev.Headers[i].Name == name {
			return i
		}
	}
	return -1
}

func (ev *Event) header(name string) []byte {
	if i := ev.headerIndex(name); i >= 0 {
		return ev.Headers[i].Value
	}
	return nil
}

// addHeader adds a header unless its value is empty.
func (ev *Event) addHeader(name string, value []byte) {
	if len(value) > 0 {
		ev.Headers = append(ev.Headers, codec.Header{Name: name, Value: value})
	}
}
