package backfill

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
)

func TestNext(t *testing.T) {
	t.Parallel()
	type gaps = []checkpoint.Gap
	added := checkpoint.Gap{ID: 1, Reason: checkpoint.PublicationChanged, Tables: []string{"public.b"}, Entries: []string{"2 public.b"}, Only: true}
	onlyB := Selection{Tables: map[string]bool{"public.b": true}, OIDs: map[uint32]bool{2: true}}
	returned := added
	returned.PublishedBefore = "5"
	changed := checkpoint.Gap{ID: 2, Reason: checkpoint.PublicationChanged, PublishedBefore: "1000"}
	lost := checkpoint.Gap{ID: 3, Reason: checkpoint.KafkaLost, Offsets: map[checkpoint.Partition]int64{{Topic: "t"}: 0}}
	noSlot := checkpoint.Gap{ID: 4, Reason: checkpoint.SlotLost, PublishedBefore: "700"}
	newer := changed
	newer.ID, newer.Wanted.From = 5, time.Date(2026, 1, 1, 11, 0, 0, 0, time.UTC)
	attached := added
	attached.OfPartition = true
	attached.Entries = []string{"2 public.b", "3 public.b_1"}
	onlyPartition := Selection{Tables: onlyB.Tables, OIDs: map[uint32]bool{2: true, 3: true}, Attached: []uint32{3}}
	for name, tt := range map[string]struct {
		due                  gaps
		want                 Plan
		complete, slotIntact bool
	}{
		"all tables before lost topics": {gaps{lost, changed}, Plan{Gaps: gaps{changed}, Since: "1000"}, true, true},
		"together, from the oldest":     {gaps{changed, noSlot}, Plan{Gaps: gaps{changed, noSlot}, Since: "700"}, true, false},
		"a new table first":             {gaps{lost, changed, added}, Plan{Gaps: gaps{added}, Selection: onlyB}, false, true},
		"one table since a transaction": {gaps{changed, returned}, Plan{Gaps: gaps{returned}, Since: "5", Selection: onlyB}, false, true},
		"a partition by itself":         {gaps{attached, added}, Plan{Gaps: gaps{attached}, Selection: onlyPartition}, false, true},
		"lost topics last":              {gaps{lost}, Plan{Gaps: gaps{lost}, Selection: Selection{Topics: map[string]bool{"t": true}}}, false, false},
		"without the limited gap":       {gaps{changed, newer}, Plan{Gaps: gaps{changed}, Since: "1000"}, true, true},
		"the limited gap by itself":     {gaps{newer, changed}, Plan{Gaps: gaps{newer}, Since: "1000", Wanted: newer.Wanted}, false, true},
	} {
		got, ok := Next(tt.due)
		if diff := cmp.Diff(tt.want, got); !ok || diff != "" || got.Complete() != tt.complete || got.SlotIntact() != tt.slotIntact {
			t.Errorf("%s: due %t, complete %t, slot intact %t (-want +got):\n%s", name, ok, got.Complete(), got.SlotIntact(), diff)
		}
	}
	if _, ok := Next(nil); ok {
		t.Error("a backfill is due without a gap")
	}
}
