package transform

import (
	"cmp"
	"encoding/base64"
	"errors"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// cast gives fields, or all of a key or value, another type.
type cast struct {
	side     side
	whole    kafkaconnect.Type // 0: fields
	fields   map[string]kafkaconnect.Type
	defaults bool
	schemas  cache[*kafkaconnect.Schema]
	list     []kafkaconnect.Value
	texts    []byte                 // of the record's values that became strings
	text     kafkaconnect.Converter // Java's text of numbers
	logical  kafkaconnect.Converter // Java's text of dates
}

// keepBytes is the size up to which a buffer is kept for the next record.
const keepBytes = 1 << 20

var castTypes = map[string]kafkaconnect.Type{
	"INT8": kafkaconnect.Int8, "INT16": kafkaconnect.Int16, "INT32": kafkaconnect.Int32, "INT64": kafkaconnect.Int64,
	"FLOAT32": kafkaconnect.Float32, "FLOAT64": kafkaconnect.Float64, "BOOLEAN": kafkaconnect.Boolean, "STRING": kafkaconnect.String,
}

func newCast(s *settings) transform {
	t := &cast{side: s.side, fields: map[string]kafkaconnect.Type{}}
	spec := s.needList("spec")
	for _, item := range spec {
		parts := strings.Split(item, ":")
		switch typ, ok := castTypes[strings.ToUpper(strings.TrimSpace(parts[len(parts)-1]))]; {
		case !ok || len(parts) > 2 || len(parts) == 1 && len(spec) > 1:
			s.fail("spec", strconv.Quote(item)+" is not a valid cast in Kafka Connect",
				"use field:type, separated by commas, or a single type; a type is int8, int16, int32, int64, float32, float64, boolean or string")
		case len(parts) == 1:
			t.whole = typ
		default:
			t.fields[strings.TrimSpace(parts[0])] = typ
		}
	}
	t.defaults = s.defaults()
	var textErr, logicalErr error
	t.text, textErr = kafkaconnect.New(kafkaconnect.ClassString, kafkaconnect.RoleValue, nil, kafkaconnect.Options{JavaVersion: s.opt.Java})
	t.logical, logicalErr = kafkaconnect.New(kafkaconnect.ClassSimpleHeader, kafkaconnect.RoleHeader, nil, kafkaconnect.Options{JavaVersion: s.opt.Java})
	s.err = cmp.Or(s.err, textErr, logicalErr)
	return t
}

func (t *cast) apply(r *Record) (bool, error) {
	d := t.side.of(r)
	if !d.Value.Valid {
		return true, nil
	}
	if d.Schema == nil {
		d.Schema = textSchema
	}
	if t.texts = t.texts[:0]; cap(t.texts) > keepBytes {
		t.texts = nil
	}
	s, err := t.schemas.get(d.Schema, func() (*kafkaconnect.Schema, error) { return t.schema(d.Schema) })
	if err != nil {
		return false, err
	}
	if t.whole != 0 {
		v, err := t.value(d.Schema, d.Value, t.whole)
		*d = Datum{s, v}
		return true, err
	}
	if err := needStruct(d, "casts"); err != nil {
		return false, err
	}
	t.list = emptied(t.list)
	for i, f := range d.Schema.Fields {
		v := member(d, i, t.defaults)
		if typ, ok := t.fields[f.Name]; ok {
			if v, err = t.value(f.Schema, v, typ); err != nil {
				return false, errors.New("field " + f.Name + ": " + err.Error())
			}
		}
		t.list = append(t.list, v)
	}
	*d = Datum{s, kafkaconnect.Value{Valid: true, List: t.list}}
	return true, nil
}

func (t *cast) schema(s *kafkaconnect.Schema) (*kafkaconnect.Schema, error) {
	out := basics(s, t.whole)
	if t.whole == 0 {
		out.Type = s.Type
		for _, f := range s.Fields {
			if typ, ok := t.fields[f.Name]; ok {
				changed := optional(typ, f.Schema.Optional)
				if err := t.defaultOf(changed, f.Schema); err != nil {
					return nil, err
				}
				f.Schema = changed
			}
			out.Fields = append(out.Fields, f)
		}
	}
	out.Optional = s.Optional
	if t.whole == 0 {
		out.Default = s.Default
		return out, nil
	}
	return out, t.defaultOf(out, s)
}

func (t *cast) defaultOf(out, s *kafkaconnect.Schema) error {
	if s.Default == nil || !s.Default.Valid {
		return nil
	}
	v, err := t.value(s, *s.Default, out.Type)
	v.Bytes = slices.Clone(v.Bytes)
	out.Default = &v
	return err
}

// value is Cast.castValueToType.
func (t *cast) value(s *kafkaconnect.Schema, v kafkaconnect.Value, to kafkaconnect.Type) (kafkaconnect.Value, error) {
	if !v.Valid {
		return v, nil
	}
	if s.Type > kafkaconnect.Bytes {
		return v, errors.New("a struct, array or map cannot be cast")
	}
	if to == kafkaconnect.String {
		return t.string(s, v)
	}
	out := kafkaconnect.Value{Valid: true}
	number, whole, err := t.number(s, v, to)
	if err != nil {
		return out, err
	}
	switch to {
	case kafkaconnect.Int8:
		out.Int = int64(int8(whole))
	case kafkaconnect.Int16:
		out.Int = int64(int16(whole))
	case kafkaconnect.Int32:
		out.Int = int64(int32(whole))
	case kafkaconnect.Int64:
		out.Int = whole
	case kafkaconnect.Float32:
		out.Float = float64(float32(number))
	case kafkaconnect.Float64:
		out.Float = number
	case kafkaconnect.Boolean:
		if whole != 0 {
			out.Int = 1
		}
	}
	return out, nil
}

func (t *cast) string(s *kafkaconnect.Schema, v kafkaconnect.Value) (kafkaconnect.Value, error) {
	if s.Type == kafkaconnect.String {
		return kafkaconnect.Value{Valid: true, Bytes: v.Bytes}, nil
	}
	start := len(t.texts)
	var err error
	switch {
	case s.Type == kafkaconnect.Bytes && s.Name != kafkaconnect.NameDecimal:
		t.texts = base64.StdEncoding.AppendEncode(t.texts, v.Bytes)
	case strings.HasPrefix(s.Name, "org.apache.kafka.connect.data."):
		t.texts, _, err = t.logical.Convert(t.texts, s, v)
	default:
		t.texts, _, err = t.text.Convert(t.texts, s, v)
	}
	return kafkaconnect.Value{Valid: true, Bytes: slices.Clip(t.texts[start:])}, err
}

var errNumber = errors.New("the value is not a valid number of this type")

// number gives what Java's Number gives, as a double and as a long.
func (t *cast) number(s *kafkaconnect.Schema, v kafkaconnect.Value, to kafkaconnect.Type) (float64, int64, error) {
	switch s.Type {
	case kafkaconnect.Float32, kafkaconnect.Float64:
		return v.Float, saturate(v.Float, to), nil
	case kafkaconnect.String:
		return parseAs(string(v.Bytes), to)
	case kafkaconnect.Bytes:
		if s.Name != kafkaconnect.NameDecimal {
			return 0, 0, errors.New("bytes can only be cast to string")
		}
		text, _, err := t.logical.Convert(nil, s, v)
		if err != nil {
			return 0, 0, err
		}
		n, ok := new(big.Rat).SetString(string(text))
		if !ok {
			return 0, 0, errNumber
		}
		f, _ := n.Float64()
		whole := new(big.Int).Quo(n.Num(), n.Denom())
		return f, int64(new(big.Int).And(whole, new(big.Int).SetUint64(math.MaxUint64)).Uint64()), nil
	}
	return float64(v.Int), v.Int, nil
}

// saturate is Java's narrowing of a double: to an int first where the type is one or
// smaller.
func saturate(f float64, to kafkaconnect.Type) int64 {
	least, most := int64(math.MinInt64), int64(math.MaxInt64)
	if to == kafkaconnect.Int8 || to == kafkaconnect.Int16 || to == kafkaconnect.Int32 {
		least, most = math.MinInt32, math.MaxInt32
	}
	switch {
	case math.IsNaN(f):
		return 0
	case f <= float64(least):
		return least
	case f >= float64(most):
		return most
	}
	return int64(f)
}

// parseAs reads text as Java's classes of numbers do.
func parseAs(text string, to kafkaconnect.Type) (float64, int64, error) {
	bits := map[kafkaconnect.Type]int{kafkaconnect.Int8: 8, kafkaconnect.Int16: 16, kafkaconnect.Int32: 32, kafkaconnect.Int64: 64}[to]
	switch {
	case bits > 0:
		n, err := strconv.ParseInt(text, 10, bits)
		if err != nil {
			return 0, 0, errNumber
		}
		return 0, n, nil
	case to == kafkaconnect.Boolean:
		if strings.EqualFold(text, "true") {
			return 0, 1, nil
		}
		return 0, 0, nil
	}
	bits = 64
	if to == kafkaconnect.Float32 {
		bits = 32
	}
	text = strings.Trim(text, "\x00\x01\x02\x03\x04\x05\x06\x07\x08\t\n\v\f\r\x0e\x0f\x10\x11\x12\x13\x14\x15\x16\x17\x18\x19\x1a\x1b\x1c\x1d\x1e\x1f ")
	text = strings.TrimRight(text, "fFdD")
	f, err := strconv.ParseFloat(text, bits)
	if err != nil && !errors.Is(err, strconv.ErrRange) || strings.ContainsAny(text, "_xX") {
		return 0, 0, errNumber
	}
	return f, 0, nil
}
