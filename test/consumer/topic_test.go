package consumer

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

// topic is a topic, by default on the shared broker. Its consumer group has the same name.
type topic struct {
	t          *testing.T
	name       string
	brokers    []string
	partitions int
	client     *kgo.Client
}

func newTopic(t *testing.T, partitions int) *topic {
	return newTopicOn(t, testkit.Kafka(t).Addr(), partitions)
}

func newTopicOn(t *testing.T, brokers []string, partitions int) *topic {
	k := &topic{t: t, name: testkit.Unique("orders"), brokers: brokers, partitions: partitions}
	testkit.CreateTopic(t, k.brokers, k.name, partitions)
	var err error
	k.client, err = kgo.NewClient(kgo.SeedBrokers(k.brokers...), kgo.DefaultProduceTopic(k.name),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(64<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))
	must.OK(t, err)
	t.Cleanup(k.client.Close)
	return k
}

func (k *topic) options(workers int) outboxkafka.Options {
	return outboxkafka.Options{
		Brokers: k.brokers, Group: k.name, Topics: []string{k.name}, Workers: workers,
		CommitEvery: 20 * time.Millisecond, SessionTimeout: 6 * time.Second, Log: quiet,
	}
}

// publish sends a range of versions for each of the aggregates 0 to aggregates-1.
func (k *topic) publish(aggregates, firstVersion, lastVersion int, value []byte) {
	k.t.Helper()
	must.OK(k.t, k.client.ProduceSync(k.t.Context(), k.records(aggregates, firstVersion, lastVersion, value)...).FirstErr())
}

// records returns the records that publish sends.
func (k *topic) records(aggregates, firstVersion, lastVersion int, value []byte) []*kgo.Record {
	var records []*kgo.Record
	for version := firstVersion; version <= lastVersion; version++ {
		for aggregate := range aggregates {
			records = append(records, &kgo.Record{
				Partition: int32(aggregate % k.partitions), Key: fmt.Append(nil, aggregate), Value: value,
				Headers: []kgo.RecordHeader{{Key: "id", Value: []byte(uuid.NewString())}, {Key: "aggregate_version", Value: fmt.Append(nil, version)}},
			})
		}
	}
	return records
}

// committed returns the group's offsets by partition.
func (k *topic) committed() map[int32]int64 {
	k.t.Helper()
	response, err := (&kmsg.OffsetFetchRequest{Group: k.name}).RequestWith(k.t.Context(), k.client)
	must.OK(k.t, err)
	offsets := map[int32]int64{}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			offsets[p.Partition] = p.Offset
		}
	}
	return offsets
}

// expire deletes the group and the records of partition 0, as Kafka does after a week.
func (k *topic) expire() {
	k.t.Helper()
	groups, err := (&kmsg.DeleteGroupsRequest{Groups: []string{k.name}}).RequestWith(k.t.Context(), k.client)
	must.OK(k.t, err)
	if code := groups.Groups[0].ErrorCode; code != 0 {
		k.t.Fatal(kafka.Error(code))
	}
	k.expireRecords()
}

// expireRecords deletes the records of partition 0.
func (k *topic) expireRecords() {
	k.t.Helper()
	records, err := (&kmsg.DeleteRecordsRequest{TimeoutMillis: 10_000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: k.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}},
	}}).RequestWith(k.t.Context(), k.client)
	must.OK(k.t, err)
	if code := records.Topics[0].Partitions[0].ErrorCode; code != 0 {
		k.t.Fatal(kafka.Error(code))
	}
}
