package sink

import (
	"maps"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI1ReadBack: a batch whose retry is refused is acknowledged if the partition has it, and otherwise sent under a
// new epoch. All records are equal and have no id, so only their sequence numbers tell them apart.
func TestI1ReadBack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first      cut
		refusal    *kerr.Error
		fetch      *kerr.Error // the response to every Fetch
		copies     int
		epochs     int
		warned     bool
		quarantine int
	}{
		"stored, out of order":     {first: cutAnswer, refusal: kerr.OutOfOrderSequenceNumber, copies: 1},
		"stored, unknown producer": {first: cutAnswer, refusal: kerr.UnknownProducerID, copies: 1},
		"stored, too large":        {first: cutAnswer, refusal: kerr.MessageTooLarge, copies: 1},
		"not stored, out of order": {first: cutBefore, refusal: kerr.OutOfOrderSequenceNumber, copies: 1, epochs: 1},
		"not stored, too large":    {first: cutBefore, refusal: kerr.MessageTooLarge, quarantine: 1},
		"no READ ACL":              {first: cutAnswer, refusal: kerr.OutOfOrderSequenceNumber, fetch: kerr.TopicAuthorizationFailed, copies: 2, epochs: 1, warned: true},
		"reads keep failing":       {first: cutAnswer, refusal: kerr.OutOfOrderSequenceNumber, fetch: kerr.OffsetNotAvailable, copies: 2, epochs: 1, warned: true},
	} {
		runVirtual(t, name, func(t *testing.T) {
			core, logs := observer.New(zap.WarnLevel)
			r, q := quarantining(t, 0, func(o *Options) { o.Log = zap.New(core) })
			send := func() {
				must.OK(t, r.Submit(r.ctx, &Record{Topic: "t", Key: []byte("a"), Value: []byte("same"), Tag: Tag{Tx: uint32(r.sent), Commit: uint64(r.sent)}}))
				r.sent++
				r.until(t, "the record is settled", func() bool { return r.ackedTotal() == r.sent })
			}
			send()
			var requests atomic.Int32
			var refusing atomic.Bool
			r.network.setDecide(func([]byte) cut {
				if requests.Add(1) == 1 {
					return c.first
				}
				refusing.Store(true)
				return pass
			})
			r.cluster.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
				r.cluster.KeepControl()
				if !refusing.Load() || batches(req)[0].FirstSequence != 1 {
					return nil, nil, false
				}
				return refuse(req, c.refusal.Code), nil, true
			})
			if c.fetch != nil {
				r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: "t", Err: c.fetch, Count: -1})
			}
			send()
			if end := r.Progress(100).Grown[Partition{Topic: "t", Number: 0}]; end != int64(1+c.copies) || r.cluster.PartitionInfo("t", 0).HighWatermark != end {
				t.Errorf("the checkpoint's offset is %d and the partition's end %d, want %d", end, r.cluster.PartitionInfo("t", 0).HighWatermark, 1+c.copies)
			}
			if len(q.list) != c.quarantine {
				t.Errorf("%d records in quarantine, want %d", len(q.list), c.quarantine)
			}
			r.counts.do(func() {
				if r.counts.lost != c.epochs {
					t.Errorf("the sequence was lost %d times, want %d", r.counts.lost, c.epochs)
				}
			})
			warned := slices.ContainsFunc(logs.All(), func(e observer.LoggedEntry) bool { return e.ContextMap()["events"] == int64(1) })
			if warned != c.warned {
				t.Errorf("warned of repeats: %t, want %t; log: %v", warned, c.warned, logs.All())
			}
		})
	}
}

// TestI11FindBatches: only whole batches count, from the first one on, with the expected producer, sequence and content.
func TestI11FindBatches(t *testing.T) { virtual(t, testI11FindBatches) }
func testI11FindBatches(t *testing.T) {
	r, q := quarantining(t, 0, nil)
	for range 5 {
		r.send(t, "t", 0, "a")
	}
	r.settled(t, q)
	var digests []dedup.Digest
	for _, record := range readTopic(t, r.cluster, "t")[0] {
		digests = append(digests, dedup.NewHasher().Sum(record.content()))
	}
	unsent := dedup.Digest{1}
	for name, c := range map[string]struct {
		change func(*dedup.BatchSearch)
		want   map[int32]int64
		fails  bool
	}{
		"both batches":         {change: func(*dedup.BatchSearch) {}, want: map[int32]int64{1: 1, 3: 3}},
		"a truncated topic":    {change: func(s *dedup.BatchSearch) { s.From = 100 }, want: map[int32]int64{1: 1, 3: 3}},
		"part of the second":   {change: func(s *dedup.BatchSearch) { s.Sizes[1], s.Digests = 3, append(s.Digests, unsent) }, want: map[int32]int64{1: 1}},
		"another epoch":        {change: func(s *dedup.BatchSearch) { s.Producer.Epoch++ }},
		"another producer":     {change: func(s *dedup.BatchSearch) { s.Producer.ID++ }},
		"later sequences":      {change: func(s *dedup.BatchSearch) { s.Sequence = 5 }},
		"other content":        {change: func(s *dedup.BatchSearch) { s.Digests[1] = unsent }, fails: true},
		"the first is missing": {change: func(s *dedup.BatchSearch) { s.From = 3 }, fails: true},
	} {
		s := dedup.BatchSearch{Partition: Partition{Topic: "t", Number: 0}, Sequence: 1, From: 1, Sizes: []int{2, 2}, Digests: slices.Clone(digests[1:])}
		s.Producer.ID, s.Producer.Epoch = r.session.current.id, r.session.current.epoch
		c.change(&s)
		got := r.dedup.FindBatches(r.ctx, []dedup.BatchSearch{s})[0]
		if !maps.Equal(got.Offsets, c.want) || (got.Err != nil) != c.fails || got.IsTransient() {
			t.Errorf("%s: %+v, want the offsets %v, and a lasting error: %t", name, got, c.want, c.fails)
		}
	}
}
