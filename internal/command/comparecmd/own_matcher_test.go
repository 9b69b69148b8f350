package comparecmd

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

// compareOwn compares events with records. Each is written as "KEY VALUE [ID]", and only the key "old" has a backlog.
// A record that begins with > is in another topic. An event that begins with + is in the previous one's transaction.
func compareOwn(events, records string) *Result {
	parse := func(text string) (r codec.Record) {
		fields := strings.Fields(strings.TrimLeft(text, " >+"))
		r = codec.Record{Key: []byte(fields[0]), Value: []byte(fields[1]), Time: commitTime}
		if len(fields) > 2 {
			r.Headers = []codec.Header{{Name: "id", Value: []byte(fields[2])}}
		}
		return r
	}
	m := newOwnMatcher(newWindow(), &config.Config{})
	m.backlog = map[string]bool{"old": true}
	var commit uint64
	for text := range strings.SplitSeq(events, ";") {
		if !strings.Contains(text, "+") {
			commit++
		}
		r := parse(text)
		e := &expected{
			id: string(codec.HeaderValue(r.Headers, "id")), topic: "orders", commit: commit, committed: commitTime,
			fingerprint: fingerprint(r.Value), row: &decoder.Change{Relation: &decoder.Relation{}},
		}
		e.setRecord(&sink.Record{Partition: sink.ByKey, Key: r.Key, Value: r.Value, Headers: r.Headers}, false)
		m.remember(e)
		m.add(e)
	}
	m.now = commitTime
	for range 2 {
		m.readUntil, m.now = m.now, m.now.Add(time.Minute)
		m.index()
		for i, text := range strings.Split(records, ";") {
			r := &dedup.Record{Record: parse(text), Topic: "orders", Home: true, Partitions: 1}
			r.Offset = int64(i)
			if strings.Contains(text, ">") {
				r.Topic = "refunds"
			}
			m.offer("", r)
		}
		m.settle()
	}
	return m.finish()
}

func TestPairingWithOwnRelay(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		events, records, want string
		equal, pending        int64
	}{
		"spelling":                 {`k {"a":1.50,"b":"é"} 1`, `k {"b":"\u00e9","a":15e-1}`, "", 1, 0},
		"rounded number":           {`k [9007199254740993]`, `k [9007199254740992]`, "value", 0, 0},
		"array order":              {`k [1,2]`, `k [2,1]`, "value", 0, 0},
		"retried row":              {"k a; k b", "k b; k a", "", 2, 0},
		"by order":                 {"k a; k b; k c", "k a; k x; k c", "value", 2, 0},
		"backlog and back-off":     {"old a; old b", "old x; old b", "", 1, 1},
		"only the backlog":         {"old a", "old x", "absent", 0, 0},
		"duplicate and back-off":   {"k a; k b", "k b; k b", "", 1, 1},
		"by id despite a backlog":  {"old a 7", "old x 6; old y 7", "value", 0, 0},
		"no order beside ids":      {"k a 1; k b 2; k c 3; k d 4; k e 5", "k x 2; k x 3; k x 4; k x 5; k x 6", "value", 0, 1},
		"wrapped duplicate":        {"k 1; k 2", `k {"d":2}; k {"d":2}`, "value", 0, 1},
		"another key":              {"k a; k b", "x a; x b", "key", 0, 0},
		"equal payloads":           {"k a; l a", "old a; k a", "", 1, 1},
		"equal payloads, with ids": {"old a 2; old a 3; old a 4; old a 5; old a 6", "old a 1; old a 3; old a 4; old a 5; old a 6", "", 4, 1},
		"some in another topic":    {"k a 1; k b 2", "k a 1; > k b 2", "topic", 1, 0},
		"the same without ids":     {"k a; k b", "k a; > k b", "topic", 1, 0},
		"equal payloads elsewhere": {"k a 2; k a 3", "> k a 1; > k a 3; > k a 2", "topic", 0, 0},
		"copy in another topic":    {"k a 1", "> k a 1; k a 1", "", 1, 0},
		"another id column":        {"k a 1", "k a x", "header", 0, 0},
	} {
		if got := compareOwn(test.events, test.records); kindsOf(got) != test.want || got.Equal != test.equal || got.Pending != test.pending {
			t.Errorf("%s: got %q in %+v, want %+v", name, kindsOf(got), got, test)
		}
	}
}

func TestOrderOfOwnRelay(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		events, records, difference string
		noted                       bool
	}{
		"same order":                 {"k a; + k b; k c", "k a; k b; k c", "", false},
		"in a transaction":           {"k a; + k b", "k b; k a", "order", false},
		"equal payloads":             {"k a 1; + k a 2", "k a 2; k a 1", "order", false},
		"with a backlog":             {"old a; + old b", "old b; old a", "order", false},
		"across transactions":        {"k a; k b", "k b; k a", "", true},
		"both":                       {"k a; k b; + k c", "k c; k b; k a", "order", true},
		"other keys":                 {"k a; + l b", "l b; k a", "", false},
		"a wrong key":                {"k a 1; + k b 2", "x b 2; y a 1", "key", false},
		"repeated records":           {"k a; + k b", "k a; k b; k a", "", false},
		"repeated payloads":          {"k a; + k b; + k a", "k a; k b; k a", "", false},
		"around a pending event":     {"k a; + k b; + k c", "k c; k a", "order", false},
		"the first one settles last": {"k a 1; + k b 2", "k b 2; k x 1", "order value", false},
	} {
		got := compareOwn(test.events, test.records)
		noted := slices.ContainsFunc(got.Notes, func(d *Difference) bool { return d.Kind == "commit_order" })
		kinds := strings.Join(slices.Sorted(strings.FieldsSeq(kindsOf(got))), " ")
		if kinds != test.difference || noted != test.noted || (comparisonError(got) != nil) != (test.difference != "") {
			t.Errorf("%s: got %q and the note %t, want %+v", name, kinds, noted, test)
		}
	}
}

func TestWrappedValueIsNamed(t *testing.T) {
	t.Parallel()
	for _, value := range []string{`{"data":{"n":1}}`, `{"event":{"data":"{\"n\":1}"}}`, `{"data":"eyJuIjoxfQ=="}`, `"{\"n\":1}"`} {
		if got := compareOwn(`old {"n":1}`, "old "+value); kindsOf(got) != "value" || got.Differences[0].Setting != wrappedFix {
			t.Errorf("%s: got %q in %+v", value, kindsOf(got), got)
		}
	}
}

func TestAbsenceDependsOnTheTopicsRecords(t *testing.T) {
	t.Parallel()
	for records, want := range map[string]string{"x y; z y": unpairedFix, "> x y": ownSettings["absent"]} {
		if got := compareOwn("k a; l b", records); kindsOf(got) != "absent" || got.Differences[0].Setting != want {
			t.Errorf("%s: got %q in %+v, want the setting %q", records, kindsOf(got), got, want)
		}
	}
}
