package sink

import (
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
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
			_, err := r.dedup.Scan(r.ctx, dedup.ScanOptions{Topics: onlyA}, func(some []dedup.Record) error {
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
