package main

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/iskorotkov/avro/v2"
)

// run is what came of a corpus, on either side.
type run struct {
	records []record
	counts  []int // records after each stage of the rows
	began   int64 // milliseconds; clock times lie between the two
	ended   int64
	refused bool   // it did not start
	held    bool   // it is in front of an event that it does not publish
	lane    bool   // only one partition is held: the others go on
	reason  string // why the start was refused, or an event is held
	behind  int    // records after the one that is held, which Debezium's producer does not send
	varied  int    // records whose values differ only in what varies in Debezium
	notes   []string
	schemas []schema // in the registry
}

// stopped says that it refused the configuration, or holds.
func (r *run) stopped() bool { return r.refused || r.held }

// difference is a place where the two sides differ; a side without a record is
// nil.
type difference struct {
	what      string
	want, got *record
}

func (d *difference) String() string {
	return fmt.Sprintf("%s\n    Debezium: %s\n    walpost:  %s", d.what, d.want.show(), d.got.show())
}

// verdict is the outcome of comparing a corpus with a run.
type verdict struct {
	pass     bool
	varied   bool // some values are equal only within Debezium's own variation
	partial  bool // one side stopped, so later rows were not compared
	compared int  // records that both sides have
	how      string
	diffs    []difference
}

// verdictOrError is verdictOf for a run that may have ended with an error, which counts as a difference.
func verdictOrError(c *corpus, r *run, err error) verdict {
	if err != nil {
		return verdict{how: err.Error()}
	}
	return verdictOf(c, r)
}

// verdictOf compares what walpost did with what Debezium did.
func verdictOf(c *corpus, r *run) verdict {
	fails := c.outcome.State != stateRunning
	drops := r.held && c.connector.Config["errors.tolerance"] == "all"
	diffs, compared := compare(c, r, fails || drops)
	v := verdict{pass: len(diffs) == 0, varied: r.varied > 0, partial: fails || r.stopped(), compared: compared, diffs: diffs}
	equal := fmt.Sprintf("%d records equal", v.compared-r.varied)
	if r.varied > 0 {
		equal += fmt.Sprintf(", %d within Debezium's own variation", r.varied)
	}
	switch {
	case c.crashed() && !r.stopped():
		v.how = fmt.Sprintf("%d records equal, then only Debezium ends, with %s", len(c.records), cause(c.outcome.Message))
	case fails && !r.refused && !r.held:
		v.pass, v.how = false, "Debezium fails and walpost goes on: "+cause(c.outcome.Message)
	case (r.refused || r.held) && r.reason == "":
		v.pass, v.how = false, "walpost stops and does not say why"
	case r.refused && !fails && !c.routes():
		v.pass, v.how = len(r.records) == 0, "refused, where Debezium publishes no event: "+r.reason
		return v
	case r.refused && !fails:
		v.pass, v.how = false, "walpost refuses what Debezium runs: "+r.reason
	case r.refused:
		v.how = fmt.Sprintf("refused at start, where Debezium fails after %d records: %s", len(c.records), r.reason)
	case r.held && fails:
		v.how = equal + ", then held where Debezium fails: " + r.reason
	case drops:
		v.how = equal + ", then held where Debezium drops the row: " + r.reason
	case r.held:
		v.how = equal + ", then held where Debezium waits: " + r.reason
	default:
		v.how = equal
	}
	if len(diffs) > 0 && (v.pass || r.refused && fails || !strings.Contains(v.how, "walpost")) {
		v.pass = false
		v.how = fmt.Sprintf("%d differences in %d records, first: %s", len(diffs), max(len(c.records), len(r.records)), diffs[0].what)
		if r.held {
			v.how += "; held: " + r.reason
		}
	}
	if r.behind > 0 {
		v.how += fmt.Sprintf("; %d behind it in other partitions published, which do not wait for it", r.behind)
	}
	if len(r.notes) > 0 {
		v.how += " (" + strings.Join(r.notes, "; ") + ")"
	}
	return v
}

// heartbeats begin the names of Debezium's topics for them.
const heartbeats = "__debezium-heartbeat."

// heartbeatIsDue says that a run has lasted for long enough to have the heartbeat with this index. Debezium's
// run takes longer than walpost's, most of all on a busy machine.
func (c *corpus) heartbeatIsDue(r *run, index int) bool {
	interval, _ := strconv.ParseInt(c.connector.Config["heartbeat.interval.ms"], 10, 64)
	return r.ended-r.began > int64(index+1)*interval+slack
}

// slack is how many milliseconds clocks may differ by, and a start may take.
const slack = 5000

// milliseconds is a time of the clock in the value of a heartbeat.
var milliseconds = regexp.MustCompile(`\b\d{13}\b`)

// crashed says that Debezium's end was no refusal but a defect of a converter. walpost
// publishes what comes after it.
func (c *corpus) crashed() bool {
	return c.outcome.State != stateRunning && strings.Contains(cause(c.outcome.Message), "NullPointerException")
}

// cause is the last cause of a Java error.
func cause(message string) string {
	lines := strings.Split(strings.TrimSpace(message), "\n")
	return strings.TrimPrefix(lines[len(lines)-1], "Caused by: ")
}

// compare returns the differences between the records of a corpus and a run, and the number of records that both have.
// If the connector failed, less may be there of what it published, and not more.
func compare(c *corpus, r *run, failed bool) (diffs []difference, compared int) {
	want, got := lanes(c, c.records), lanes(c, r.records)
	names := map[string]bool{}
	for name := range want {
		names[name] = true
	}
	for name := range got {
		names[name] = true
	}
	// A refusal publishes nothing. A producer that fails has sent later rows too;
	// a transform or converter has not.
	lessIsFine := failed && (r.refused || !strings.Contains(c.outcome.Message, "Tolerance exceeded"))
	for _, name := range sortedKeys(names) {
		w, g := want[name], got[name]
		for i := range max(len(w), len(g)) {
			switch {
			case i >= len(g) && strings.HasPrefix(name, heartbeats) && !c.heartbeatIsDue(r, i):
			case i >= len(g):
				if !lessIsFine {
					diffs = append(diffs, difference{fmt.Sprintf("%s: record %d is missing", name, i), &w[i], nil})
				}
			case i >= len(w) && r.lane:
				r.behind++
			case i >= len(w) && (c.crashed() || strings.HasPrefix(name, heartbeats)): // how many come depends on the time
			case i >= len(w) && r.held && strings.Contains(c.outcome.Message, "change event producer"): // Debezium drops its queue
			case i >= len(w):
				diffs = append(diffs, difference{fmt.Sprintf("%s: record %d is too many", name, i), nil, &g[i]})
			default:
				compared++
				if what := differ(c, &w[i], &g[i], r); what != "" {
					diffs = append(diffs, difference{fmt.Sprintf("%s: record %d: %s", name, i, what), &w[i], &g[i]})
				}
			}
		}
	}
	if want, got := fmt.Sprintf("%q", c.outcome.Schemas), fmt.Sprintf("%q", r.schemas); want != got && !failed {
		diffs = append(diffs, difference{what: "schemas in the registry: want " + want + ", got " + got})
	}
	return diffs, compared
}

func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// lanes are the records whose order counts: those of a partition, and those of a
// topic where the producer chose the partition.
func lanes(c *corpus, records []record) map[string][]record {
	lanes := map[string][]record{}
	free := map[string]bool{}
	for _, r := range records {
		name := fmt.Sprintf("%s/%d", r.Topic, r.Partition)
		if c.ofTransaction(&r) { // its key has positions
			name = r.Topic + "/any"
			free[name] = true
		} else if r.Key == nil && !c.partitioned() {
			name = r.Topic + "/any"
			free[name] = true
		}
		lanes[name] = append(lanes[name], r)
	}
	for name := range free {
		slices.SortStableFunc(lanes[name], func(a, b record) int {
			return cmp.Or(strings.Compare(a.id(), b.id()), cmp.Compare(position(a.Value), position(b.Value)))
		})
	}
	return lanes
}

// differ says what differs, "" if nothing does.
func differ(c *corpus, want, got *record, r *run) string {
	var what []string
	wantKey, gotKey := want.Key, got.Key
	if c.ofTransaction(want) {
		wantKey, gotKey = scrub(wantKey), scrub(gotKey)
	}
	if !sameBytes(wantKey, gotKey) {
		what = append(what, "key")
	}
	if h := differHeaders(want.Headers, got.Headers); h != "" {
		what = append(what, h)
	}
	wantValue, gotValue := want.Value, got.Value
	if c.ofTheRun(want) {
		wantValue, gotValue = scrub(c.readable(wantValue)), scrub(c.readable(gotValue))
	}
	heartbeat := strings.HasPrefix(want.Topic, heartbeats)
	if heartbeat {
		wantValue, gotValue = milliseconds.ReplaceAll(c.readable(wantValue), []byte("?")), milliseconds.ReplaceAll(c.readable(gotValue), []byte("?"))
	}
	switch {
	case sameBytes(wantValue, gotValue):
	case len(wantValue) > 0 && c.varies(wantValue, gotValue):
		r.varied++
	default:
		what = append(what, "value")
	}
	switch {
	case want.Timestamp == clockTime || heartbeat:
		if got.Timestamp < r.began-slack || got.Timestamp > r.ended+slack {
			what = append(what, fmt.Sprintf("timestamp %d is not of the run", got.Timestamp))
		}
	case want.Timestamp != got.Timestamp:
		what = append(what, fmt.Sprintf("timestamp %d, not %d", got.Timestamp, want.Timestamp))
	}
	return strings.Join(what, ", ")
}

// sameBytes tells null from empty.
func sameBytes(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }

func differHeaders(want, got []header) string {
	for i := range min(len(want), len(got)) {
		w, g := want[i], got[i]
		if w.name != g.name {
			return fmt.Sprintf("header %d is %s, not %s", i, g.name, w.name)
		}
		if w.name == runID {
			if _, ok := runTime(&record{Headers: []header{g}}); !ok {
				return fmt.Sprintf("header %s is no UUID of version 7", runID)
			}
			if len(w.value) != len(g.value) {
				return fmt.Sprintf("header %s has %d bytes, not %d", runID, len(g.value), len(w.value))
			}
			continue
		}
		if !sameBytes(w.value, g.value) {
			return "header " + w.name
		}
	}
	if len(want) != len(got) {
		return fmt.Sprintf("%d headers, not %d", len(got), len(want))
	}
	return ""
}

// unquoted takes the UUID out of what a JSON converter makes of it.
func unquoted(value []byte) []byte {
	var wrapped struct {
		Payload *string `json:"payload"`
	}
	var plain string
	switch {
	case json.Unmarshal(value, &plain) == nil:
		return []byte(plain)
	case json.Unmarshal(value, &wrapped) == nil && wrapped.Payload != nil:
		return []byte(*wrapped.Payload)
	}
	return value
}

// routes says that Debezium's router made records.
func (c *corpus) routes() bool {
	return len(c.records) == 0 || slices.ContainsFunc(c.records, func(r record) bool { return r.id() != "" })
}

// ofTransaction says that the record tells of a transaction's begin or end.
func (c *corpus) ofTransaction(r *record) bool {
	return r.Topic == c.connector.Config["topic.prefix"]+"."+cmp.Or(c.connector.Config["topic.transaction"], "transaction")
}

// ofTheRun says that the record's value has positions and times of the run: it is a
// logical message, a change event or a transaction's.
func (c *corpus) ofTheRun(r *record) bool {
	return r.Topic == c.connector.Config["topic.prefix"]+".message" || c.ofTransaction(r) || bytes.Contains(r.Value, []byte(`"source":{"version":"`))
}

// transactionID is a transaction's number, and a position.
var transactionID = regexp.MustCompile(`\b(\d+):(\d{6,})\b`)

// position orders the records of transactions: one ends where the next one begins.
func position(value []byte) int {
	m := transactionID.FindSubmatch(value)
	if m == nil {
		return 0
	}
	at, _ := strconv.Atoi(string(m[2]))
	if bytes.Contains(value, []byte("BEGIN")) {
		return 2*at + 1
	}
	return 2 * at
}

// members of such a value that hold positions, times and the database of the run.
var members = []string{"ts_ms", "ts_us", "ts_ns", "lsn", "txId", "sequence", "db", "xmin"}

// readable turns Avro with the number of a recorded schema into JSON.
func (c *corpus) readable(value []byte) []byte {
	const head = 5
	if len(value) < head || value[0] != 0 {
		return value
	}
	id := binary.BigEndian.Uint32(value[1:])
	if id == 0 || int(id) > len(c.outcome.Schemas) {
		return value
	}
	var v any
	schema, err := avro.ParseWithCache(c.outcome.Schemas[id-1].Text, "", &avro.SchemaCache{})
	if err == nil {
		err = avro.Unmarshal(schema, value[head:], &v)
	}
	if err != nil {
		return value
	}
	text, err := json.Marshal(plain(v))
	if err != nil {
		return value
	}
	return text
}

// plain takes the types of unions away: {"long": 1} is 1.
func plain(v any) any {
	m, ok := v.(map[string]any)
	if !ok {
		return v
	}
	for name, inner := range m {
		m[name] = plain(inner)
		if len(m) == 1 && slices.Contains([]string{"long", "string", "int", "boolean", "bytes"}, name) {
			return inner
		}
	}
	return m
}

// scrub blanks them, in place, so that everything else, order too, is compared as
// it is.
func scrub(value []byte) []byte {
	if value == nil {
		return nil
	}
	out := transactionID.ReplaceAll(value, []byte("?:?"))
	for _, name := range members {
		marker := []byte(`"` + name + `":`)
		var next []byte
		for {
			i := bytes.Index(out, marker)
			if i < 0 {
				next = append(next, out...)
				break
			}
			i += len(marker)
			next = append(next, out[:i]...)
			out = out[i:]
			d := json.NewDecoder(bytes.NewReader(out))
			var v json.RawMessage
			if d.Decode(&v) != nil {
				continue
			}
			switch v[0] {
			case 'n', '{': // null stays, and so does a schema
				next = append(next, v...)
			default:
				next = append(next, '?')
			}
			out = out[d.InputOffset():]
		}
		out = next
	}
	return out
}
