package transform

import (
	"errors"
	"math"
	"strings"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// timestampConverter gives a time another form.
type timestampConverter struct {
	side     side
	field    string // "": all of it
	target   string
	format   *dateFormat // nil: none
	unit     int64       // of unix, in nanoseconds
	defaults bool
	schemas  cache[*kafkaconnect.Schema]
	list     []kafkaconnect.Value
	text     []byte // of the converted value
}

const (
	nanosPerMilli = 1_000_000
	millisPerDay  = 24 * 60 * 60 * 1000
)

func newTimestampConverter(s *settings) transform {
	t := &timestampConverter{side: s.side}
	t.field, _ = s.text("field")
	t.target = s.need("target.type")
	if !strings.Contains(" string unix Date Time Timestamp ", " "+t.target+" ") {
		s.fail("target.type", "Kafka Connect does not accept this value", "use string, unix, Date, Time or Timestamp")
	}
	pattern, _ := s.text("format")
	if pattern == "" && t.target == "string" {
		s.fail("target.type", "Kafka Connect requires a format for the target type string", "add format, such as yyyy-MM-dd'T'HH:mm:ss.SSS'Z'")
	}
	if pattern != "" {
		t.format = s.dateFormat("format", "")
	}
	precision := s.textOr("unix.precision", "milliseconds")
	t.unit = map[string]int64{"seconds": 1e9, "milliseconds": nanosPerMilli, "microseconds": 1000, "nanoseconds": 1}[precision]
	if t.unit == 0 {
		s.fail("unix.precision", "Kafka Connect does not accept this value", "use seconds, milliseconds, microseconds or nanoseconds")
	}
	t.defaults = s.defaults()
	return t
}

func (t *timestampConverter) apply(r *Record) (bool, error) {
	d := t.side.of(r)
	if d.Schema == nil {
		if !d.Value.Valid {
			return true, nil
		}
		return false, errors.New("the transform requires a schema")
	}
	if t.field == "" {
		v, err := t.value(d.Schema, d.Value)
		s, _ := t.schemas.get(d.Schema, func() (*kafkaconnect.Schema, error) { return t.schemaOf(d.Schema.Optional), nil })
		*d = Datum{s, v}
		return true, err
	}
	if d.Value.Valid {
		if err := needStruct(d, "timestamps"); err != nil {
			return false, err
		}
	}
	s, _ := t.schemas.get(d.Schema, func() (*kafkaconnect.Schema, error) {
		out := *d.Schema
		out.Fields = append([]kafkaconnect.Field(nil), d.Schema.Fields...)
		for i := range out.Fields {
			if out.Fields[i].Name == t.field {
				out.Fields[i].Schema = t.schemaOf(out.Fields[i].Schema.Optional)
			}
		}
		return &out, nil
	})
	if !d.Value.Valid {
		d.Schema = s
		return true, nil
	}
	t.list = emptied(t.list)
	for i, f := range d.Schema.Fields {
		v := member(d, i, t.defaults)
		if f.Name == t.field {
			var err error
			if v, err = t.value(f.Schema, v); err != nil {
				return false, errors.New("field " + f.Name + ": " + err.Error())
			}
		}
		t.list = append(t.list, v)
	}
	*d = Datum{s, kafkaconnect.Value{Valid: true, List: t.list}}
	return true, nil
}

// schemaOf is the schema of the target type.
func (t *timestampConverter) schemaOf(nullable bool) *kafkaconnect.Schema {
	switch t.target {
	case "string":
		return optional(kafkaconnect.String, nullable)
	case "unix":
		return optional(kafkaconnect.Int64, nullable)
	case "Date":
		return logicalType(kafkaconnect.Int32, kafkaconnect.NameDate, nullable)
	case "Time":
		return logicalType(kafkaconnect.Int32, kafkaconnect.NameTime, nullable)
	}
	return logicalType(kafkaconnect.Int64, kafkaconnect.NameTimestamp, nullable)
}

func (t *timestampConverter) value(s *kafkaconnect.Schema, v kafkaconnect.Value) (kafkaconnect.Value, error) {
	var ms int64
	switch {
	case s.Name == kafkaconnect.NameTimestamp, s.Name == kafkaconnect.NameTime:
		ms = v.Int
	case s.Name == kafkaconnect.NameDate:
		ms = v.Int * millisPerDay
	case s.Type == kafkaconnect.String:
		if !v.Valid {
			return v, nil
		}
		if t.format == nil {
			return v, errors.New("the value is a string, but no format is set to parse it")
		}
		var err error
		if ms, err = t.format.parse(string(v.Bytes)); err != nil {
			return v, err
		}
	case s.Type == kafkaconnect.Int64:
		if ms = v.Int / (nanosPerMilli / min(t.unit, nanosPerMilli)); t.unit > nanosPerMilli {
			ms = times(v.Int, t.unit/nanosPerMilli)
		}
	default:
		return v, errors.New("the value is not of a date or time type")
	}
	if !v.Valid {
		return v, nil
	}
	out := kafkaconnect.Value{Valid: true, Int: ms}
	switch t.target {
	case "string":
		t.text = t.format.append(t.text[:0], ms)
		out = kafkaconnect.Value{Valid: true, Bytes: t.text}
	case "unix":
		if out.Int = times(ms, nanosPerMilli/min(t.unit, nanosPerMilli)); t.unit > nanosPerMilli {
			out.Int = ms / (t.unit / nanosPerMilli)
		}
	case "Date":
		out.Int = floorDiv(ms, millisPerDay)
	case "Time":
		out.Int = ms - floorDiv(ms, millisPerDay)*millisPerDay
	}
	return out, nil
}

func floorDiv(a, b int64) int64 {
	q := a / b
	if a%b < 0 {
		q--
	}
	return q
}

// times saturates, as Java's TimeUnit does.
func times(a, b int64) int64 {
	switch {
	case b == 1:
		return a
	case a > math.MaxInt64/b:
		return math.MaxInt64
	case a < math.MinInt64/b:
		return math.MinInt64
	}
	return a * b
}
