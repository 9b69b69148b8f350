package outboxkafka

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/fetch"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/internal/testkit"
)

var fromTheEnd = Options{Start: kafka.LastOffset, Consumer: outbox.ConsumerOptions{FirstVersion: outbox.FirstAny}}

// TestLastOffsetNeedsFirstVersion also covers Sweep.Positions. Neither needs a choice if versions are ignored.
func TestLastOffsetNeedsFirstVersion(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		consumer              outbox.ConsumerOptions
		lastOffset, positions bool // whether the option is accepted
	}{
		{outbox.ConsumerOptions{}, false, false},
		{outbox.ConsumerOptions{FirstVersion: outbox.FirstOne}, true, false},
		{outbox.ConsumerOptions{FirstVersion: outbox.FirstAny}, true, true},
		{outbox.ConsumerOptions{Versions: outbox.IgnoreVersions}, true, true},
		{outbox.ConsumerOptions{Dedup: outbox.ByID}, true, true},
	} {
		accepts := func(o Options) bool {
			o.Brokers = []string{"localhost:9092"}
			o.Group = "billing"
			o.Topics = []string{"orders"}
			o.Consumer = c.consumer
			o.Consumer.Floor = time.Hour
			_, err := newRunner(o, true)
			return err == nil
		}
		lastOffset := accepts(Options{Start: kafka.LastOffset})
		positions := accepts(Options{Sweep: outbox.SweepPolicy{Positions: 2 * time.Hour}})
		if lastOffset != c.lastOffset || positions != c.positions {
			t.Errorf("%+v: LastOffset accepted: %v, Sweep.Positions accepted: %v", c.consumer, lastOffset, positions)
		}
	}
}

// TestStartAtTheEnd: events from before the group are not read. Events that come while
// the group has no members are.
func TestStartAtTheEnd(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 3)...)
	m := r.start(fromTheEnd)
	testkit.Await(t, "the end to be the group's offset", func() bool { return r.committed()[0] == 3 })
	m.stop()
	r.publish(r.some(4, 6)...)
	m = r.start(fromTheEnd)
	r.awaitEffects(3)
	m.stop()
	if least := r.scalar("select min(version) from effects"); least != 4 {
		t.Errorf("the first one is version %d, want 4", least)
	}
}

// TestPartitionAddedLater: what a new partition got before the group knew of it is read, also by a
// group that began at the end.
func TestPartitionAddedLater(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 3)...)
	m := r.start(fromTheEnd)
	testkit.Await(t, "the end to be the group's offset", func() bool { return r.committed()[0] == 3 })
	m.stop()
	r.grow(2)
	r.publish(event(1, "b", 1), event(1, "b", 2))
	m = r.start(fromTheEnd)
	r.awaitEffects(2)
	m.stop()
	r.check(2)
}

// TestOffsetPastTheEnd: the topic was created again. It is read from its start, since
// repeats are harmless and losses are not.
func TestOffsetPastTheEnd(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 3)...)
	r.setOffsets(1000)
	m := r.start(lateGroup)
	m.awaitLog("the topic was recreated")
	r.awaitEffects(3)
	m.stop()
	r.check(3)
	// The old offset must not win over what was read.
	if got := r.committed()[0]; got != 3 {
		t.Errorf("committed %d, want 3", got)
	}
}

// slow is a broker whose first answers to a fetch have no records, as that of one that
// takes them from a store which is slower than the fetch may take.
type slow struct {
	kafka.RoundTripper
	left atomic.Int64
}

func (s *slow) RoundTrip(ctx context.Context, to net.Addr, request kafka.Request) (kafka.Response, error) {
	response, err := s.RoundTripper.RoundTrip(ctx, to, request)
	if f, ok := response.(*fetch.Response); ok && s.left.Add(-1) >= 0 {
		f.Topics[0].Partitions[0].RecordSet = protocol.RecordSet{}
	}
	return response, err
}

// TestAnswersWithoutRecords: an offset is passed when a broker says what is there, and not
// when it says nothing.
func TestAnswersWithoutRecords(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 3)...)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	l, s, lines := scripted(t, Options{Consumer: outbox.ConsumerOptions{SharedName: true}}, func(offset int64) error {
		if offset == 2 {
			cancel()
		}
		return nil
	})
	broker := &slow{RoundTripper: r.client.Transport}
	broker.left.Store(2)
	l.client = &kafka.Client{Addr: r.client.Addr, Transport: broker}
	l.topic = r.topic
	l.run(ctx, serialDispatcher{l, t.Context()}, maxFetch)
	if !slices.Equal(s.seen, []int64{0, 1, 2}) {
		t.Errorf("saw %v, want the events at 0, 1 and 2", s.seen)
	}
	if lines.count("cannot read the partition") != 1 {
		t.Errorf("log:\n%s", lines)
	}
}
