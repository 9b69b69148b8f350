package expand

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/registry"
	"github.com/walpost/walpost/internal/testkit/must"
	fake "github.com/walpost/walpost/internal/testkit/registry"
)

// documents writes random JSON. Two sources keep structure and content apart, so that
// documents of one structure come with different values, lengths and white space.
type documents struct {
	structure, content *rand.Rand
	jsonb              bool // white space as PostgreSQL prints it
	out                []byte
}

var (
	someNames = []string{"a", "b", "c", "id", "a_rather_long_name", "é", "a", "b", "c", "d", "e", "f", "g", "h", " ", "", `\u0061`, "a.b", "\xff"}
	someTexts = []string{
		"", "x", "plain text of some length", "1234567", "é", "日本語", "😀", "\x7f", "\xff", "\xed\xa0\x80", "\xe2\x82",
		`\"`, `\\`, `\/`, `\b\f\n\r\t`, `\u0000`, `\u00e9`, `\ud83d\ude00`, `\ud83d`, `\ude00`, "{}[],:",
	}
	someIntegers = []string{"0", "-0", "7", "-1", "2147483647", "-2147483648"}
	someLongs    = []string{
		"2147483648", "-2147483649", "1700000000000000000", "9223372036854775807", "-9223372036854775807",
		"-9223372036854775808", "9223372036854775808", "18446744073709551617",
	}
	someDoubles = []string{
		"0.0", "-0.0", "12.30", "0.001", "1e2", "1E+2", "-1.5e-7", "1e400", "4.9e-324", "0.30000000000000004",
		"99999999999999.9", "9007199254740993.0", "0.00000000000001", "123456789012345678901234567890123456.5",
	}
	someFaults = []string{"", ",", ":", "}", "]", "{", "[", `"`, `\`, "\x00", "\n", "\x1f", "0", "-", ".", "e", "+", "x", "null", `\u12`, "\f"}
)

func pick(r *rand.Rand, list []string) string { return list[r.IntN(len(list))] }

func (d *documents) write(parts ...string) {
	for _, part := range parts {
		if !d.jsonb && d.content.IntN(4) == 0 {
			d.out = append(d.out, pick(d.content, []string{" ", "\n\t", "\r\n  "})...)
		}
		if d.out = append(d.out, part...); d.jsonb && (part == "," || part == ":") {
			d.out = append(d.out, ' ')
		}
	}
}

func (d *documents) document(structure uint64) []byte {
	d.structure, d.jsonb, d.out = rand.New(rand.NewPCG(structure, 0)), d.content.IntN(2) == 0, []byte("{")
	d.members(0)
	if d.content.IntN(6) == 0 {
		at := d.content.IntN(len(d.out) + 1)
		end := []int{at, min(at+1, len(d.out)), len(d.out)}[d.content.IntN(3)]
		d.out = slices.Replace(d.out, at, end, []byte(pick(d.content, someFaults))...)
	}
	return slices.Clip(d.out)
}

func (d *documents) members(depth int) {
	for i := range d.structure.IntN(5) {
		if i > 0 {
			d.write(",")
		}
		d.write(`"`+pick(d.structure, someNames)+`"`, ":")
		d.value(d.structure.IntN(12), depth+1)
	}
	d.write("}")
}

func (d *documents) value(kind, depth int) {
	if depth > 3 {
		kind %= 7
	}
	if d.content.IntN(25) == 0 {
		d.write(pick(d.content, []string{"null", "null", "[]", "{}", "1"}))
		return
	}
	switch kind {
	case 0, 1:
		d.write(`"` + pick(d.content, someTexts) + pick(d.content, someTexts) + pick(d.content, someTexts) + `"`)
	case 2:
		d.write(pick(d.content, someIntegers))
	case 3:
		d.write(pick(d.content, someLongs))
	case 4:
		d.write(pick(d.content, someDoubles))
	case 5:
		d.write(strconv.FormatFloat(d.content.NormFloat64()*1000, 'f', 1+d.content.IntN(16), 64))
	case 6:
		d.write(pick(d.content, []string{"true", "false"}))
	case 7:
		d.write("{")
		d.members(depth)
	case 8:
		levels := []int{1, 2, 3, maxScanDepth - 2, maxScanDepth + 1}[d.structure.IntN(5)]
		d.write(strings.Repeat("[", levels))
		d.value(d.structure.IntN(8), depth+1)
		d.write(strings.Repeat("]", levels))
	default:
		d.elements(depth)
	}
}

// elements writes an array whose elements have up to three structures, in any order.
func (d *documents) elements(depth int) {
	outer := d.structure
	kind, first, variants := []int{7, outer.IntN(12)}[outer.IntN(2)], outer.Uint64(), 1+outer.Uint64N(3)
	d.write("[")
	for i := range d.content.IntN(5) {
		if i > 0 {
			d.write(",")
		}
		d.structure = rand.New(rand.NewPCG(first, d.content.Uint64N(variants)))
		d.value(kind, depth+1)
	}
	d.write("]")
	d.structure = outer
}

func sameValue(a, b kafkaconnect.Value) bool {
	return a.Valid == b.Valid && a.Text == b.Text && a.Int == b.Int && math.Float64bits(a.Float) == math.Float64bits(b.Float) &&
		bytes.Equal(a.Bytes, b.Bytes) && slices.EqualFunc(a.List, b.List, sameValue)
}

// agree compares Expand with the parser alone, and reports whether the scanner expanded the text.
func agree(t *testing.T, e, oracle *Expander, text []byte, converters ...kafkaconnect.Converter) (scanned bool) {
	t.Helper()
	wantSchema, want, wantOutcome, wantErr := oracle.parse(text, nil)
	for range 2 { // the second time, the signature is known
		s, v, outcome, err := e.Expand(text)
		if outcome != wantOutcome || fmt.Sprint(err) != fmt.Sprint(wantErr) || !reflect.DeepEqual(s, wantSchema) || !sameValue(v, want) {
			t.Fatalf("%q:\n got %d, %v, %+v\nwant %d, %v, %+v", text, outcome, err, v, wantOutcome, wantErr, want)
		}
		if scanned = len(v.List) > 0 && len(e.scanner.values) > 0 && &v.List[0] == &e.scanner.values[0]; !scanned {
			continue
		}
		for _, c := range converters {
			got, _, err := c.Convert(nil, s, v)
			if bytesWanted, _, errWanted := c.Convert(nil, wantSchema, want); !bytes.Equal(got, bytesWanted) || fmt.Sprint(err) != fmt.Sprint(errWanted) {
				t.Fatalf("%q:\n got %q, %v\nwant %q, %v", text, got, err, bytesWanted, errWanted)
			}
		}
	}
	return scanned
}

func everyConverter(t *testing.T) (all []kafkaconnect.Converter) {
	t.Helper()
	schemas := fake.Start(nil)
	t.Cleanup(schemas.Close)
	for _, class := range []string{
		kafkaconnect.ClassString, kafkaconnect.ClassJSON, registry.ClassConfluentAvro, registry.ClassProtobuf,
		registry.ClassJSONSchema, registry.ClassApicurioAvro, registry.ClassApicurioJSON,
	} {
		c, err := kafkaconnect.New(class, kafkaconnect.RoleValue, map[string]string{
			"schema.registry.url": schemas.URL, "apicurio.registry.url": schemas.URL, "apicurio.registry.auto-register": "true", "scrub.invalid.names": "true",
		}, kafkaconnect.Options{Other: registry.New})
		must.OK(t, err)
		all = append(all, c)
	}
	return append(all, plain(t))
}

// TestScannerAgreesWithParser: outcome, schema, value and bytes are those of the parser, whatever was expanded before.
func TestScannerAgreesWithParser(t *testing.T) {
	t.Parallel()
	converters := everyConverter(t)
	for seed, o := range []Options{
		{},
		{JSONNull: "optional_bytes"},
		{JSONEmptyArray: "optional_string", RootName: "body"},
		{JSONNull: "optional_bytes", JSONEmptyArray: "optional_string", NullPrefix: true},
		{Merging: MergeNone, NullPrefix: true},
		{Merging: MergeNone, JSONNull: "optional_bytes"},
		{Merging: MergeNested},
		{Merging: MergeNested, KeepMisfit: true, JSONNull: "optional_bytes", JSONEmptyArray: "optional_string"},
		{Merging: MergeAll, KeepMisfit: true, JSONEmptyArray: "optional_string"},
		{Limit: 1500},
	} {
		e, oracle := newExpander(t, o), newExpander(t, o)
		d := documents{content: rand.New(rand.NewPCG(uint64(seed), 1))}
		const count = 3000
		scanned := 0
		for i := range count {
			var with []kafkaconnect.Converter
			if i%100 == 0 { // a new schema costs a request
				with = converters
			}
			if agree(t, e, oracle, d.document(uint64(seed*count+i/20)), with...) {
				scanned++
			}
		}
		if scanned < count/8 {
			t.Errorf("%+v: the scanner expanded only %d of %d documents", o, scanned, count)
		}
	}
}

// TestScannerLimits: around each of the scanner's limits, the result is still the parser's.
func TestScannerLimits(t *testing.T) {
	t.Parallel()
	var sparse strings.Builder // each element has one of 200 members, and a null for the others
	for i := range 200 {
		fmt.Fprintf(&sparse, `{"m%d":1},`, i)
	}
	e, oracle := newExpander(t, Options{}), newExpander(t, Options{})
	for _, text := range []string{
		`{"a":[0` + strings.Repeat(",0", maxScanValues-3) + `]}`,
		`{"a":[0` + strings.Repeat(",0", maxScanValues-2) + `]}`,
		`{"a":"\n` + strings.Repeat("x", maxScanBytes-10) + `"}`,
		`{"a":"\n` + strings.Repeat("x", maxScanBytes-9) + `"}`,
		`{"a":[` + sparse.String() + `{}]}`,
		`{"a":[{"b":1,"b":null},{"b":2}]}`, // the last of two members counts, also when it is dropped
		`{"a":1.5}`, `{"a":1.` + strings.Repeat("1", maxNumber) + `}`,
		`{"` + strings.Repeat("x", maxName+1) + `":1}`,
	} {
		agree(t, e, oracle, []byte(text))
	}
	if n := cap(e.scanner.values); n > maxScanValues {
		t.Errorf("%d values are kept", n)
	}
}

func TestSignaturesAreBounded(t *testing.T) {
	t.Parallel()
	e := newExpander(t, Options{})
	const size = 40_000
	for i := range 2 * maxShapeBytes / size { // the member is dropped, so all have one schema
		if _, _, outcome, err := e.Expand(fmt.Appendf(nil, `{"%0*d":null}`, size, i)); outcome != Expanded {
			t.Fatal(err)
		}
		if n := len(e.seen); n == 0 || n > maxShapeBytes/size+1 {
			t.Fatalf("%d signatures", n)
		}
	}
}
