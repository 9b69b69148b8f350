package sink

import (
	"context"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit/must"
)

func registerNothing(context.Context, map[Partition]int64) error { return nil }

// TestI13OffsetsAtACutAreExact acknowledges random batches, and compares the offset at every position with the records.
// It must be exact at the cut, and may claim to be so only where it is.
func TestI13OffsetsAtACutAreExact(t *testing.T) {
	t.Parallel()
	const transactions = 300
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var commits []uint64
		for commit := uint64(1); commit <= transactions; commit++ {
			for range random.IntN(4) {
				commits = append(commits, commit)
			}
		}
		cut := 1 + random.Uint64N(transactions)
		k := &Kafka{progress: newProgress()}
		k.progress.register = registerNothing
		k.Cut(cut)
		l := &lane{topic: &topic{name: "t"}}
		for offset := 0; offset < len(commits); {
			records := commits[offset:min(offset+1+random.IntN(20), len(commits))]
			l.queue = queue{}
			for _, commit := range records {
				r := event("id", "key", "value", int(commit))
				l.queue.append(&k.buffer.pool, r, bodySize(r))
			}
			k.progress.onAcked(l, &batch{n: len(records), oldest: records[0], newest: records[len(records)-1]}, int64(offset))
			offset += len(records)
		}
		if len(l.spans) > maxSpans {
			t.Fatalf("seed %d: %d spans", seed, len(l.spans))
		}
		var offset, want int64
		for settled := uint64(1); settled <= transactions+1; settled++ {
			for want < int64(len(commits)) && commits[want] < settled {
				want++
			}
			progress := k.Progress(settled)
			offset = max(offset, progress.Grown[l.at()])
			if offset > want || progress.Exact != (offset == want) || settled == cut+1 && !progress.Exact {
				t.Fatalf("seed %d, cut %d: offset %d below transaction %d, want %d; exact: %t", seed, cut, offset, settled, want, progress.Exact)
			}
		}
	}
}

// TestI13ScannedRecordsDecideExactness checks the offsets between a scan that has found a record and the end of its replay.
func TestI13ScannedRecordsDecideExactness(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ stored, slotAhead, want bool }{
		"exact":                {stored: true, want: true},
		"not exact":            {},
		"a slot that is ahead": {stored: true, slotAhead: true},
	} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			predecessor := ran(t, c, event("1", "a", "v", 10), event("2", "a", "v", 20))
			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			must.OK(t, r.Recover(r.ctx, Recovery{
				Offsets: map[Partition]int64{{Topic: "t"}: 0}, Producers: []Producer{predecessor}, Register: registerNothing,
				Exact: test.stored, SlotAhead: test.slotAhead,
			}))
			r.submit(t, event("1", "a", "v", 10))
			r.until(t, "the copy", func() bool { return r.ackedTotal() == 1 })
			if got := r.Progress(10).Exact; got != test.want {
				t.Errorf("before the first event: exact = %t", got)
			}
			if r.Progress(11).Exact {
				t.Error("exact, although a scanned record will not come again")
			}
			r.ReplayOver(30)
			progress := r.Progress(30)
			if want := (dedup.Write{Offset: 1, ProducerID: predecessor.ID}); !progress.Exact || progress.Writes[Partition{Topic: "t"}] != want {
				t.Errorf("after the replay: %+v, want exact offsets and the write %+v", progress, want)
			}
		})
	}
}

// TestRecordWithoutIDIsUnrecognizable checks that such a record counts up to the first position that passes it, and no further.
func TestRecordWithoutIDIsUnrecognizable(t *testing.T) {
	virtual(t, func(t *testing.T) {
		r := newRig(t, newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t")), nil).start(t)
		r.submit(t, event("1", "a", "v", 1))
		if r.Progress(1).Unrecognizable {
			t.Error("a record with an id is unrecognizable")
		}
		record := event("2", "a", "v", 5)
		record.Headers = nil
		r.submit(t, record)
		r.until(t, "acked", func() bool { return r.ackedTotal() == 2 })
		for i, want := range []bool{true, true, true, false} {
			settled := uint64(4 + i)
			if got := r.Progress(settled).Unrecognizable; got != want {
				t.Errorf("below transaction %d: unrecognizable = %t", settled, got)
			}
		}
	})
}

// TestI9RegrownPartition starts a sink on a partition that has another producer's record in the place of its last write.
func TestI9RegrownPartition(t *testing.T) {
	t.Parallel()
	for _, regrown := range []bool{false, true} {
		runVirtual(t, strconv.FormatBool(regrown), func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			own := ran(t, c, event("1", "a", "v", 1))
			if regrown {
				must.OK(t, c.DeleteTopic("t"))
				must.OK(t, c.CreateTopic("t", 1, nil))
			}
			ran(t, c, event("2", "b", "v", 1), event("3", "b", "v", 1))
			p := Partition{Topic: "t"}
			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			must.OK(t, r.Recover(r.ctx, Recovery{
				Offsets: map[Partition]int64{p: 2}, Writes: map[Partition]dedup.Write{p: {ProducerID: own.ID}}, Producers: []Producer{own},
			}))
			if lost := r.Kafka.Lost(); (len(lost) > 0) != regrown {
				t.Errorf("lost: %v", lost)
			}
		})
	}
}
