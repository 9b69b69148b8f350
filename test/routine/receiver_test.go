package routine

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/testkit/topic"
)

// event is the payload of an event.
type event struct{ Order, Version int }

// receiver follows a topic, in which the versions of each order must count up from 1.
type receiver struct {
	offsets  map[int]int64 // the next one of each partition
	versions map[int]int   // the highest one of each order
	repeated []event       // since the last call of verdict
	faults   []string      // likewise
}

func newReceiver() *receiver {
	return &receiver{offsets: map[int]int64{}, versions: map[int]int{}}
}

func (r *receiver) isEmpty() bool { return len(r.offsets) == 0 }

// add takes the next record of a partition.
func (r *receiver) add(record topic.Record) {
	r.offsets[record.Partition] = record.Offset + 1
	var e event
	if err := json.Unmarshal(record.Value, &e); err != nil || string(record.Key) != fmt.Sprint(e.Order) {
		r.faults = append(r.faults, fmt.Sprintf("a record has the key %q and the value %q", record.Key, record.Value))
		return
	}
	last := r.versions[e.Order]
	if e.Version <= last {
		r.repeated = append(r.repeated, e)
		return
	}
	if e.Version != last+1 {
		r.faults = append(r.faults, fmt.Sprintf("version %d of order %d follows version %d", e.Version, e.Order, last))
	}
	r.versions[e.Order] = e.Version
}

// verdict returns what was wrong with the records since the last call. Exactly the given events must have been repeated.
// They may come a third time, because a deduplication scan that finds a key's last event twice sends it again.
func (r *receiver) verdict(wantRepeated []event) []string {
	faults := r.faults
	for _, e := range wantRepeated {
		if slices.Contains(r.repeated, e) {
			r.repeated = slices.DeleteFunc(r.repeated, func(other event) bool { return other == e })
		} else {
			faults = append(faults, fmt.Sprintf("version %d of order %d is marked as repeated, but is not", e.Version, e.Order))
		}
	}
	if n := len(r.repeated); n > 0 {
		faults = append(faults, fmt.Sprintf("%d events are repeated or late, beginning with %+v", n, r.repeated[:min(n, 5)]))
	}
	r.faults = nil
	r.repeated = nil
	return faults
}

func TestReceiver(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		versions []int
		repeated []event
		faults   int
	}{
		"in order":              {versions: []int{1, 2, 3}},
		"lost":                  {versions: []int{1, 3}, faults: 1},
		"swapped":               {versions: []int{1, 3, 2}, faults: 2},
		"repeated":              {versions: []int{1, 2, 2}, faults: 1},
		"repeated as marked":    {versions: []int{1, 2, 1}, repeated: []event{{7, 1}}},
		"another one repeated":  {versions: []int{1, 2, 1, 2}, repeated: []event{{7, 1}}, faults: 1},
		"marked without repeat": {versions: []int{1, 2}, repeated: []event{{7, 1}}, faults: 1},
	} {
		r := newReceiver()
		for _, version := range test.versions {
			r.add(topic.Record{Key: []byte("7"), Value: fmt.Appendf(nil, `{"order": 7, "version": %d}`, version)})
		}
		if got := r.verdict(test.repeated); len(got) != test.faults {
			t.Errorf("%s: got %q, want %d faults", name, got, test.faults)
		}
	}
}
