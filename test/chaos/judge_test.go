package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// judged is a judge of three events of one key, without servers.
func judged(t *testing.T) *judge {
	t.Helper()
	b := &bench{dir: t.TempDir(), kinds: &kinds{}}
	b.sampler = newSampler(b)
	j := newJudge(b)
	j.truth.keys = []aggregate{{"order", "7"}}
	for n := 1; n <= 3; n++ {
		e := event{id: uuid.UUID{byte(n)}, version: n, commit: mark{lsn: uint64(n * 100)}, value: hash([]byte{byte(n)}), partition: -1}
		j.truth.byID[e.id] = len(j.truth.events)
		j.truth.events = append(j.truth.events, e)
	}
	return j
}

func record(n byte, partition int, offset int64) *topic.Record {
	return &topic.Record{
		Topic: "chaos.order", Partition: partition, Offset: offset, Key: []byte("7"), Value: []byte{n},
		Headers: []topic.Header{{Key: "id", Value: []byte(uuid.UUID{n}.String())}},
	}
}

func foreign(n byte, partition int, offset int64) *topic.Record {
	r := record(n, partition, offset)
	r.Headers = append(r.Headers, topic.Header{Key: foreignHeader})
	return r
}

// The judge must be able to find fault, with each kind of it.
func TestJudge(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name    string
		records []*topic.Record
		grown   bool
		want    string // the counts that are not zero
	}{
		{"all well", []*topic.Record{record(1, 0, 0), record(2, 0, 1), record(3, 0, 2)}, false, ""},
		{"lost", []*topic.Record{record(1, 0, 0), record(3, 0, 2)}, false, "1 lost"},
		{"duplicated", []*topic.Record{record(1, 0, 0), record(2, 0, 1), record(3, 0, 2), record(2, 0, 3), record(3, 0, 4)}, false, "2 duplicated"},
		{"out of order", []*topic.Record{record(1, 0, 0), record(3, 0, 1), record(2, 0, 2)}, false, "1 out of order"},
		{"moved", []*topic.Record{record(1, 0, 0), record(2, 1, 0), record(3, 1, 1)}, false, "1 in a second partition"},
		{"moved by growth", []*topic.Record{record(1, 0, 0), record(2, 1, 0), record(3, 1, 1)}, true, ""},
		{"a foreign producer", []*topic.Record{record(1, 0, 0), record(2, 0, 1), record(3, 0, 2), foreign(2, 0, 3)}, false, ""},
		{"a foreign producer and a loss", []*topic.Record{record(1, 0, 0), foreign(2, 0, 1), record(3, 0, 2)}, false, "1 lost"},
		{"never committed", []*topic.Record{record(1, 0, 0), record(2, 0, 1), record(3, 0, 2), record(9, 0, 3)}, false, "1 never committed"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			j := judged(t)
			if test.grown {
				j.grown("chaos.order")
			}
			for _, r := range test.records {
				j.record("order", r)
			}
			j.missing()
			var got []string
			_, counts, _ := strings.Cut(j.String(), ": ")
			for _, part := range strings.Split(counts, ", ") {
				if !strings.HasPrefix(part, "0 ") {
					text, _, _ := strings.Cut(part, " (")
					got = append(got, text)
				}
			}
			if found := strings.Join(got, ", "); found != test.want {
				t.Errorf("found %q, want %q", found, test.want)
			}
		})
	}
}

// TestUnfinishedRepeat: a successor repeats the first of two late events, and a new event follows instead of the second.
func TestUnfinishedRepeat(t *testing.T) {
	t.Parallel()
	j := judged(t)
	must.OK(t, j.bench.scans.watch(`{"msg":"scanned offset ranges","producer_epoch":1,"ranges":{"chaos.order/0":[0,0]}}`))
	for offset, version := range []byte{1, 2, 1, 3} {
		r := record(version, 0, int64(offset))
		r.Producer.Epoch = int16(offset / 2)
		j.record("order", r)
	}
	if j.afterLate != 1 || len(j.misordered) != 1 {
		t.Error(j)
	}
}

// TestLateCopies: the relay with epoch 0 has written the offsets 0 to 2. Its successors repeat events.
func TestLateCopies(t *testing.T) {
	t.Parallel()
	type written struct {
		version byte
		epoch   int16
	}
	for name, test := range map[string]struct {
		scanned                    [][2]int64 // by the epochs from 1 on
		repeats                    []written
		allowed, duplicated, stale int
	}{
		"after the scan":                {[][2]int64{{0, 1}}, []written{{2, 1}, {3, 1}}, 2, 0, 0},
		"within the scan":               {[][2]int64{{0, 2}}, []written{{2, 1}, {3, 1}}, 1, 1, 0},
		"by the same relay":             {nil, []written{{3, 0}}, 0, 1, 0},
		"an old event is last":          {[][2]int64{{0, 1}}, []written{{2, 1}}, 1, 0, 1},
		"a third relay saw a repeat":    {[][2]int64{{0, 1}, {0, 4}}, []written{{2, 1}, {2, 2}, {3, 2}}, 3, 0, 0},
		"a third relay did not see one": {[][2]int64{{0, 1}, {4, 5}}, []written{{2, 1}, {3, 1}, {3, 2}}, 2, 1, 0},
	} {
		j := judged(t)
		for i, scanned := range test.scanned {
			line := fmt.Sprintf(`{"msg":"scanned offset ranges","producer_epoch":%d,"ranges":{"chaos.order/0":[%d,%d]}}`, i+1, scanned[0], scanned[1])
			must.OK(t, j.bench.scans.watch(line))
		}
		for offset, w := range append([]written{{1, 0}, {2, 0}, {3, 0}}, test.repeats...) {
			r := record(w.version, 0, int64(offset))
			r.Producer.Epoch = w.epoch
			j.record("order", r)
		}
		j.missing()
		if j.afterLate != test.allowed || len(j.copies) != test.duplicated || len(j.stale) != test.stale {
			t.Errorf("%s: %s", name, j)
		}
	}
}

// TestEras: after a restore, what the database lost is only in Kafka, and its versions
// are handed out again.
func TestEras(t *testing.T) {
	t.Parallel()
	j := judged(t)
	j.record("order", record(1, 0, 0))
	j.record("order", record(3, 0, 2))
	j.truth.newest = []int{3}
	kept := map[uuid.UUID]struct{}{{1}: {}, {2}: {}}
	must.OK(t, j.truth.keep(kept, 1))
	j.forget()
	j.record("order", record(2, 0, 3)) // after version 3, which is undone
	j.record("order", record(3, 0, 4))
	j.missing()
	if j.ghosts != 1 || len(j.lost)+len(j.copies)+len(j.misordered) != 0 || j.truth.newest[0] != 2 {
		t.Errorf("%s; %d only in Kafka, newest version %d; want no fault, 1 and 2", j, j.ghosts, j.truth.newest[0])
	}
	kept[uuid.UUID{9}] = struct{}{}
	if err := j.truth.keep(kept, 2); err == nil {
		t.Error("an event of the table that the truth does not have is not noticed")
	}
}

func TestGapsExcuse(t *testing.T) {
	t.Parallel()
	j := judged(t)
	j.missing()
	left := j.excuse(j.lost, []gap{{from: 150, to: 250}, {from: 290, to: 310}})
	if len(left) != 1 || left[0] != 0 || j.shown != 2 {
		t.Errorf("left %v and %d shown, want the first event alone", left, j.shown)
	}
	if j.missing(); len(j.lost) != 1 {
		t.Errorf("%d lost at the next look, want 1: a gap is excused once and for all", len(j.lost))
	}
}

// TestLastValues: of a compacted topic, the last value of each key counts.
func TestLastValues(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		records []byte
		stale   int
	}{
		{[]byte{3}, 0},
		{[]byte{1, 3}, 0},
		{[]byte{3, 2, 3}, 0},
		{[]byte{3, 2}, 1},
		{nil, 1},
	} {
		j := judged(t)
		j.truth.keys[0].kind = compacted
		for i, n := range test.records {
			j.record(compacted, record(n, 0, int64(i)))
		}
		if j.missing(); len(j.stale) != test.stale || len(j.lost)+len(j.copies) > 0 {
			t.Errorf("records %v: %s, want %d too old", test.records, j, test.stale)
		}
	}
}

// A position that was confirmed before the event lay in Kafka is found, by the
// first sample that covers the event.
func TestI1TooEarly(t *testing.T) {
	t.Parallel()
	j := judged(t)
	for n := byte(1); n <= 3; n++ {
		j.record("order", record(n, 0, int64(n)-1))
	}
	ends := func(n int64) map[string][]int64 { return map[string][]int64{"chaos.order": {n}} }
	j.bench.sampler.samples = []sample{
		{time.Unix(1, 0), mark{lsn: 100}, nil, ends(0)}, // the event that commits at 100 ends after it
		{time.Unix(2, 0), mark{lsn: 250}, nil, ends(1)}, // covers the second, which is not there
		{time.Unix(3, 0), mark{lsn: 400}, nil, ends(3)},
	}
	j.confirmations()
	if len(j.unbacked) != 1 || !strings.Contains(j.unbacked[0], "version 2") {
		t.Errorf("found %q, want version 2 alone", j.unbacked)
	}
}

// TestCovers: of a relay that polls, a snapshot says what is published, and transactions that ran then are not in it.
func TestCovers(t *testing.T) {
	t.Parallel()
	published, err := parseSnapshot("700:705:700,703")
	must.OK(t, err)
	s := sample{confirmed: mark{era: 1}, published: published}
	for _, test := range []struct {
		xid  uint32
		era  int
		want bool
	}{{699, 1, true}, {700, 1, false}, {701, 1, true}, {703, 1, false}, {704, 1, true}, {705, 1, false}, {900, 0, true}, {1, 2, false}} {
		if got := s.covers(&event{xid: test.xid, commit: mark{era: test.era}}); got != test.want {
			t.Errorf("transaction %d of era %d: %v", test.xid, test.era, got)
		}
	}
	if _, err := parseSnapshot("700:705"); err == nil {
		t.Error("half a snapshot is taken for one")
	}
}
