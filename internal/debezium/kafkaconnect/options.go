package kafkaconnect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// DefaultJavaVersion is the Java of Debezium's own container images.
const DefaultJavaVersion = 21

// Role is the place in a record whose bytes a converter makes.
type Role uint8

// The places in a record.
const (
	RoleKey Role = iota + 1
	RoleValue
	RoleHeader
)

// String names the role as Connect's configuration does.
func (r Role) String() string {
	switch r {
	case RoleKey:
		return "key.converter"
	case RoleValue:
		return "value.converter"
	case RoleHeader:
		return "header.converter"
	}
	return "converter"
}

// Options of a converter that its configuration does not say.
type Options struct {
	// JavaVersion is the major version of the Java whose number text is printed;
	// 0 is DefaultJavaVersion.
	JavaVersion int
	// ApicurioVersion is the major version of Apicurio's converters; 0 infers it from their options.
	ApicurioVersion int
	// Caller is read at each request to a schema registry. It may be nil.
	Caller *Caller
	// Other makes the converters of classes that this package does not have; it may be
	// nil, and gives nil for those that it does not know either.
	Other func(class string, role Role, options map[string]string, o Options) (Converter, error)
	// Inner says that another converter calls this one, which keeps the record's headers
	// to itself.
	Inner bool
	// Limit is that of a Budget. JSON, whose escapes multiply a text, stops at MaxRecord(Limit).
	Limit int64
}

// Caller is the party that waits for a converter's requests. Either field may be nil.
type Caller struct {
	Context context.Context
	// OnSlow is called when a response is overdue, and the function that it returns when that wait is over.
	OnSlow func(why error) (over func())
}

// The classes that New knows.
const (
	ClassString             = "org.apache.kafka.connect.storage.StringConverter"
	ClassJSON               = "org.apache.kafka.connect.json.JsonConverter"
	ClassByteArray          = "org.apache.kafka.connect.converters.ByteArrayConverter"
	ClassSimpleHeader       = "org.apache.kafka.connect.storage.SimpleHeaderConverter"
	ClassDebeziumByteArray  = "io.debezium.converters.ByteArrayConverter"
	ClassDebeziumBinaryData = "io.debezium.converters.BinaryDataConverter"
)

const (
	delegateType   = "delegate.converter.type"
	encodingOption = "converter.encoding"
)

// Classes lists the Java classes that New knows, sorted.
func Classes() []string {
	list := []string{ClassString, ClassJSON, ClassByteArray, ClassSimpleHeader, ClassDebeziumByteArray, ClassDebeziumBinaryData}
	slices.Sort(list)
	return list
}

// OptionError is a converter's configuration that cannot be honoured.
type OptionError struct {
	Role  Role
	Name  string // of the option; empty when it is the class
	Value string
	Err   error
}

// Error names the option, its value and what is wrong with it.
func (e *OptionError) Error() string {
	name := e.Role.String()
	if e.Name != "" {
		name += "." + e.Name
	}
	return fmt.Sprintf("%s=%s: %v", name, e.Value, e.Err)
}

// Unwrap returns what is wrong.
func (e *OptionError) Unwrap() error { return e.Err }

// ErrUnknownClass is in the error of New for a class it does not know.
var ErrUnknownClass = errors.New("converter is not supported")

// New builds the converter of a Java class; options are those of the class, with
// the converter's prefix removed.
func New(class string, role Role, options map[string]string, o Options) (Converter, error) {
	w := writer{java: o.JavaVersion, maxRecord: MaxRecord(o.Limit)}
	if w.java == 0 {
		w.java = DefaultJavaVersion
	}
	if w.java < 8 {
		return nil, &OptionError{
			Role: role, Value: class, Err: problem.WithHint(fmt.Errorf("java version %d does not exist", o.JavaVersion),
				"specify the major Java version that runs Debezium, such as 17 or 21"),
		}
	}
	switch class {
	case ClassString:
		return newString(role, options, w)
	case ClassJSON:
		return newJSON(role, options, w)
	case ClassByteArray:
		return byteArray{}, nil
	case ClassSimpleHeader:
		if role != RoleHeader {
			return nil, &OptionError{
				Role: role, Value: class, Err: problem.WithHint(errors.New("this class converts headers only; Connect refuses it here"),
					"use "+ClassString+" or "+ClassJSON+" for keys and values"),
			}
		}
		w.name = simpleName(ClassSimpleHeader)
		return &simpleHeader{w}, nil
	case ClassDebeziumByteArray, ClassDebeziumBinaryData:
		return newBinary(class, role, options, o)
	}
	if of, ok := numbers[class]; ok {
		return primitive{simpleName(class), of}, nil
	}
	if o.Other != nil {
		if c, err := o.Other(class, role, options, o); c != nil || err != nil {
			return c, err
		}
	}
	return nil, &OptionError{Role: role, Value: class, Err: problem.WithHint(ErrUnknownClass, unknownHint(class))}
}

func unknownHint(class string) string {
	switch {
	case class == "":
		return "set it to the class in the connector's or the worker's configuration; converters have no default"
	case strings.Contains(class, "Avro"), strings.Contains(class, "Protobuf"), strings.Contains(class, "JsonSchema"),
		strings.Contains(class, "CloudEvents"), strings.Contains(class, "apicurio"):
		return "docs/reference/debezium.md#schema-registries lists the supported converters for a schema registry; otherwise keep this connector in Debezium, or write the serialized bytes into a bytea payload and use " + ClassDebeziumBinaryData
	}
	for _, c := range Classes() {
		if strings.EqualFold(c, class) || simpleName(c) == simpleName(class) {
			return "did you mean " + c + "?"
		}
	}
	return "use one of " + strings.Join(Classes(), ", ")
}

func simpleName(class string) string { return class[strings.LastIndexByte(class, '.')+1:] }

// boolean reads an option as Kafka's configuration does.
func boolean(role Role, options map[string]string, name string, standard bool) (bool, error) {
	text, ok := options[name]
	if !ok {
		return standard, nil
	}
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true":
		return true, nil
	case "false":
		return false, nil
	}
	return false, &OptionError{
		Role: role, Name: name, Value: text, Err: problem.WithHint(errors.New("neither true nor false; Connect does not start with it"), "use true or false"),
	}
}
