package kafkaconnect

// Error is a value that a converter cannot make bytes of.
type Error struct {
	Converter string // its simple class name
	Err       error  // what is wrong, with its remedy
	// Refused says that Debezium would have published something, which is not
	// the same in two runs; otherwise its task would have failed.
	Refused bool
	// Passing says that something outside does not answer now, so that the same
	// value may do later.
	Passing bool
	// SchemaRefused says that a registry has refused the value's subject or schema.
	SchemaRefused bool
}

// Error names the converter and the problem.
func (e *Error) Error() string { return e.Converter + ": " + e.Err.Error() }

// Unwrap returns what is wrong.
func (e *Error) Unwrap() error { return e.Err }

// HintMisfit is the hint for an expanded payload that does not fit its inferred schema.
const HintMisfit = "replace the payload with an object in whose arrays each member has one type, such as 10.0 beside 9.99; " +
	"or, if consumers accept it as text, which Debezium publishes from 3.7.1, restart with --debezium-version 3.7 and retry the event"

const (
	hintBytes    = "this converter accepts only bytea; set the converter to " + ClassString + " or " + ClassJSON + ", or set delegate.converter.type"
	hintNull     = "the column is NOT NULL in the schema and the value is null; make the column nullable"
	hintDate     = "choose another time.precision.mode, or " + ClassJSON
	hintIdentity = "use " + ClassJSON + ", or a mode that turns the column into text"
	hintDepth    = "nest the payload less deeply, or disable schemas.enable"
)

// javaName of a type in Connect's messages.
func (t Type) javaName() string {
	names := [...]string{"INT8", "INT16", "INT32", "INT64", "FLOAT32", "FLOAT64", "BOOLEAN", "STRING", "BYTES", "ARRAY", "MAP", "STRUCT"}
	if t >= 1 && int(t) <= len(names) {
		return names[t-1]
	}
	return "UNKNOWN"
}
