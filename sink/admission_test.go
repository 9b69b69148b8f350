package sink

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/placement"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestAdmission: only a topic that another partitioner has filled, and that the slot has not written, is blocked. It
// stays out of the checkpoint.
func TestAdmission(t *testing.T) {
	t.Parallel()
	const partitions, keys = 6, 60
	stall := func(c *kfake.Cluster) {
		c.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			return nil, nil, true
		})
	}
	deny := func(c *kfake.Cluster) {
		c.ControlKey(int16(kmsg.Fetch), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			resp := req.ResponseKind().(*kmsg.FetchResponse)
			for _, asked := range req.(*kmsg.FetchRequest).Topics {
				topic := kmsg.FetchResponseTopic{Topic: asked.Topic, TopicID: asked.TopicID}
				for _, p := range asked.Partitions {
					topic.Partitions = append(topic.Partitions, kmsg.FetchResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.TopicAuthorizationFailed.Code})
				}
				resp.Topics = append(resp.Topics, topic)
			}
			return resp, nil, true
		})
	}
	for name, c := range map[string]struct {
		filledBy string
		offsets  map[Partition]int64
		fault    func(*kfake.Cluster)
		blocked  bool
	}{
		"librdkafka":      {filledBy: "crc32", blocked: true},
		"sarama":          {filledBy: "fnv1a", blocked: true},
		"Java":            {filledBy: "murmur2"},
		"empty":           {},
		"already written": {filledBy: "crc32", offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0}},
		"not readable":    {filledBy: "crc32", fault: deny},
		"slow":            {filledBy: "crc32", fault: stall},
	} {
		runVirtual(t, name, func(t *testing.T) {
			cluster := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(partitions, "t", "other"))
			if c.filledBy != "" {
				old := newRig(t, cluster, func(o *Options) { o.Partitioner = c.filledBy }).start(t)
				for key := range keys {
					old.send(t, "t", ByKey, strconv.Itoa(key))
				}
				old.drained(t)
				must.OK(t, old.stop())
			}
			if c.fault != nil {
				c.fault(cluster)
			}
			var registered sync.Map
			r := newRig(t, cluster, func(o *Options) { o.AwaitRecovery = true }).start(t)
			must.OK(t, r.Recover(r.ctx, Recovery{
				Offsets: c.offsets,
				Admit:   placement.NewWatcher(codec.Murmur2Partitioner, zap.NewNop()).Admit,
				Register: func(_ context.Context, ends map[Partition]int64) error {
					for p := range ends {
						registered.Store(p.Topic, true)
					}
					return nil
				},
			}))
			began := time.Now()
			r.send(t, "t", ByKey, "a")
			r.send(t, "other", ByKey, "a")
			if !c.blocked {
				r.drained(t)
				if took := time.Since(began); took > 5*time.Second {
					t.Errorf("the records waited for %s", took)
				}
				return
			}
			r.holdOf(t, "t", -1, PartitionerUndecided)
			time.Sleep(10 * r.timing.metadata) // a refresh must not end the hold
			if _, stored := registered.Load("t"); stored || r.countIn(t, "t") != keys || r.countIn(t, "other") != 1 || r.TopicUsable("t") {
				t.Errorf("registered: %t; %d records in the blocked topic, %d in the other", stored, r.countIn(t, "t"), r.countIn(t, "other"))
			}
		})
	}
}

// TestRecreatedTopicIsAdmitted: a refusal concerns the topic's records, and ends with them.
func TestRecreatedTopicIsAdmitted(t *testing.T) { virtual(t, testRecreatedTopicIsAdmitted) }
func testRecreatedTopicIsAdmitted(t *testing.T) {
	cluster := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	old := newRig(t, cluster, nil).start(t)
	old.send(t, "t", 0, "a")
	old.drained(t)
	r := newRig(t, cluster, func(o *Options) { o.AwaitRecovery = true }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{
		Register: func(context.Context, map[Partition]int64) error { return nil },
		Admit: func(_ context.Context, _ *client.Client, topics []string) map[string]error {
			if !slices.Equal(topics, []string{"t"}) {
				t.Errorf("examined %v", topics)
			}
			return map[string]error{"t": errors.New("refused")}
		},
	}))
	r.send(t, "t", ByKey, "a")
	r.holdOf(t, "t", -1, PartitionerUndecided)
	must.OK(t, cluster.DeleteTopic("t"))
	r.holdOf(t, "t", -1, TopicMissing)
	must.OK(t, cluster.CreateTopic("t", 2, nil))
	r.drained(t)
}
