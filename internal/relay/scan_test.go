package relay

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

// TestSecondTakeover: another tool has published since the checkpoint. Its offsets, which may be
// old, do not say where to look, and newer ones are kept. Once that is over, no relay looks at partitions
// that only others write, and never at topics that no event comes to. Our own among these are not read from the old offsets.
func TestSecondTakeover(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		producers []checkpoint.Producer
		all       bool
		want      map[sink.Partition]int64
	}{
		"taken over": {nil, false, map[sink.Partition]int64{{Topic: "t"}: 40, {Topic: "t", Number: 1}: 10, {Topic: "t", Number: 2}: 30, {Topic: "quiet"}: 25}},
		"with rows":  {nil, true, map[sink.Partition]int64{{Topic: "t"}: 10, {Topic: "t", Number: 1}: 5, {Topic: "t", Number: 2}: 30, {Topic: "quiet"}: 25}},
		"our own":    {[]checkpoint.Producer{{ID: 7}}, false, map[sink.Partition]int64{{Topic: "t"}: 10, {Topic: "t", Number: 1}: 10, {Topic: "quiet"}: 10}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := leftAt(50, 0, 1)
				c.Producers, c.Offsets[checkpoint.Partition{Topic: "quiet"}] = test.producers, 10
				l := &left{loaded: c, claimed: c, since: map[sink.Partition]int64{
					{Topic: "t"}: 40, {Topic: "t", Number: 1}: 5, {Topic: "t", Number: 2}: 30, {Topic: "quiet"}: 25, {Topic: "theirs"}: 3,
				}}
				b := withLeft(t, l)
				b.relay.opt.Predecessor = func() *dedup.Since { return &dedup.Since{Topics: func(string) bool { return true }, All: test.all} }
				b.relay.opt.Narrow = func(_ context.Context, since *dedup.Since) *dedup.Since {
					return &dedup.Since{Topics: func(name string) bool { return name == "t" }, All: since.All}
				}
				b.start()
				_, end := b.commit(row{"1", "a", "x"})
				b.awaitConfirmed(end)
				l.mu.Lock()
				defer l.mu.Unlock()
				if diff := cmp.Diff(test.want, l.plan.Offsets); diff != "" {
					t.Errorf("offsets (-want +got):\n%s", diff)
				}
			})
		})
	}
}

// TestPlanScanInFlight checks which buffer size a term relies on, and which it leaves to its successor.
func TestPlanScanInFlight(t *testing.T) {
	t.Parallel()
	published := func(inFlight int64) *checkpoint.Checkpoint {
		return &checkpoint.Checkpoint{Offsets: map[checkpoint.Partition]int64{{Topic: "t"}: 1}, InFlightBytes: inFlight}
	}
	for name, test := range map[string]struct {
		facts        scanFacts
		used, stored int64
	}{
		"first start":          {scanFacts{}, 0, 8},
		"first snapshot":       {scanFacts{unordered: true}, 0, 0},
		"a larger predecessor": {scanFacts{stored: published(64)}, 64, 64},
		"a smaller one":        {scanFacts{stored: published(1)}, 1, 8},
		"an older build":       {scanFacts{stored: published(0)}, 0, 0},
		"a backfill":           {scanFacts{stored: published(8), unordered: true}, 0, 0},
		"a restore":            {scanFacts{stored: published(8), unstored: []checkpoint.Producer{{ID: 7}}}, 0, 0},
		"another Kafka":        {scanFacts{stored: published(8), kafkaMoved: true}, 0, 0},
	} {
		test.facts.buffer = 8
		if plan := planScan(test.facts); plan.InFlightBytes != test.used || plan.stored.InFlightBytes != test.stored {
			t.Errorf("%s: uses %d and stores %d, want %d and %d", name, plan.InFlightBytes, plan.stored.InFlightBytes, test.used, test.stored)
		}
	}
}
