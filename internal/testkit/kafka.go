package testkit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// kafkaEnv names the release of the brokers, such as 2.8; the newest without it.
const kafkaEnv = "WALPOST_TEST_KAFKA"

// Kafka returns the shared cluster of one broker. Tests must not stop it.
func Kafka(t testing.TB) *kafkaserver.Cluster {
	t.Helper()
	NeedServers(t)
	cluster, err := suite.kafka.get(func() (*kafkaserver.Cluster, error) {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		cluster, err := startSharedKafka(ctx)
		if err == nil {
			suite.use(fmt.Sprintf("%s, %d broker(s)", cluster, cluster.Len()))
		}
		return cluster, err
	})
	if err != nil {
		fatal(t, err)
	}
	return cluster
}

func startSharedKafka(ctx context.Context) (*kafkaserver.Cluster, error) {
	if text := os.Getenv("WALPOST_TEST_BROKERS"); text != "" {
		return kafkaserver.External(strings.Split(text, ","), "Kafka from WALPOST_TEST_BROKERS"), nil
	}
	cluster, err := kafkaserver.Start(ctx, kafkaserver.Options{
		Release: os.Getenv(kafkaEnv), Log: say,
		// This broker is never killed, so a long session delays nothing, and it survives a busy machine.
		Settings: map[string]string{"broker.session.timeout.ms": "60000"},
	})
	if err == nil {
		suite.onClose(cluster.Close)
		return cluster, nil
	}
	var noJava *kafkaserver.NoJavaError
	var noJars *fetch.Error
	if !errors.As(err, &noJava) && !errors.As(err, &noJars) {
		return nil, err
	}
	addr, dockerErr := startContainer("kafka")
	if dockerErr != nil {
		return nil, fmt.Errorf("%w; %w", err, dockerErr)
	}
	return kafkaserver.External([]string{addr}, "Kafka "+kafkaserver.Version+" from a container"), nil
}

// PrivateKafka starts a cluster for one test alone, which may do with it what it
// wants.
func PrivateKafka(t testing.TB, opts kafkaserver.Options) *kafkaserver.Cluster {
	t.Helper()
	NeedBrokers(t)
	if opts.Log == nil {
		opts.Log = t.Logf
	}
	if opts.Release == "" {
		opts.Release = os.Getenv(kafkaEnv)
	}
	cluster, err := kafkaserver.Start(t.Context(), opts)
	if err != nil {
		fatal(t, err)
	}
	suite.use(fmt.Sprintf("%s, %d broker(s)", cluster, cluster.Len()))
	t.Cleanup(func() {
		for i := range cluster.Len() {
			if t.Failed() {
				t.Logf("the last lines of broker %d:\n%s", i, cluster.LogTail(i))
			}
		}
		if err := cluster.Close(); err != nil {
			t.Errorf("close %s: %v", cluster, err)
		}
	})
	return cluster
}

// CreateTopic creates a topic that is deleted when the test ends, with as many
// partitions as given or, for 0, the broker's default.
func CreateTopic(t testing.TB, brokers []string, name string, partitions int) {
	t.Helper()
	CreateTopicSpec(t, brokers, topic.Spec{Name: name, Partitions: partitions})
}

// CreateTopicSpec is CreateTopic with everything that can be said of a topic.
func CreateTopicSpec(t testing.TB, brokers []string, spec topic.Spec) {
	t.Helper()
	must.OK(t, topic.Create(t.Context(), brokers, spec))
	CleanUpTopic(t, brokers, spec.Name)
}

// CleanUpTopic deletes a topic when the test ends. It is only logged if that fails: the test may
// have stopped the brokers.
func CleanUpTopic(t testing.TB, brokers []string, name string) {
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if err := topic.Delete(ctx, brokers, name); err != nil {
			t.Log(err)
		}
	})
}

// DeleteTopic deletes a topic and waits until the broker has forgotten it. The broker learns of the
// deletion later than the controller, and serves the old records until then.
func DeleteTopic(t *testing.T, brokers []string, name string) {
	t.Helper()
	must.OK(t, topic.Delete(t.Context(), brokers, name))
	Await(t, "the broker to forget topic "+name, func() bool { return topic.Gone(t.Context(), brokers, name) })
}

// ReadAll returns all records of a topic up to its present end, partition by
// partition.
func ReadAll(t testing.TB, brokers []string, name string) []topic.Record {
	t.Helper()
	records, err := topic.Read(t.Context(), brokers, name)
	must.OK(t, err)
	return records
}
