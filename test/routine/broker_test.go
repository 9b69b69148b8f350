package routine

import (
	"errors"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
)

// topicPartitions is the number of partitions of each topic.
const topicPartitions = 3

// broker is the Kafka of all combinations. It restarts once, when each of them either waits for that or has finished.
type broker struct {
	*kafkaserver.Cluster
	busyUsers sync.WaitGroup
	restart   func() error
}

func startBroker(t *testing.T) *broker {
	b := &broker{Cluster: testkit.PrivateKafka(t, kafkaserver.Options{
		// The broker is never killed, so a long session delays nothing, and it survives a busy machine.
		Settings: map[string]string{"broker.session.timeout.ms": "60000"},
	})}
	ctx := testkit.Context(t)
	b.restart = sync.OnceValue(func() error { return errors.Join(b.Term(ctx, 0), b.StartAgain(ctx)) })
	return b
}

// deleteRecords empties a topic.
func (b *broker) deleteRecords(t *testing.T, name string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()...))
	must.OK(t, err)
	defer client.Close()
	topic := kmsg.DeleteRecordsRequestTopic{Topic: name}
	for partition := range int32(topicPartitions) {
		topic.Partitions = append(topic.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: partition, Offset: -1})
	}
	request := kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{topic}}
	response, err := request.RequestWith(t.Context(), client)
	must.OK(t, err)
	for _, partition := range response.Topics[0].Partitions {
		must.OK(t, kerr.ErrorForCode(partition.ErrorCode))
	}
}

// brokerUser is one combination's share in the broker.
type brokerUser struct {
	*broker
	allowRestart func()
}

// addUser delays the restart until the new user allows it. Add all users before any of them runs.
func (b *broker) addUser() *brokerUser {
	b.busyUsers.Add(1)
	return &brokerUser{broker: b, allowRestart: sync.OnceFunc(b.busyUsers.Done)}
}

// awaitRestart returns when the broker has restarted.
func (u *brokerUser) awaitRestart() error {
	u.allowRestart()
	u.busyUsers.Wait()
	return u.restart()
}
