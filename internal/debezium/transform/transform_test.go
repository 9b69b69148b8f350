package transform

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/testkit/must"
)

// The recorded corpora of test/compat say what each transform makes of a record.
// Here is what they do not reach.

func TestRefusedConfigurations(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		class  string
		opt    map[string]string
		option string
	}{
		{"io.debezium.transforms.ByLogicalTableRouter", nil, ""},
		{"com.acme.Secret", nil, ""},
		{"InsertHeader", map[string]string{"header": "a"}, "value.literal"},
		{"InsertHeader", map[string]string{"header": "a", "value.literal": "10:20"}, "value.literal"},
		{"InsertHeader", map[string]string{"header": "a", "value.literal": "[1, null]"}, "value.literal"},
		{"RegexRouter", map[string]string{"regex": `\ba`, "replacement": "x"}, "regex"},
		{"RegexRouter", map[string]string{"regex": "a", "replacement": "$1"}, "replacement"},
		{"HeaderFrom$Value", map[string]string{"fields": "a,b", "headers": "a", "operation": "move"}, "headers"},
		{"HeaderFrom$Value", map[string]string{"fields": "a", "headers": "a", "operation": "take"}, "operation"},
		{"InsertField$Value", nil, ""},
		{"InsertField$Value", map[string]string{"offset.field": "o"}, "offset.field"},
		{"ReplaceField$Value", map[string]string{"renames": "a"}, "renames"},
		{"Cast$Value", map[string]string{"spec": "a:decimal"}, "spec"},
		{"Cast$Value", map[string]string{"spec": "string,a:string"}, "spec"},
		{"TimestampConverter$Value", map[string]string{"target.type": "string"}, "target.type"},
		{"TimestampConverter$Value", map[string]string{"target.type": "string", "format": "G yyyy"}, "format"},
		{"TimestampRouter", map[string]string{"timestamp.format": "yyyy'"}, "timestamp.format"},
		{"SetSchemaMetadata$Value", nil, ""},
		{"ExtractNewRecordState", map[string]string{"delete.tombstone.handling.mode": "keep"}, "delete.tombstone.handling.mode"},
		{"ExtractNewRecordState", map[string]string{"route.by.field": "topic"}, "route.by.field"},
		{"io.debezium.transforms.TimezoneConverter", nil, ""},
	} {
		class := test.class
		if !strings.Contains(class, ".") {
			class = kafka + class
		}
		if test.class == "ExtractNewRecordState" {
			class = debezium + test.class
		}
		_, err := New([]Config{{Alias: "x", Class: class, Options: test.opt}}, Options{OtherTables: true})
		fault, ok := errors.AsType[*Error](err)
		if !ok || fault.Option != test.option || problem.Hint(fault) == "" {
			t.Errorf("%s %v: got %v, want a fault of %q with a hint", test.class, test.opt, err, test.option)
		}
	}
}

// TestOptionNames: the options of every class are known.
func TestOptionNames(t *testing.T) {
	t.Parallel()
	for _, all := range []map[string]builder{classes, ofDebezium} {
		for class := range all {
			if _, ok := OptionNames(class); !ok {
				t.Errorf("no options of %s", class)
			}
		}
	}
}

// TestMissingClass: a class that exists nowhere is told from one that walpost does not have.
func TestMissingClass(t *testing.T) {
	t.Parallel()
	for class, want := range map[string]string{
		kafka + "InsertField":                 "without $Key or $Value",
		kafka + "KeepField$Value":             "Kafka Connect has no such transform",
		debezium + "ExtractNewState":          "Debezium has no such transform",
		debezium + "HeaderToValue":            "walpost does not support this transform",
		debezium + "Filter":                   "use Kafka's Filter",
		debezium + "ContentBasedRouter":       "docs/records.md",
		"com.example.OutboxRouter":            "docs/records.md",
		"com.example.ByteBufferToBytes$Value": "Java type of the payload",
	} {
		_, err := New([]Config{{Alias: "x", Class: class}}, Options{})
		if err == nil || !strings.Contains(err.Error()+"; "+problem.HintOr(err, ""), want) {
			t.Errorf("%s: got %v, %s, want %q", class, err, problem.HintOr(err, ""), want)
		}
	}
}

// TestHintOfWrappedError: a fault that was wrapped on its way keeps its hint.
func TestHintOfWrappedError(t *testing.T) {
	t.Parallel()
	fault := &Error{Err: problem.New("wrong", "do this")}
	for err, want := range map[error]string{fault: "do this", fmt.Errorf("option x: %w", fault): "do this", errors.New("wrong"): "otherwise"} {
		if got := problem.HintOr(err, "otherwise"); got != want {
			t.Errorf("%v: hint %q, want %q", err, got, want)
		}
	}
}

// Connect makes no struct with two fields of one name.
func TestFieldsAreDistinct(t *testing.T) {
	t.Parallel()
	inner := &kafkaconnect.Schema{Type: kafkaconnect.Struct, Fields: []kafkaconnect.Field{{Name: "b", Schema: textSchema}}}
	schema := &kafkaconnect.Schema{Type: kafkaconnect.Struct, Fields: []kafkaconnect.Field{{Name: "a", Schema: textSchema}, {Name: "x", Schema: inner}, {Name: "x.b", Schema: textSchema}}}
	text := kafkaconnect.Value{Valid: true, Bytes: []byte("x")}
	for class, options := range map[string]map[string]string{
		"InsertField$Value":  {"static.field": "a", "static.value": "x"},
		"ReplaceField$Value": {"renames": "a:x"},
		"Flatten$Value":      nil,
		"ValueToKey":         {"fields": "a,a"},
	} {
		chain, err := New([]Config{{Alias: "x", Class: kafka + class, Options: options}}, Options{})
		must.OK(t, err)
		r := &Record{Value: Datum{schema, kafkaconnect.Value{Valid: true, List: []kafkaconnect.Value{text, {Valid: true, List: []kafkaconnect.Value{text}}, text}}}}
		if _, err := chain.Apply(r); err == nil || !strings.Contains(err.Error(), "duplicate field") {
			t.Errorf("%s: got %v", class, err)
		}
	}
}

// The times are what OpenJDK's SimpleDateFormat makes of them in UTC.
func TestDateFormat(t *testing.T) {
	t.Parallel()
	const at = 1553460779123 // 2019-03-24T20:52:59.123Z, a Sunday
	for pattern, want := range map[string]string{
		"yyyyMMdd": "20190324", "yy-M-d": "19-3-24", "yyyy-MM-dd'T'HH:mm:ss.SSSXXX": "2019-03-24T20:52:59.123Z",
		"EEE, d MMM yyyy hh:mm:ss a z": "Sun, 24 Mar 2019 08:52:59 PM UTC", "EEEE MMMM D u": "Sunday March 83 7", "k K '' 'o''clock' Z": "20 8 ' o'clock +0000",
	} {
		f, err := newDateFormat("format", pattern)
		must.OK(t, err)
		if got := string(f.append(nil, at)); got != want {
			t.Errorf("%s: got %q, want %q", pattern, got, want)
		}
	}
	for _, test := range []struct {
		pattern, text string
		want          int64
	}{
		{"yyyy-MM-dd HH:mm:ss.SSS", "2019-03-24 20:52:59.123", at},
		{"yyyy-MM-dd", "2019-03-24T20:52:59Z", 1553385600000},                  // the rest is ignored
		{"yyyy-MM-dd", "2019-13-32", 1580515200000},                            // a month that does not exist rolls over
		{"yyyyMMddHHmmss", "20190324205259", at - 123},                         // widths are fixed where numbers abut
		{"yyyy-MM-dd'T'HH:mm:ss.SSSX", "2019-03-24T22:52:59.123+02", at},       //
		{"yyyy-MM-dd HH:mm:ss.SSS", "2019-03-24 20:52:59.123456", at + 123333}, // milliseconds, however many digits
		{"d MMM yyyy hh:mm a", "24 mar 2019 08:52 PM", at - 59123},
	} {
		f, err := newDateFormat("format", test.pattern)
		must.OK(t, err)
		if got, err := f.parse(test.text); err != nil || got != test.want {
			t.Errorf("%s of %q: got %d, %v, want %d", test.pattern, test.text, got, err, test.want)
		}
	}
	if f, _ := newDateFormat("format", "yyyy-MM-dd"); f != nil {
		if _, err := f.parse("24.03.2019"); err == nil {
			t.Error("another form is read")
		}
	}
}

// A chain that drops or fails says so, and a transform that derives a schema makes it
// once for all records.
func TestChain(t *testing.T) {
	t.Parallel()
	chain, err := New([]Config{
		{Alias: "one", Class: kafka + "Filter", Predicate: &Predicate{Class: "TopicNameMatches", Options: map[string]string{"pattern": "drop.*"}}},
		{Alias: "two", Class: kafka + "ReplaceField$Value", Options: map[string]string{"renames": "a:b"}},
	}, Options{})
	must.OK(t, err)
	schema := &kafkaconnect.Schema{Type: kafkaconnect.Struct, Optional: true, Fields: []kafkaconnect.Field{{Name: "a", Schema: textSchema}}}
	record := func(topic string) *Record {
		return &Record{Topic: topic, Value: Datum{schema, kafkaconnect.Value{Valid: true, List: []kafkaconnect.Value{{Valid: true, Bytes: []byte("x")}}}}}
	}
	if keep, err := chain.Apply(record("dropped")); keep || err != nil {
		t.Errorf("got %v, %v", keep, err)
	}
	first, second := record("kept"), record("kept")
	for _, r := range []*Record{first, second} {
		if keep, err := chain.Apply(r); !keep || err != nil {
			t.Fatal(keep, err)
		}
	}
	if s := first.Value.Schema; s != second.Value.Schema || s.Optional || s.Fields[0].Name != "b" {
		t.Errorf("got %+v", s)
	}
	bad := &Record{Topic: "kept", Value: Datum{textSchema, kafkaconnect.Value{Valid: true, Bytes: []byte("text")}}}
	_, err = chain.Apply(bad)
	if f, ok := errors.AsType[*Failure](err); !ok || f.Alias != "two" || f.Hint() == "" {
		t.Errorf("got %v", err)
	}
}

// TestDateErrorOmitsTheValue checks the error that reaches the log and the quarantine, which must not show event data.
func TestDateErrorOmitsTheValue(t *testing.T) {
	t.Parallel()
	format, err := newDateFormat("format", "yyyy-MM-dd")
	if err != nil {
		t.Fatal(err)
	}
	_, err = format.parse("born in 1987")
	if err == nil || strings.Contains(err.Error(), "1987") {
		t.Errorf("got %v", err)
	}
}
