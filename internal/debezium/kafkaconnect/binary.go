package kafkaconnect

import (
	"errors"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// byteArray is Kafka's own ByteArrayConverter.
type byteArray struct{}

// Convert implements Converter.
func (byteArray) Convert(dst []byte, s *Schema, v Value) ([]byte, bool, error) {
	if s != nil && s.Type != Bytes {
		return dst, false, &Error{
			Converter: simpleName(ClassByteArray),
			Err:       problem.New("invalid schema type for ByteArrayConverter: "+s.Type.javaName(), hintBytes),
		}
	}
	if !v.Valid {
		return dst, true, nil
	}
	if class := javaClass(s, v); class != byteBufferClass && class != byteArrayClass {
		return dst, false, &Error{
			Converter: simpleName(ClassByteArray),
			Err:       problem.New("not compatible with objects of type "+class, hintBytes),
		}
	}
	return append(dst, v.Bytes...), false, nil
}

const (
	byteArrayClass  = "byte[]"
	byteBufferClass = "java.nio.HeapByteBuffer"
)

// javaClass of a value that is not null and whose schema, if any, is of Bytes.
// The connector delivers bytea as a buffer and bit strings as an array.
func javaClass(s *Schema, v Value) string {
	switch {
	case s == nil || v.Text:
		return "java.lang.String"
	case s.Name == NameDecimal:
		return "java.math.BigDecimal"
	case s.Name == bitsName:
		return byteArrayClass
	}
	return byteBufferClass
}

// binary is Debezium's BinaryDataConverter or ByteArrayConverter: bytes as they
// are, all else by the delegate.
type binary struct {
	name     string
	buffers  bool // takes a ByteBuffer, which is what the connector delivers
	delegate Converter
}

func newBinary(class string, role Role, options map[string]string, o Options) (Converter, error) {
	c := binary{name: simpleName(class), buffers: class == ClassDebeziumBinaryData}
	delegate, ok := options[delegateType]
	if !ok || role == RoleHeader {
		// As a header converter the class does not read its options.
		return c, nil
	}
	if delegate == ClassSimpleHeader {
		return nil, &OptionError{
			Role: role, Name: delegateType, Value: delegate, Err: problem.WithHint(errors.New("not a converter of keys and values"), "use "+ClassString+" or "+ClassJSON),
		}
	}
	own := map[string]string{}
	for name, value := range options {
		if rest, ok := strings.CutPrefix(name, delegateType+"."); ok {
			own[rest] = value
		}
	}
	var err error
	o.Inner = true
	if c.delegate, err = New(delegate, role, own, o); err != nil {
		var option *OptionError
		if errors.As(err, &option) {
			if option.Name == "" {
				option.Name = delegateType
			} else {
				option.Name = delegateType + "." + option.Name
			}
		}
		return nil, err
	}
	if r, ok := c.delegate.(Registered); ok {
		return registeredBinary{c, r}, nil
	}
	return c, nil
}

// registeredBinary is a binary whose delegate needs the topic.
type registeredBinary struct {
	binary
	Registered
}

var _ Registered = registeredBinary{}

// PassesBytes reports whether a converter with a registry copies bytes without asking it. An id in such bytes is the application's.
func PassesBytes(c Registered) bool {
	_, passes := c.(registeredBinary)
	return passes
}

// Check implements Registered.
func (c registeredBinary) Check(s *Schema) error {
	if s.Type == Bytes {
		return nil
	}
	return c.Registered.Check(s)
}

// Convert implements Converter.
func (c registeredBinary) Convert(dst []byte, s *Schema, v Value) ([]byte, bool, error) {
	return c.binary.Convert(dst, s, v)
}

// Headers implements Registered: the class does not hand them to its delegate.
func (registeredBinary) Headers() []codec.Header { return nil }

// Convert implements Converter.
func (c binary) Convert(dst []byte, s *Schema, v Value) ([]byte, bool, error) {
	if s == nil || s.Type == Bytes {
		if !v.Valid {
			return dst, true, nil
		}
		switch class := javaClass(s, v); {
		case class == byteArrayClass, class == byteBufferClass && c.buffers:
			return append(dst, v.Bytes...), false, nil
		}
	}
	if c.delegate != nil {
		return c.delegate.Convert(dst, s, v)
	}
	text := "a string requires a delegate.converter.type"
	if s != nil {
		text = "a value of type " + s.Type.javaName() + " requires a delegate.converter.type"
		if s.Type == Bytes {
			text = "a value of class " + javaClass(s, v) + " requires a delegate.converter.type"
		}
	}
	return dst, false, &Error{Converter: c.name, Err: problem.New(text, hintBytes)}
}
