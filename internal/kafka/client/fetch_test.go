package client

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/responsecheck"
	"github.com/walpost/walpost/internal/testkit/fakekafka"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/recordset"
)

// TestFetchFollowsTheLeader: a broker that is not the leader any more is not asked again.
func TestFetchFollowsTheLeader(t *testing.T) { fakekafka.Virtual(t, testFetchFollowsTheLeader) }
func testFetchFollowsTheLeader(t *testing.T) {
	c := fakekafka.NewCluster(t, kfake.NumBrokers(3), kfake.SeedTopics(1, "t"))
	client := newClient(t, c)
	writer := &kafka.Transport{Dial: fakekafka.Dial}
	t.Cleanup(writer.CloseIdleConnections)
	written, err := (&kafka.Client{Addr: kafka.TCP(c.ListenAddrs()...), Transport: writer}).Produce(t.Context(), &kafka.ProduceRequest{
		Topic: "t", RequiredAcks: kafka.RequireAll, Records: kafka.NewRecordReader(kafka.Record{Value: kafka.NewBytes([]byte("v"))}),
	})
	must.OK(t, err)
	must.OK(t, written.Error)
	for _, unknown := range []int32{0, 1, 2} {
		must.OK(t, c.MoveTopicPartition("t", 0, (unknown+1)%3))
		p := &Cursor{Partition: Partition{Topic: "t", Number: 0}, Leader: unknown}
		read := 0
		count := func(*codec.Record) error { read++; return nil }
		if _, err := client.Fetch(t.Context(), p, 0, count); !errors.Is(err, kafka.NotLeaderForPartition) {
			t.Errorf("broker %d: error %v, want %v", unknown, err, kafka.NotLeaderForPartition)
		}
		if next, err := client.Fetch(t.Context(), p, 0, count); err != nil || next != 1 || read != 1 {
			t.Errorf("again: %d records, next %d, %v; want 1, 1", read, next, err)
		}
	}
}

// TestWrongFetches: a wrong answer is an error that names the broker and the request.
func TestWrongFetches(t *testing.T) { fakekafka.Virtual(t, testWrongFetches) }
func testWrongFetches(t *testing.T) {
	c := fakekafka.NewCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	client := newClient(t, c)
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
		_, err := client.Fetch(t.Context(), &Cursor{Partition: Partition{Topic: "t", Number: 0}, Leader: -1}, 0, func(*codec.Record) error { return nil })
		wrong, ok := errors.AsType[*responsecheck.Error](err)
		if !ok || wrong.Broker != c.ListenAddrs()[0] || !strings.Contains(wrong.Text, "response to Fetch") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// hugeAnswer announces two billion of whatever it should contain.
type hugeAnswer struct{ kmsg.Response }

func (hugeAnswer) AppendTo(b []byte) []byte { return append(b, bytes.Repeat([]byte{0x7f}, 64)...) }
