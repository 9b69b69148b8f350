package e2e

import (
	"hash/crc32"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestForgedEpoch: another client writes to the topic under the relay's producer id, with a high epoch. The
// relay does not take that for a takeover, and every event comes once, in order.
func TestForgedEpoch(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	name := o.topic("order")
	testkit.CreateTopic(t, o.brokers, name, 2)
	r := o.start()
	o.insertMany("order", 1, 100, 13)
	r.awaitPublished(100)
	if s, _ := r.status(); s.Protection.Fence != nil {
		t.Fatalf("the relay has no fence: %s", value(s.Protection.Fence))
	}
	o.awaitConfirmed()
	client, err := kgo.NewClient(kgo.SeedBrokers(o.brokers...), kgo.MaxVersions(kversion.V2_8_0())) // requests of these versions name topics
	must.OK(t, err)
	defer client.Close()
	id := query[int64](o, `select split_part(producers[array_upper(producers, 1)], '/', 1)::bigint from walpost.checkpoint where slot = '`+o.slot+`'`)
	for partition := range int32(2) {
		forge(t, client, name, partition, id)
	}
	o.insertMany("order", 101, 100, 13)
	r.awaitPublished(200)
	if s, _ := r.status(); !strings.Contains(value(s.Protection.Fence), "producer id") {
		t.Errorf("fence off: %q", value(s.Protection.Fence))
	}
	r.stop()
	events := o.read("order")
	kept := events[:0]
	for _, e := range events {
		if string(e.Value) != "forged" {
			kept = append(kept, e)
		}
	}
	if repeats := checkNumbers(t, kept, 200); repeats != 0 {
		t.Errorf("%d repeats", repeats)
	}
}

// forge writes a record with epoch 32000 of a producer.
func forge(t *testing.T, client *kgo.Client, topic string, partition int32, producer int64) {
	t.Helper()
	record := kmsg.Record{Value: []byte("forged")}
	record.Length = int32(len(record.AppendTo(nil)) - 1) // the length itself takes one byte
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: producer, ProducerEpoch: 32000, NumRecords: 1, Records: record.AppendTo(nil),
	}
	batch.Length = int32(len(batch.AppendTo(nil)) - 12)
	batch.CRC = int32(crc32.Checksum(batch.AppendTo(nil)[21:], crc32.MakeTable(crc32.Castagnoli)))
	request := kmsg.NewProduceRequest()
	request.Acks, request.TimeoutMillis = -1, 10_000
	request.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch.AppendTo(nil)}}}}
	response, err := request.RequestWith(t.Context(), client)
	must.OK(t, err)
	if code := response.Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Fatalf("the forged record was refused with error %d", code)
	}
}
