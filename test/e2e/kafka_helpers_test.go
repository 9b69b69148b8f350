package e2e

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// kafkaMajor is the PostgreSQL of the tests whose subject is Kafka.
const kafkaMajor = 18

// privateKafka starts a cluster for one test when there is room for it.
func privateKafka(t *testing.T, opts kafkaserver.Options) *kafkaserver.Cluster {
	t.Helper()
	cluster := testkit.PrivateKafka(t, opts)
	// Only now can a young broker be told to make topics.
	testkit.Await(t, "a cluster that makes topics", func() bool {
		return topic.Create(testkit.Context(t), cluster.DirectAddr(), topic.Spec{Name: testkit.Unique("ready"), Partitions: 1}) == nil
	})
	return cluster
}

// kafkaAdmin is a client for what the topic package does not do.
func kafkaAdmin(t *testing.T, brokers []string) *kafka.Client {
	transport := &kafka.Transport{MetadataTTL: 5 * time.Second} // a broker may take so long to answer
	t.Cleanup(transport.CloseIdleConnections)
	return &kafka.Client{Addr: kafka.TCP(brokers...), Transport: transport, Timeout: 30 * time.Second}
}

// alterTopic sets one setting of a topic.
func alterTopic(t *testing.T, brokers []string, name, key, value string) {
	t.Helper()
	client := kafkaAdmin(t, brokers)
	resp, err := client.IncrementalAlterConfigs(testkit.Context(t), &kafka.IncrementalAlterConfigsRequest{
		Resources: []kafka.IncrementalAlterConfigsRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: name,
			Configs: []kafka.IncrementalAlterConfigsRequestConfig{{Name: key, Value: value}},
		}},
	})
	must.OK(t, err)
	for _, r := range resp.Resources {
		must.OK(t, r.Error)
	}
	testkit.Await(t, "a broker to apply "+key, func() bool {
		got, err := client.DescribeConfigs(t.Context(), &kafka.DescribeConfigsRequest{
			Resources: []kafka.DescribeConfigRequestResource{{ResourceType: kafka.ResourceTypeTopic, ResourceName: name, ConfigNames: []string{key}}},
		})
		return err == nil && len(got.Resources[0].ConfigEntries) == 1 && got.Resources[0].ConfigEntries[0].ConfigValue == value
	})
}

// addPartitions raises the number of a topic's partitions.
func addPartitions(t *testing.T, brokers []string, name string, count int) {
	t.Helper()
	resp, err := kafkaAdmin(t, brokers).CreatePartitions(testkit.Context(t), &kafka.CreatePartitionsRequest{
		Topics: []kafka.TopicPartitionsConfig{{Name: name, Count: int32(count)}},
	})
	must.OK(t, err)
	for _, err := range resp.Errors {
		must.OK(t, err)
	}
}

// partitionOf is where the Java client puts a key.
func partitionOf(key string, partitions int) int {
	list := make([]int, partitions)
	for i := range list {
		list[i] = i
	}
	return kafka.Murmur2Balancer{Consistent: true}.Balance(kafka.Message{Key: []byte(key)}, list...)
}

// keysIn finds so many keys that go to a partition.
func keysIn(partition, partitions, count int) []string {
	var keys []string
	for i := 0; len(keys) < count; i++ {
		if key := "k" + strconv.Itoa(i); partitionOf(key, partitions) == partition {
			keys = append(keys, key)
		}
	}
	return keys
}

// awaitInSync waits until each partition of a topic has so many replicas in
// sync.
func awaitInSync(t *testing.T, cluster *kafkaserver.Cluster, name string, replicas int) {
	t.Helper()
	client := kafkaAdmin(t, cluster.DirectAddr())
	testkit.Await(t, "replicas in sync", func() bool {
		// Makes the client ask again.
		if _, err := client.CreateTopics(testkit.Context(t), &kafka.CreateTopicsRequest{ValidateOnly: true}); err != nil {
			return false
		}
		resp, err := client.Metadata(testkit.Context(t), &kafka.MetadataRequest{Topics: []string{name}})
		if err != nil || len(resp.Topics) != 1 || resp.Topics[0].Error != nil || len(resp.Topics[0].Partitions) == 0 {
			return false
		}
		for _, p := range resp.Topics[0].Partitions {
			if len(p.Isr) < replicas || p.Error != nil {
				return false
			}
		}
		return true
	})
}

func (o *outbox) topic(aggregateType string) string { return o.prefix + "." + aggregateType }

// createTopic makes the topic of an aggregate type; the relay does not.
func (o *outbox) createTopic(aggregateType string) string {
	o.t.Helper()
	name := o.topic(aggregateType)
	testkit.CreateTopic(o.t, o.brokers, name, 0)
	return name
}

// deleteTopic deletes the topic of an aggregate type.
func (o *outbox) deleteTopic(aggregateType string) {
	o.t.Helper()
	testkit.DeleteTopic(o.t, o.brokers, o.topic(aggregateType))
}

// expire removes all records of an aggregate type, as retention does.
func (o *outbox) expire(aggregateType string) {
	o.t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(o.brokers...))
	must.OK(o.t, err)
	defer client.Close()
	ranges, err := topic.Ranges(o.t.Context(), o.brokers, o.topic(aggregateType))
	must.OK(o.t, err)
	of := kmsg.NewDeleteRecordsRequestTopic()
	of.Topic = o.topic(aggregateType)
	for i := range ranges {
		p := kmsg.NewDeleteRecordsRequestTopicPartition()
		p.Partition, p.Offset = int32(i), -1 // up to the end
		of.Partitions = append(of.Partitions, p)
	}
	request := kmsg.NewDeleteRecordsRequest()
	request.Topics, request.TimeoutMillis = append(request.Topics, of), 10_000
	_, err = request.RequestWith(o.t.Context(), client)
	must.OK(o.t, err)
	if left := o.read(aggregateType); len(left) > 0 {
		o.t.Fatalf("%d records are left", len(left))
	}
}

// makeAnew deletes a topic and makes it again.
func (o *outbox) makeAnew(aggregateType string) {
	o.t.Helper()
	o.deleteTopic(aggregateType)
	testkit.Await(o.t, "the new topic", func() bool { // with ZooKeeper, the name is taken for a moment longer
		return topic.Create(o.t.Context(), o.brokers, topic.Spec{Name: o.topic(aggregateType), Partitions: 0}) == nil
	})
	testkit.Await(o.t, "the end of the old records", func() bool {
		have, err := topic.Count(o.t.Context(), o.brokers, o.topic(aggregateType))
		return err == nil && have == 0
	})
}

// leaderOf is the index of the broker that leads a partition.
func leaderOf(t *testing.T, brokers []string, name string, partition int) int {
	t.Helper()
	resp, err := kafkaAdmin(t, brokers).Metadata(testkit.Context(t), &kafka.MetadataRequest{Topics: []string{name}})
	must.OK(t, err)
	for _, p := range resp.Topics[0].Partitions {
		if p.ID == partition {
			return p.Leader.ID - 1
		}
	}
	t.Fatalf("%s has no partition %d", name, partition)
	return -1
}

// startAt starts the relay with other brokers than the test uses: the flag adds
// to the list.
func (o *outbox) startAt(brokers []string, flags ...string) *relay {
	o.t.Helper()
	mine := o.brokers
	defer func() { o.brokers = mine }()
	o.brokers = brokers
	return o.start(flags...)
}

// allow lets a principal do something with a topic.
func allow(t *testing.T, cluster *kafkaserver.Cluster, principal, name string, operation kafka.ACLOperationType) {
	t.Helper()
	allowOn(t, cluster, kafka.ResourceTypeTopic, principal, name, operation)
}

// allowOn is allow for any kind of resource.
func allowOn(t *testing.T, cluster *kafkaserver.Cluster, kind kafka.ResourceType, principal, name string, operation kafka.ACLOperationType) {
	t.Helper()
	client := kafkaAdmin(t, cluster.Addr())
	// A starved broker is out of its own cluster for a moment.
	testkit.Await(t, "an ACL", func() bool {
		resp, err := client.CreateACLs(testkit.Context(t), &kafka.CreateACLsRequest{ACLs: []kafka.ACLEntry{{
			ResourceType: kind, ResourceName: name, ResourcePatternType: kafka.PatternTypeLiteral,
			Principal: principal, Host: "*", Operation: operation, PermissionType: kafka.ACLPermissionTypeAllow,
		}}})
		return err == nil && errors.Join(resp.Errors...) == nil
	})
}

// singleTopic makes the topic of an aggregate type with one partition, so that
// what is read back has one order.
func (o *outbox) singleTopic(aggregateType string) {
	o.t.Helper()
	testkit.CreateTopic(o.t, testkit.Kafka(o.t).Addr(), o.topic(aggregateType), 1)
}

// viaBrokers returns the outbox with other brokers for the relay.
func (o *outbox) viaBrokers(addr string) *outbox {
	other := *o
	other.brokers = []string{addr}
	return &other
}

// stalledKafka is a broker that accepts connections and says nothing until its
// proxy is resumed; then it names the shared broker, with which all goes well.
func stalledKafka(t *testing.T) *proxy.Proxy {
	t.Helper()
	p := newProxy(t, testkit.Kafka(t).Addr()[0])
	p.Stall()
	return p
}

// produce writes a record as it is.
func (o *outbox) produce(partition int, r *topic.Record) {
	o.t.Helper()
	var before int64
	testkit.Await(o.t, "the end of "+r.Topic, func() bool {
		var err error
		before, err = topic.Count(o.t.Context(), o.brokers, r.Topic)
		return err == nil
	})
	failed := false
	testkit.Await(o.t, "a record in "+r.Topic, func() bool {
		if failed { // the broker may have stored the record all the same
			if now, err := topic.Count(o.t.Context(), o.brokers, r.Topic); err != nil || now > before {
				return err == nil
			}
		}
		response, err := kafkaAdmin(o.t, o.brokers).Produce(o.t.Context(), &kafka.ProduceRequest{
			Topic: r.Topic, Partition: partition, RequiredAcks: kafka.RequireAll,
			Records: kafka.NewRecordReader(kafka.Record{Time: r.Time, Key: kafka.NewBytes(r.Key), Value: kafka.NewBytes(r.Value), Headers: r.Headers}),
		})
		failed = err != nil || response.Error != nil
		return !failed
	})
}
