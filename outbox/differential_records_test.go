package outbox

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

const sampleID = "019c1c38-a47b-7224-bee6-9effcb570e91"

var (
	oddIDs = []string{
		sampleID, strings.ToUpper(sampleID), "URN:uuid:" + sampleID, "{" + sampleID + "}", "\xff" + sampleID + "\x00",
		strings.ReplaceAll(sampleID, "-", ""), "00000000-0000-0000-0000-000000000000", "019c-1c38a47b-7224-bee6-9effcb570e91", "17", "\x00\xff",
	}
	oddNumbers = []string{
		"1", "+2", "-3", "0", " 4", "5\n", "1_0", "0x10", "1.0", "1e3", "٣", "2147483647", "2147483648",
		"9223372036854775807", "9223372036854775808", strings.Repeat("0", 40) + "7", strings.Repeat("9", 40),
	}
	oddTimes = []string{
		"2026-02-03T04:05:06Z", "2026-02-03 04:05:06.789+00", "2026-02-03T04:05:06+00", "2026-02-03T4:05:06,9999999999-07:30",
		"2026-02-03   04:05:06+05:53:28", "2026-02-03T04:05:06+24:60", "2026-02-30T04:05:06Z", "2026-02-03 24:00:00+00", "2026-02-03T23:59:60Z",
		"0000-02-29T00:00:00Z", "0001-01-01T00:00:00Z", "9999-12-31 23:59:59-20", "2026-02-03 04:05:06", "now", "infinity",
		"1770000000123457", "99999999999999999", "1000000000000000", "1770000000123",
		"2026-02-29T04:05:06Z", "2028-02-29T04:05:06Z", "2026-04-31 04:05:06+00", "2026-12-31T23:59:59.999999Z", "2026-13-01T04:05:06Z",
	}
	oddTexts = []string{
		"", "order", "é😀", "a\x00b", "\xff\xfe\xc3\x00\xa9", "\xed\xa0\x80\xf4\x90\x80\x80\xe0\x80", `\000%134%%\`, "null", "{}", `{"payload":1}`,
		`a\u0000b`, `\ud800\ud83d\ude00\uDC00`, `\\u0000\"\n`, `[1, {"a": "\u0000é"} ]`, strings.Repeat("é", 128), strings.Repeat("k", 2049),
	}
)

func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// oddValue returns one of the values, perhaps wrapped as by a converter, and perhaps with a wrong byte.
func oddValue(r *rand.Rand, values []string) string {
	v := pick(r, values...)
	v = pick(r, v, v, `"`+v+`"`, string(must(json.Marshal(v))))
	if r.IntN(3) == 0 {
		v = fmt.Sprintf(pick(r, `{"schema":{"type":"string"},"payload":%s}`, `{ "payload":0, "payload" : %s , "schema":null} `), v)
	}
	if v != "" && r.IntN(6) == 0 {
		i := r.IntN(len(v))
		v = v[:i] + pick(r, "", "0", "6", " ", "-", `"`, `\`, "%", "\x00", "\x80", "\t") + v[i+1:]
	}
	return v
}

// TestDifferentialRecords checks that Parse and receive_record read malformed records alike.
// Package test/reading does the same for the records that the relay publishes.
func TestDifferentialRecords(t *testing.T) {
	t.Parallel()
	b := setup(t)
	r := rand.New(rand.NewPCG(*differentialSeed, 0))
	values := map[string][]string{"id": oddIDs, "aggregate_version": oddNumbers, "schema_version": oddNumbers, "occurred_at": oddTimes}
	for i := range *differentialSize {
		pairs := []string{"id", pick(r, "NULL", oddValue(r, oddIDs))}
		for _, field := range slices.Sorted(maps.Keys(headerNames)) {
			if values[field] == nil {
				values[field] = oddTexts
			}
			for range r.IntN(4) {
				value := oddValue(r, values[field])
				pairs = append(pairs, pick(r, headerNames[field]...), pick(r, value, value, value, "NULL"))
			}
		}
		record := Record{Topic: pick(r, "orders", "outbox.event.", "a.outbox.event.b.outbox.event.c"), Value: pick(r, nil, []byte{}, []byte{0, 255})}
		if r.IntN(10) > 0 {
			record.Key = []byte(oddValue(r, oddTexts))
		}
		c := sqlConsumer{b.consumer(ConsumerOptions{Name: fmt.Sprint(i)}), r.IntN(4) > 0}
		want, refusal := ParseWith(record, headers(pairs...), ParseOptions{AnyID: c.anyID})
		rows, err := c.receive(b.ctx, want, acceptEvent)
		isTombstone := record.Key != nil && record.Value == nil && err == nil && len(rows) == 0
		if refusal != nil && (sqlState(err) == "22023" || isTombstone) {
			continue
		}
		if refusal != nil || err != nil {
			t.Fatalf("key %.200q, headers %.200q:\nSQL: %v\n Go: %v", record.Key, pairs, err, refusal)
		}
		got, parsed := reflect.ValueOf(rows[0].Message), reflect.ValueOf(asReturned(want))
		for f := range got.NumField() {
			if !reflect.DeepEqual(got.Field(f).Interface(), parsed.Field(f).Interface()) {
				t.Fatalf("%s of key %.200q, headers %.200q:\nSQL: %#v\n Go: %#v", got.Type().Field(f).Name, record.Key, pairs, got.Field(f), parsed.Field(f))
			}
		}
	}
}
