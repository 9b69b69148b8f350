package sink

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit/must"
)

var noon = time.Date(2024, 2, 3, 12, 0, 0, 0, time.UTC)

// withHours has partition 0 of "a" with a record for each hour from noon on,
// partition 1 with the first of them, and partition 2 with none; and "b".
func withHours(t *testing.T) (*kfake.Cluster, *rig) {
	t.Helper()
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(3, "a"), kfake.SeedTopics(1, "b"))
	r := newRig(t, c, nil).start(t)
	transport := &kafka.Transport{Dial: dialVirtual}
	defer transport.CloseIdleConnections()
	client := &kafka.Client{Addr: kafka.TCP(c.ListenAddrs()...), Transport: transport}
	for partition, hours := range []int{5, 1} {
		for hour := range hours {
			response, err := client.Produce(r.ctx, &kafka.ProduceRequest{
				Topic: "a", Partition: partition, RequiredAcks: kafka.RequireAll,
				Records: kafka.NewRecordReader(kafka.Record{Value: kafka.NewBytes([]byte("x")), Time: noon.Add(time.Duration(hour) * time.Hour)}),
			})
			if err == nil {
				err = response.Error
			}
			must.OK(t, err)
		}
	}
	return c, r
}

func onlyA(name string) bool { return name == "a" }

// TestOffsetsSince: the first record that is as new, the end where there is none,
// or so many from the end. A topic is used if that leaves a record.
func TestOffsetsSince(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		since dedup.Since
		want  map[Partition]int64
	}{
		"before all":    {dedup.Since{Topics: onlyA, Time: noon.Add(-time.Hour)}, map[Partition]int64{{Topic: "a", Number: 0}: 0, {Topic: "a", Number: 1}: 0, {Topic: "a", Number: 2}: 0}},
		"exactly one":   {dedup.Since{Topics: onlyA, Time: noon.Add(2 * time.Hour)}, map[Partition]int64{{Topic: "a", Number: 0}: 2, {Topic: "a", Number: 1}: 1, {Topic: "a", Number: 2}: 0}},
		"between two":   {dedup.Since{Topics: onlyA, Time: noon.Add(150 * time.Minute)}, map[Partition]int64{{Topic: "a", Number: 0}: 3, {Topic: "a", Number: 1}: 1, {Topic: "a", Number: 2}: 0}},
		"behind all":    {dedup.Since{Topics: onlyA, Time: noon.Add(24 * time.Hour)}, map[Partition]int64{{Topic: "a", Number: 0}: 5, {Topic: "a", Number: 1}: 1, {Topic: "a", Number: 2}: 0}},
		"more by time":  {dedup.Since{Topics: onlyA, Time: noon.Add(time.Hour), Records: 2}, map[Partition]int64{{Topic: "a", Number: 0}: 1, {Topic: "a", Number: 1}: 0, {Topic: "a", Number: 2}: 0}},
		"the newest 2":  {dedup.Since{Topics: onlyA, Time: noon.Add(24 * time.Hour), Records: 2}, map[Partition]int64{{Topic: "a", Number: 0}: 3, {Topic: "a", Number: 1}: 0, {Topic: "a", Number: 2}: 0}},
		"all":           {dedup.Since{Topics: onlyA, All: true}, map[Partition]int64{{Topic: "a", Number: 0}: 0, {Topic: "a", Number: 1}: 0, {Topic: "a", Number: 2}: 0}},
		"another topic": {dedup.Since{Topics: func(name string) bool { return name == "b" }, Time: noon}, map[Partition]int64{{Topic: "b", Number: 0}: 0}},
		"all of none":   {dedup.Since{Topics: func(name string) bool { return name == "b" }, All: true}, map[Partition]int64{{Topic: "b", Number: 0}: 0}},
		"no topic":      {dedup.Since{Topics: func(string) bool { return false }, Time: noon}, nil},
	} {
		runVirtual(t, name, func(t *testing.T) {
			_, r := withHours(t)
			got, err := r.OffsetsSince(r.ctx, test.since)
			must.OK(t, err)
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Error(diff)
			}
			wantUsed := map[string]bool{}
			if at, ok := test.want[Partition{Topic: "a", Number: 0}]; ok && at < 5 {
				wantUsed["a"] = true
			}
			used, err := r.UsedTopics(r.ctx, test.since)
			must.OK(t, err)
			if diff := cmp.Diff(wantUsed, used); diff != "" {
				t.Errorf("used topics: %s", diff)
			}
		})
	}
}

// TestOffsetsSinceWaits: a topic that is not known to be well at this moment, and
// a broker that does not answer, are asked again, and not left out.
func TestOffsetsSinceWaits(t *testing.T) {
	t.Parallel()
	for _, key := range []kmsg.Key{kmsg.Metadata, kmsg.ListOffsets} {
		runVirtual(t, strings.ToLower(key.Name()), func(t *testing.T) {
			c, _ := withHours(t)
			r := newRig(t, c, nil).start(t) // one that knows nothing yet
			var faults atomic.Int32
			c.ControlKey(key.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				switch req := req.(type) {
				case *kmsg.MetadataRequest:
					if req.Topics == nil && faults.Add(1) <= 3 {
						response := req.ResponseKind().(*kmsg.MetadataResponse)
						topic := kmsg.NewMetadataResponseTopic()
						topic.Topic, topic.ErrorCode = kmsg.StringPtr("a"), 5 // LEADER_NOT_AVAILABLE
						response.Topics = append(response.Topics, topic)
						return response, nil, true
					}
				case *kmsg.ListOffsetsRequest:
					if faults.Add(1) <= 3 {
						return nil, errors.New("cut"), true
					}
				}
				return nil, nil, false
			})
			got, err := r.OffsetsSince(r.ctx, dedup.Since{Topics: onlyA, Time: noon.Add(2 * time.Hour)})
			must.OK(t, err)
			if diff := cmp.Diff(map[Partition]int64{{Topic: "a", Number: 0}: 2, {Topic: "a", Number: 1}: 1, {Topic: "a", Number: 2}: 0}, got); diff != "" {
				t.Error(diff)
			}
			if faults.Load() < 3 {
				t.Errorf("%d faults: the test tests nothing", faults.Load())
			}
		})
	}
}

// TestOffsetsSinceWithoutLeader: a partition without a leader is waited for as long as a protection
// may fail. Then it is named, and the others are given. What the start does next waits no longer for it.
func TestOffsetsSinceWithoutLeader(t *testing.T) {
	t.Parallel()
	for name, since := range map[string]dedup.Since{"time": {Time: noon}, "all": {All: true}, "records": {Records: 5}} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
			var never atomic.Bool
			withoutLeader(c, &never)
			r := newRig(t, c, nil).start(t)
			since.Topics = func(string) bool { return true }
			got, err := r.OffsetsSince(r.ctx, since)
			unread, ok := errors.AsType[*dedup.SkippedError](err)
			if !ok || !cmp.Equal(slices.Collect(maps.Keys(unread.Skipped)), []Partition{{Topic: "t", Number: 1}}) || !strings.Contains(err.Error(), "t/1: the partition has no leader: start its broker") {
				t.Fatalf("error %v", err)
			}
			if diff := cmp.Diff(map[Partition]int64{{Topic: "t", Number: 0}: 0}, got); diff != "" {
				t.Error(diff)
			}
			if r.dedup.StartupSpent() < r.timing.protect.Total {
				t.Errorf("%s count as waited", r.dedup.StartupSpent())
			}
		})
	}
}
