package sink

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/must"
)

// refuseFuture makes a cluster refuse what is more than a minute ahead of its clock, in Kafka's words.
// That clock is so much ahead of this machine's.
func refuseFuture(c *kfake.Cluster, clock time.Duration, seen func(sentBatch)) {
	c.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		b := batches(req)[0]
		seen(b)
		now := time.Now().Add(clock).UnixMilli()
		latest := now + time.Minute.Milliseconds()
		if b.MaxTimestamp <= latest {
			return nil, nil, false
		}
		why := fmt.Sprintf("Timestamp %d of message with offset 0 is out of range. The timestamp should be within [%d, %d]", b.MaxTimestamp, now-math.MaxInt64, latest)
		p := kmsg.NewProduceResponseTopicPartition()
		p.Partition, p.ErrorCode = b.partition, kerr.InvalidTimestamp.Code
		p.ErrorRecords = []kmsg.ProduceResponseTopicPartitionErrorRecord{{ErrorMessage: &why}}
		st := kmsg.NewProduceResponseTopic()
		st.Topic, st.Partitions = b.topic, []kmsg.ProduceResponseTopicPartition{p}
		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		resp.Topics = []kmsg.ProduceResponseTopic{st}
		return resp, nil, true
	})
}

// TestClockAhead: a time that is only the commit's, or that of sending, does not keep a record from
// Kafka. Whichever clock is wrong, the broker's decides.
func TestClockAhead(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		commits, broker time.Duration // ahead of this machine
	}{
		"PostgreSQL's is ahead":     {2 * time.Hour, 0},
		"this machine's is ahead":   {-2 * time.Hour, -2 * time.Hour}, // the commits look late, and get the time of sending
		"both are":                  {0, -2 * time.Hour},
		"the wrong one is far away": {200 * 365 * 24 * time.Hour, 0},
	} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			var mu sync.Mutex
			var seen []sentBatch
			refuseFuture(c, test.broker, func(b sentBatch) {
				mu.Lock()
				seen = append(seen, b)
				mu.Unlock()
			})
			r := newRig(t, c, func(o *Options) { o.LateAfter = 10 * time.Second }).start(t)
			began := time.Now().Add(test.broker).Truncate(time.Millisecond)
			lost := false // the answer to what the broker has taken
			r.network.setDecide(func(request []byte) cut {
				if b := parseProduce(t, request); lost || b.MaxTimestamp > time.Now().Add(test.broker+time.Minute).UnixMilli() {
					return pass
				}
				lost = true
				return cutAnswer
			})
			for i := range 20 {
				must.OK(t, r.Submit(r.ctx, &Record{
					Topic: "t", Key: []byte("k"), Value: fmt.Append(nil, i), Headers: []Header{{Name: "id", Value: fmt.Append(nil, i)}},
					Time: time.Now().Add(test.commits), Tag: Tag{Tx: uint32(i)},
				}))
				r.sent++
			}
			r.drained(t)
			r.check(t, "t")
			for _, rec := range readTopic(t, c, "t")[0] {
				if at := rec.Time; at.Before(began) || at.After(time.Now().Add(test.broker)) {
					t.Errorf("a record has the time %s, the broker's was %s", at, began)
				}
			}
			if n := r.counts.failures(wrongClock.Reason); n != 1 {
				t.Errorf("%d refusals, want one", n)
			}
			if ahead := r.Status().ClockAhead; ahead == nil || (*ahead+test.broker).Abs() > time.Minute {
				t.Errorf("this machine's clock is ahead of the broker's by %v, want %s", ahead, -test.broker)
			}
			mu.Lock()
			defer mu.Unlock()
			repeats := 0
			for i := 1; i < len(seen); i++ {
				if seen[i].FirstSequence != seen[i-1].FirstSequence || seen[i-1].MaxTimestamp > time.Now().Add(test.broker).UnixMilli() {
					continue
				}
				if repeats++; !bytes.Equal(seen[i].raw, seen[i-1].raw) {
					t.Error("a batch that may be stored went again as other bytes")
				}
			}
			if repeats == 0 {
				t.Error("no batch was repeated: the test tests nothing")
			}
		})
	}
}

// TestClockIsReadAgain: a broker's clock that was behind, and was set right since, gives no event a time of before.
func TestClockIsReadAgain(t *testing.T) { virtual(t, testClockIsReadAgain) }
func testClockIsReadAgain(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", 0, "")
	r.drained(t)
	began := time.Now().Truncate(time.Millisecond)
	read := func(ago time.Duration) {
		r.Kafka.mu.Lock()
		r.brokers[c.LeaderFor("t", 0)].clock = clock{began.Add(-ago), began.Add(-ago - 2*time.Hour).UnixMilli()}
		r.Kafka.mu.Unlock()
		must.OK(t, r.Submit(r.ctx, &Record{Topic: "t", Value: []byte("now"), Time: began}))
		r.sent++
		r.until(t, "the event", func() bool { return r.ackedTotal() == r.sent })
	}
	read(0)
	if r.Status().ClockAhead == nil {
		t.Error("the status does not compare the clocks")
	}
	read(2 * clockUsed)
	if ahead := r.Status().ClockAhead; ahead == nil {
		t.Error("the status has forgotten soon which clock is wrong")
	}
	read(2 * clockShown)
	if ahead := r.Status().ClockAhead; ahead != nil {
		t.Errorf("the status compares a clock that was read long ago: %s", *ahead)
	}
	var late []bool
	for _, rec := range readTopic(t, c, "t")[0][1:] {
		late = append(late, rec.Time.Before(began))
	}
	if !slices.Equal(late, []bool{true, false, false}) {
		t.Errorf("events with a time of before: %t, want only the first, when the clock had just been read", late)
	}
}

// TestChosenTimeStays: a time from the application's own column is its data.
func TestChosenTimeStays(t *testing.T) { virtual(t, testChosenTimeStays) }
func testChosenTimeStays(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	refuseFuture(c, 0, func(sentBatch) {})
	r := newRig(t, c, nil).start(t)
	ahead := time.Now().Add(time.Hour)
	for _, key := range []string{"before", "chosen"} {
		must.OK(t, r.Submit(r.ctx, &Record{Topic: "t", Key: []byte(key), Time: ahead, Dated: key == "chosen"}))
	}
	h := r.holdOf(t, "t", 0, kerr.InvalidTimestamp.Message)
	if h.Poison == nil || string(h.Poison.Key) != "chosen" || !h.Poison.Dated || h.Poison.Time.UnixMilli() != ahead.UnixMilli() {
		t.Errorf("hold %+v, want that of the chosen time", h)
	}
	r.until(t, "the other", func() bool { return r.ackedTotal() == 1 })
}

// TestReadClock: what brokers say when they refuse a time.
func TestReadClock(t *testing.T) {
	t.Parallel()
	const ours = 1_000_000
	for text, want := range map[string][2]int64{
		"is within [-9223372036853775807, 1060000]": {1_000_000, 1_060_000}, // no limit for old ones
		"is within [-9223372036854755807, 80000]":   {20_000, 80_000},
		"is within [-100, 80000]":                   {80_000, 80_000},
		"is within [999000, 1001000]":               {ours, 1_001_000}, // both are limited
		"is within [10000, 20000]":                  {20_000, 20_000},
		"is within [999999, -9223372036853775810]":  {ours, math.MaxInt64}, // no limit for new ones
		"Timestamp of the message is out of range":  {ours, ours},
	} {
		if now, latest := readClock(text, ours); now != want[0] || latest != want[1] {
			t.Errorf("%s: now %d, latest %d; want %d", text, now, latest, want)
		}
	}
}
