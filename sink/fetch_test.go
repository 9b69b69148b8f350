package sink

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/responsecheck"
	"github.com/walpost/walpost/internal/testkit/recordset"
)

// TestAnswersWithoutRecords: a broker that needs long for the records of an offset is asked again, and none is
// passed over. Where compaction has left none up to the end, the reader ends.
func TestAnswersWithoutRecords(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		from, to int64 // offsets at which there are none
		times    int
		want     []int64
	}{
		"slow at the beginning": {0, 0, 2 * client.MaxEmptyFetches, []int64{0, 1, 2, 3, 4}},
		"slow at the end":       {2, 4, 2 * (client.MaxEmptyFetches - 1), []int64{0, 1, 2, 3, 4}},
		"none at the end":       {2, 4, 1 << 30, []int64{0, 1}},
	} {
		runVirtual(t, name, func(t *testing.T) {
			c, r := withHours(t)
			var mu sync.Mutex
			left := test.times
			c.ControlKey(int16(kmsg.Fetch), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				mu.Lock()
				defer mu.Unlock()
				asked := kreq.(*kmsg.FetchRequest).Topics[0]
				at := asked.Partitions[0]
				if at.Partition != 0 || left == 0 {
					return nil, nil, false
				}
				p := kmsg.NewFetchResponseTopicPartition()
				p.HighWatermark = 5
				switch {
				case at.FetchOffset >= test.from && at.FetchOffset <= test.to:
					left--
				case at.FetchOffset < test.from:
					p.RecordBatches = recordset.Of(t, 2, 0, recordset.Sample()[:test.from]...)
				default:
					return nil, nil, false
				}
				resp := kreq.ResponseKind().(*kmsg.FetchResponse)
				topic := kmsg.NewFetchResponseTopic()
				topic.Topic, topic.Partitions = asked.Topic, []kmsg.FetchResponseTopicPartition{p}
				resp.Topics = append(resp.Topics, topic)
				return resp, nil, true
			})
			var got []int64
			_, err := r.Scan(r.ctx, ScanOptions{Topics: onlyA}, func(some []Scanned) error {
				mu.Lock()
				defer mu.Unlock()
				for i := range some {
					if some[i].Partition == 0 {
						got = append(got, some[i].Offset)
					}
				}
				return nil
			})
			if err != nil || !slices.Equal(got, test.want) {
				t.Errorf("offsets %d, %v; want %d", got, err, test.want)
			}
		})
	}
}

// TestWrongFetches: a wrong answer is an error that names the broker and the request.
func TestWrongFetches(t *testing.T) { virtual(t, testWrongFetches) }
func testWrongFetches(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil).start(t)
	damaged := recordset.Of(t, 2, 0, recordset.Sample()...)
	damaged[recordset.CountAt+3]++
	recordset.Sign(damaged)
	for name, records := range map[string][]byte{"too few records": damaged, "cut off": damaged[:100], "checksum": append(damaged[:len(damaged)-1:len(damaged)-1], 7), "huge": nil} {
		c.ControlKey(int16(kmsg.Fetch), func(req kmsg.Request) (kmsg.Response, error, bool) {
			if records == nil {
				return hugeAnswer{req.ResponseKind()}, nil, true
			}
			resp := req.ResponseKind().(*kmsg.FetchResponse)
			resp.Topics = []kmsg.FetchResponseTopic{{Topic: "t", Partitions: []kmsg.FetchResponseTopicPartition{{HighWatermark: 3, RecordBatches: records}}}}
			return resp, nil, true
		})
		_, err := r.client.Fetch(r.ctx, &client.Cursor{Partition: Partition{"t", 0}, Leader: -1}, 0, func(*codec.Record) error { return nil })
		wrong, ok := errors.AsType[*responsecheck.Error](err)
		if !ok || wrong.Broker != c.ListenAddrs()[0] || !strings.Contains(wrong.Text, "answer to Fetch") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
