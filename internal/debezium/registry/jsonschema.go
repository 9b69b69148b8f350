package registry

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// jsonSchemas makes the text that Confluent's JsonSchemaConverter registers, member by
// member: a library prints it from hash maps, whose order depends on the names alone.
type jsonSchemas struct {
	java    int  // whose HashMap it is
	closed  bool // object.additional.properties=false
	numeric bool // decimal.format=NUMERIC
	values  kafkaconnect.Converter
}

// noIndex is the place of a schema that is no member of an object.
const noIndex = -1

var errJSONMap = errors.New("a map with non-string keys is not supported in JSON Schema: choose another hstore.handling.mode")

func (j *jsonSchemas) print(dst []byte, s *kafkaconnect.Schema, index int) ([]byte, error) {
	if s == nil || s.Elems != nil {
		return dst, errMixed
	}
	if !s.Optional {
		return j.plain(dst, s, index)
	}
	dst = append(dst, '{')
	if index != noIndex {
		dst = fmt.Appendf(dst, `"connect.index":%d,`, index)
	}
	dst, err := j.plain(append(dst, `"oneOf":[{"type":"null"},`...), s, noIndex)
	return append(dst, "]}"...), err
}

// plain prints a schema as if it were not optional.
func (j *jsonSchemas) plain(dst []byte, s *kafkaconnect.Schema, index int) ([]byte, error) {
	kind, name := j.kind(s)
	dst = append(dst, '{')
	start := len(dst)
	member := func(name string) {
		if len(dst) > start {
			dst = append(dst, ',')
		}
		dst = append(kafkaconnect.QuoteChars(dst, name), ':')
	}
	if s.Type != kafkaconnect.Boolean {
		member("type")
		dst = kafkaconnect.QuoteChars(dst, kind)
	}
	if j.closed && s.Type == kafkaconnect.Struct {
		member("additionalProperties")
		dst = append(dst, "false"...)
	}
	if s.Name != "" {
		member("title")
		dst = kafkaconnect.QuoteChars(dst, s.Name)
	}
	if s.Doc != "" {
		member("description")
		dst = kafkaconnect.QuoteChars(dst, s.Doc)
	}
	var err error
	if hasDefault(s) {
		member("default")
		if dst, err = j.standard(dst, s); err != nil {
			return dst, err
		}
	}
	for _, p := range j.properties(s, name, index) {
		member(p.Name)
		dst = append(dst, p.Value...)
	}
	switch s.Type {
	case kafkaconnect.Boolean:
		member("type")
		dst = kafkaconnect.QuoteChars(dst, kind)
	case kafkaconnect.Array:
		member("items")
		dst, err = j.print(dst, s.Elem, noIndex)
	case kafkaconnect.Map:
		if s.Key == nil || s.Key.Type != kafkaconnect.String || s.Key.Optional {
			return dst, errJSONMap
		}
		member("additionalProperties")
		dst, err = j.print(dst, s.Elem, noIndex)
	case kafkaconnect.Struct:
		if len(s.Fields) > 0 {
			member("properties")
			dst, err = j.members(dst, s)
		}
	}
	return append(dst, '}'), err
}

// kind is the type's name in JSON Schema, and in Connect where the one does not tell.
func (j *jsonSchemas) kind(s *kafkaconnect.Schema) (kind, name string) {
	switch s.Type {
	case kafkaconnect.Int8, kafkaconnect.Int16, kafkaconnect.Int32, kafkaconnect.Int64:
		return "integer", kindName(s.Type)
	case kafkaconnect.Float32, kafkaconnect.Float64:
		return "number", kindName(s.Type)
	case kafkaconnect.Bytes:
		if s.Name == kafkaconnect.NameDecimal && j.numeric {
			return "number", "bytes"
		}
		return "string", "bytes"
	case kafkaconnect.Map:
		return "object", "map"
	case kafkaconnect.Struct:
		return "object", ""
	}
	return kindName(s.Type), ""
}

// properties are those that JSON Schema has no place for, printed, in their order.
func (j *jsonSchemas) properties(s *kafkaconnect.Schema, name string, index int) []kafkaconnect.Parameter {
	var list []kafkaconnect.Parameter
	add := func(name, text string) { list = append(list, kafkaconnect.Parameter{Name: name, Value: text}) }
	if name != "" {
		add("connect.type", strconv.Quote(name))
	}
	if s.Version != nil {
		add("connect.version", strconv.Itoa(int(*s.Version)))
	}
	if len(s.Parameters) > 0 {
		parameters := append([]kafkaconnect.Parameter(nil), s.Parameters...)
		byHash(parameters, kafkaconnect.NewHashBuckets)
		byHash(parameters, kafkaconnect.HashBuckets(len(parameters), power(len(parameters))))
		add("connect.parameters", string(appendParameters(nil, parameters)))
	}
	if index != noIndex {
		add("connect.index", strconv.Itoa(index))
	}
	byHash(list, kafkaconnect.NewHashBuckets)
	byHash(list, j.copied(len(list)))
	return list
}

func byHash(list []kafkaconnect.Parameter, buckets int) {
	kafkaconnect.HashOrder(list, buckets, func(p kafkaconnect.Parameter) string { return p.Name })
}

// copied is the size of the table of a HashMap that was made as a copy of one with n
// entries.
func (j *jsonSchemas) copied(n int) int {
	if j.java >= 19 {
		return power((4*n + 2) / 3)
	}
	return power(4*n/3 + 1)
}

// power is the next power of two.
func power(n int) int { return 1 << bits.Len(uint(max(n, 1)-1)) }

// members prints the fields of a struct.
func (j *jsonSchemas) members(dst []byte, s *kafkaconnect.Schema) ([]byte, error) {
	order := make([]int, len(s.Fields))
	for i := range order {
		order[i] = i
	}
	name := func(i int) string { return s.Fields[i].Name }
	kafkaconnect.HashOrder(order, kafkaconnect.HashBuckets(len(order), kafkaconnect.NewHashBuckets), name)
	dst = append(dst, '{')
	for n, i := range order {
		if n > 0 {
			dst = append(dst, ',')
		}
		var err error
		if dst, err = j.print(append(kafkaconnect.QuoteChars(dst, name(i)), ':'), s.Fields[i].Schema, i); err != nil {
			return dst, inField(name(i), err)
		}
	}
	return append(dst, '}'), nil
}

// standard prints a default. Numbers have gone through Java's BigDecimal.
func (j *jsonSchemas) standard(dst []byte, s *kafkaconnect.Schema) ([]byte, error) {
	value := *s
	value.Optional = false
	text, _, err := j.values.Convert(nil, &value, *s.Default)
	if f := s.Default.Float; err == nil && (s.Type == kafkaconnect.Float32 || s.Type == kafkaconnect.Float64) && !math.IsNaN(f) && !math.IsInf(f, 0) {
		text = []byte(bigDecimal(string(text)))
	}
	return append(dst, text...), err
}

// bigDecimal is the text of Java's BigDecimal that was made of a double's text.
func bigDecimal(text string) string {
	mantissa, power, scientific := strings.Cut(text, "E")
	if !scientific {
		return strings.TrimSuffix(text, ".0")
	}
	exponent, _ := strconv.Atoi(power)
	sign := ""
	if mantissa[0] == '-' {
		sign, mantissa = "-", mantissa[1:]
	}
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits, scale := strings.TrimLeft(whole+fraction, "0"), len(fraction)-exponent
	first := len(digits) - 1 - scale // the power of ten of the first digit
	switch {
	case scale == 0:
		return sign + digits
	case scale > 0 && first >= 0:
		return sign + digits[:first+1] + "." + digits[first+1:]
	case scale > 0 && first >= -6:
		return sign + "0." + strings.Repeat("0", -first-1) + digits
	}
	if len(digits) > 1 {
		digits = digits[:1] + "." + digits[1:]
	}
	return fmt.Sprintf("%s%sE%+d", sign, digits, first)
}
