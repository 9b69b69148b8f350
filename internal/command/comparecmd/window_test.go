package comparecmd

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

var commitTime = time.Unix(1_800_000_000, 0)

// bothSides returns an event and an equal record of Debezium's.
func bothSides(id, value string, offset int64) (*expected, *dedup.Record) {
	headers := []sink.Header{{Name: contextPrefix + "runId"}, {Name: "traceparent"}, {Name: "type", Value: []byte("Placed")}}
	e := &expected{id: id, topic: "orders", commit: 100, committed: commitTime}
	e.setRecord(&sink.Record{Partition: sink.ByKey, Key: []byte("k"), Value: []byte(value), Headers: headers, Time: commitTime}, true)
	r := &dedup.Record{Record: e.record.Clone(), Topic: "orders", Home: true}
	r.Offset = offset
	return e, r
}

// judge runs one round a minute after the commits.
func judge(w *window, id string, records ...*dedup.Record) {
	w.now = commitTime.Add(time.Minute)
	m := newMatcher(w)
	for _, r := range records {
		m.offer(id, r)
	}
	w.settle()
}

func kindsOf(r *Result) string {
	var kinds []string
	for _, d := range r.Differences {
		kinds = append(kinds, d.Kind)
	}
	return strings.Join(kinds, " ")
}

func TestEachPartIsCompared(t *testing.T) {
	t.Parallel()
	for i, test := range []struct {
		want   string
		change func(*expected, *dedup.Record)
	}{
		{"", func(_ *expected, r *dedup.Record) { r.Headers[0].Value = []byte("another run") }},
		{"", func(_ *expected, r *dedup.Record) { r.Headers[1].Value = []byte("another span") }},
		{"", func(_ *expected, r *dedup.Record) { r.Time = r.Time.Add(time.Second) }},
		{"topic", func(_ *expected, r *dedup.Record) { r.Topic = "other" }},
		{"partition", func(_ *expected, r *dedup.Record) { r.Home = false }},
		{"partition", func(e *expected, _ *dedup.Record) { e.partition = 1 }},
		{"key", func(_ *expected, r *dedup.Record) { r.Key = nil }},
		{"value", func(_ *expected, r *dedup.Record) { r.Value = nil }},
		{"header", func(_ *expected, r *dedup.Record) { r.Headers[2].Value = nil }},
		{"header header", func(_ *expected, r *dedup.Record) { r.Headers = r.Headers[2:] }},
		{"header_order", func(_ *expected, r *dedup.Record) { slices.Reverse(r.Headers) }},
		{"timestamp", func(_ *expected, r *dedup.Record) { r.Time = r.Time.AddDate(0, 0, -1) }},
		{"dropped", func(e *expected, _ *dedup.Record) { e.withheld = newDifference("dropped", "", "") }},
	} {
		e, r := bothSides("1", "", 0)
		test.change(e, r)
		w := newWindow()
		w.add(e)
		judge(w, "1", r)
		if got := w.finish(); kindsOf(got) != test.want || got.Compared != 1 {
			t.Errorf("case %d: got %q in %+v, want %q", i, kindsOf(got), got, test.want)
		}
	}
}

func TestEventIsPendingUntilConfirmed(t *testing.T) {
	t.Parallel()
	for confirmed, want := range map[uint64]string{100: "", 101: "absent"} {
		e, _ := bothSides("1", "ours", 0)
		_, foreign := bothSides("1", "another service's", 0)
		foreign.Topic = "other"
		w := newWindow()
		w.confirmed = confirmed
		w.add(e)
		judge(w, "1", foreign)
		judge(w, "1", foreign)
		if got := w.finish(); kindsOf(got) != want || got.Pending+got.Compared != 1 || got.Equal != 0 {
			t.Errorf("confirmed at %d: got %q in %+v, want %q", confirmed, kindsOf(got), got, want)
		}
	}
}

// TestOlderRecordDoesNotShiftPairs covers events without ids, and ids that repeat.
func TestOlderRecordDoesNotShiftPairs(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"", "1"} {
		w := newWindow()
		_, older := bothSides(id, "older", 0)
		records := []*dedup.Record{older}
		for i, value := range []string{"a", "a", "b", "c"} {
			e, r := bothSides(id, value, int64(i+1))
			w.add(e)
			records = append(records, r)
		}
		records[3].Value = []byte("changed")
		judge(w, id, records...)
		got := w.finish()
		if got.Equal != 3 || kindsOf(got) != "value" || got.Differences[0].Example.Offset != 3 {
			t.Errorf("id %q: got %+v, want 3 equal records and another value at offset 3", id, got)
		}
	}
}

func TestPayloadsAreShownOnRequest(t *testing.T) {
	t.Parallel()
	for payloads, want := range map[bool]string{false: "8 bytes", true: `"secret\x1b\n"`} {
		e, r := bothSides("1", "secret", 0)
		e.payloads = payloads
		r.Value = []byte("secret\x1b\n")
		if got := e.differences(r, digestOf(r.Value))[0].Example.Debezium; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestEventThatBothDropIsNoDifference(t *testing.T) {
	t.Parallel()
	dropped, _ := bothSides("1", "", 0)
	dropped.withheld = newDifference("dropped", "", "")
	later, r := bothSides("2", "", 0)
	w := newWindow()
	w.add(dropped)
	w.add(later)
	judge(w, "2", r)
	judge(w, "2")
	if got := w.finish(); got.Unpublished != 1 || got.Compared != 1 || got.Equal != 1 {
		t.Errorf("got %+v, want one equal and one unpublished event", got)
	}
}

func TestVariationIsCountedApart(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"", "1"} {
		e, r := bothSides(id, `[{"a":1,"b":2},{"a":3,"b":4}]`, 1)
		e.variation.arrays = true
		r.Value = []byte(`[{"b":2,"a":1},{"b":4,"a":3}]`)
		_, older := bothSides(id, "older", 0)
		w := newWindow()
		w.add(e)
		judge(w, id, older, r)
		if got := w.finish(); got.Varied != 1 || got.Equal != 0 || got.Different() != 0 || len(got.Notes) != 1 || kindsOf(got) != "" {
			t.Errorf("id %q: got %+v, want one varied record", id, got)
		}
	}
}

func TestRejectedRowWithoutRecordBlocks(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		confirmed uint64
		retried   *decoder.Change
		want      string
	}{{101, nil, "blocked"}, {100, nil, "blocked"}, {101, &decoder.Change{}, "blocked"}, {100, &decoder.Change{}, ""}} {
		e, _ := bothSides("1", "", 0)
		e.withheld, e.row = newDifference("rejected", "", ""), test.retried
		w := newWindow()
		w.confirmed = test.confirmed
		w.add(e)
		judge(w, "")
		judge(w, "")
		if got := w.finish(); kindsOf(got) != test.want || got.Different()+got.Pending != 1 {
			t.Errorf("%+v: got %q in %+v", test, kindsOf(got), got)
		}
	}
}
