package sink

import (
	"context"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// replayed is the same record, published again on purpose.
func replayed(r *Record) *Record {
	c := r.clone()
	c.Headers = append(c.Headers, Header{Name: dedup.ReplayHeader, Value: []byte("run")})
	return c
}

// TestReplayedIsNotDelivered: what was published again on purpose is not a relay's
// delivery, and takes no room among those that are remembered.
func TestReplayedIsNotDelivered(t *testing.T) { virtual(t, testReplayedIsNotDelivered) }
func testReplayedIsNotDelivered(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	first, second := event("1", "a", "x", 1), event("2", "b", "x", 2)
	ran(t, c, replayed(first), replayed(second), replayed(second), first)
	want(t, again(t, c, Recovery{MaxIDs: 2}, first, second), "2=x")
}

// TestFind counts what relays have written, each copy once.
func TestFind(t *testing.T) { virtual(t, testFind) }
func testFind(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	r := newRig(t, c, nil).start(t)
	first, second, third := event("1", "a", "x", 1), event("2", "b", "x", 2), event("3", "c", "x", 3)
	changed := event("3", "c", "y", 3)
	r.submit(t, first, first, second, replayed(third), changed)
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == 5 })
	for name, test := range map[string]struct {
		since time.Time
		limit int
		want  int
	}{
		"all":          {time.Time{}, 10, 2},
		"too many":     {time.Time{}, 1, 1},
		"long after":   {first.Time.Add(time.Hour), 10, 0},
		"at that time": {first.Time, 10, 2},
	} {
		s := dedup.NewSearch(test.limit, codec.SchemaIDs{})
		for i, record := range []*Record{first, second, third} {
			if s.Add(record.content(), false) != (i < test.limit) {
				t.Errorf("%s: record %d is remembered, or not", name, i)
			}
		}
		if found, all := r.dedup.Find(r.ctx, s, test.since); found != test.want || !all {
			t.Errorf("%s: found %d, all %t; want %d", name, found, all, test.want)
		}
	}
	over, cancel := context.WithCancel(r.ctx)
	cancel()
	s := dedup.NewSearch(10, codec.SchemaIDs{})
	s.Add(first.content(), false)
	if found, all := r.dedup.Find(over, s, time.Time{}); found != 0 || all {
		t.Errorf("without time: found %d, all %t", found, all)
	}
}

// TestLook tells which topics keep only the last value of a key, and how long they keep records.
func TestLook(t *testing.T) { virtual(t, testLook) }
func testLook(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "plain", "empty"))
	admin(t, c, func(ctx context.Context, client *kafka.Client) error {
		_, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
			Topic: "last", NumPartitions: 1, ReplicationFactor: 1, ConfigEntries: []kafka.ConfigEntry{
				{ConfigName: "cleanup.policy", ConfigValue: "compact,delete"}, {ConfigName: "retention.ms", ConfigValue: "3600000"}, {ConfigName: "retention.bytes", ConfigValue: "100000000"},
			},
		}}})
		return err
	})
	r := newRig(t, c, nil).start(t)
	r.send(t, "plain", 1, "k")
	r.send(t, "last", 0, "k")
	r.drained(t)
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "hidden", Err: kerr.TopicAuthorizationFailed, Count: -1})
	got, err := r.DescribeTopics(r.ctx, []string{"plain", "empty", "last", "missing", "hidden"})
	const day = 24 * time.Hour
	want := map[string]dedup.TopicInfo{
		"plain": {Exists: true, Keeps: 7 * day, Tombstones: day}, "empty": {Exists: true, Empty: true, Keeps: 7 * day, Tombstones: day},
		"last": {Exists: true, Compacted: true, Keeps: time.Hour, Bounded: true, Tombstones: day}, "hidden": {Hidden: true},
	}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v (-want +got):\n%s", err, diff)
	}
}
