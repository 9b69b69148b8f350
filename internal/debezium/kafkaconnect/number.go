package kafkaconnect

import (
	bits "encoding/binary"
	"math"

	"github.com/walpost/walpost/internal/base/problem"
)

// The converters of one primitive type each.
const numberPackage = "org.apache.kafka.connect.converters."

// numbers are their classes, with the type that each takes.
var numbers = map[string]Type{
	numberPackage + "ShortConverter": Int16, numberPackage + "IntegerConverter": Int32, numberPackage + "LongConverter": Int64,
	numberPackage + "FloatConverter": Float32, numberPackage + "DoubleConverter": Float64, numberPackage + "BooleanConverter": Boolean,
}

// primitive is one of them.
type primitive struct {
	name string
	of   Type
}

// Convert implements Converter.
func (c primitive) Convert(dst []byte, s *Schema, v Value) ([]byte, bool, error) {
	if !v.Valid {
		return dst, true, nil
	}
	date := s != nil && (s.Name == NameDate || s.Name == NameTime || s.Name == NameTimestamp) // an object of another class
	if s == nil || s.Type != c.of || v.Text || date {
		return dst, false, &Error{
			Converter: c.name, Err: problem.New("it accepts "+c.of.javaName()+" only", "choose a column of that type, or "+ClassString+" or "+ClassJSON),
		}
	}
	switch c.of {
	case Boolean:
		return append(dst, byte(v.Int)), false, nil
	case Int16:
		return bits.BigEndian.AppendUint16(dst, uint16(v.Int)), false, nil
	case Int32:
		return bits.BigEndian.AppendUint32(dst, uint32(v.Int)), false, nil
	case Float32:
		return bits.BigEndian.AppendUint32(dst, math.Float32bits(float32(v.Float))), false, nil
	case Float64:
		return bits.BigEndian.AppendUint64(dst, math.Float64bits(v.Float)), false, nil
	}
	return bits.BigEndian.AppendUint64(dst, uint64(v.Int)), false, nil
}
