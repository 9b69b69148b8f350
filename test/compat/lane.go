package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// partitions that a topic gets when it is first written.
const partitions = "12"

// lane is a Kafka broker that serves one run at a time. Runs poll it often, so it keeps a client
// that asks about all partitions in one request.
type lane struct {
	kafka  *kafkaserver.Cluster
	client *kgo.Client
}

func startLane(ctx context.Context, log func(string, ...any)) (*lane, error) {
	kafka, err := kafkaserver.Start(ctx, kafkaserver.Options{
		AutoCreateTopics: true, Log: log, Settings: map[string]string{"num.partitions": partitions},
	})
	if err != nil {
		return nil, err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addr()...), kgo.RequestTimeoutOverhead(patience))
	if err != nil {
		return nil, errors.Join(err, kafka.Close())
	}
	return &lane{kafka, client}, nil
}

func (l *lane) brokers() []string { return l.kafka.Addr() }

// contents returns the topics and the number of their records. A partition that is being created has none.
func (l *lane) contents(ctx context.Context) (names []string, records int, err error) {
	broker := l.client.SeedBrokers()[0]
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, broker)
	if err != nil {
		return nil, 0, err
	}
	request := kmsg.NewPtrListOffsetsRequest()
	for _, t := range metadata.Topics {
		if t.IsInternal {
			continue
		}
		ends := kmsg.ListOffsetsRequestTopic{Topic: *t.Topic}
		for _, p := range t.Partitions {
			const latest, anyEpoch = -1, -1
			ends.Partitions = append(ends.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, Timestamp: latest, CurrentLeaderEpoch: anyEpoch})
		}
		names, request.Topics = append(names, *t.Topic), append(request.Topics, ends)
	}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return nil, 0, err
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			records += max(int(p.Offset), 0)
		}
	}
	return names, records, nil
}

// count returns the number of records without reading them.
func (l *lane) count(ctx context.Context) (int, error) {
	_, count, err := l.contents(ctx)
	return count, err
}

// records reads all records.
func (l *lane) records(ctx context.Context) ([]record, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	names, count, err := l.contents(ctx)
	if err != nil || count == 0 {
		return nil, err
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(l.brokers()...), kgo.ConsumeTopics(names...), kgo.KeepControlRecords(), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	var all []*kgo.Record
	for len(all) < count {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		all = append(all, fetches.Records()...)
	}
	return fromKafka(slices.DeleteFunc(all, func(r *kgo.Record) bool { return r.Attrs.IsControl() })), nil
}

// clear deletes all topics, and waits until the broker no longer lists them.
func (l *lane) clear(ctx context.Context) error {
	return testkit.AwaitFor(ctx, patience, 100*time.Millisecond, "Kafka to delete its topics", func() (bool, error) {
		names, _, err := l.contents(ctx)
		for _, name := range names {
			err = errors.Join(err, topic.Delete(ctx, l.brokers(), name))
		}
		return len(names) == 0, err
	})
}
