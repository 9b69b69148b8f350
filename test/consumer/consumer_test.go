// Package consumer runs package outboxkafka against what only this repository's test kit
// can give: TLS and SASL, removed records, transactions and kills. It also tests the
// drivers of database/sql, on which the library must not depend.
package consumer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// rig is a topic of one partition, and a database.
type rig struct {
	*testing.T
	topic, group string
	pool         *pgxpool.Pool
	client       *kgo.Client
}

func setup(t *testing.T, brokers []string, options ...kgo.Opt) *rig {
	t.Helper()
	r := &rig{T: t, topic: testkit.Unique("orders"), group: testkit.Unique("billing")}
	testkit.CreateTopic(t, brokers, r.topic, 1)
	var err error
	r.pool, err = pgxpool.New(t.Context(), testkit.Postgres(t, 0).NewDB(t))
	must.OK(r, err)
	t.Cleanup(r.pool.Close)
	_, err = r.pool.Exec(t.Context(), `create table effects (version bigint)`)
	must.OK(r, err)
	r.client, err = kgo.NewClient(append(options, kgo.SeedBrokers(brokers...), kgo.DefaultProduceTopic(r.topic))...)
	must.OK(r, err)
	t.Cleanup(r.client.Close)
	return r
}

// publish sends versions of one order.
func (r *rig) publish(versions ...int) {
	r.Helper()
	for _, v := range versions {
		header := func(k, v string) kgo.RecordHeader { return kgo.RecordHeader{Key: k, Value: []byte(v)} }
		must.OK(r, r.client.ProduceSync(r.Context(), &kgo.Record{Key: []byte("1"), Value: []byte("{}"), Headers: []kgo.RecordHeader{
			header("id", uuid.Must(uuid.NewV7()).String()), header("aggregate_type", "order"), header("aggregate_version", fmt.Sprint(v)),
		}}).FirstErr())
	}
}

// consume runs a consumer until done, and gives its error and its log.
func (r *rig) consume(o outboxkafka.Options, done func(log string) bool) (string, error) {
	r.Helper()
	var log testkit.Output
	o.Group, o.Topics, o.CommitEvery = r.group, []string{r.topic}, 20*time.Millisecond
	o.Log = slog.New(slog.NewTextHandler(&log, nil))
	o.Handler = func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
		_, err := tx.Exec(ctx, `insert into effects values ($1)`, m.Version)
		return err
	}
	ctx, stop := context.WithCancel(testkit.Context(r.T))
	defer stop()
	ended := make(chan error, 1) // one value, by Run
	go func() { ended <- outboxkafka.Run(ctx, r.pool, o) }()
	var err error
	over := false
	testkit.Await(r.T, "the consumer", func() bool {
		select {
		case err = <-ended:
			over = true
		default:
		}
		return over || done(log.String())
	})
	if !over {
		stop()
		err = <-ended
	}
	return log.String(), err
}

// effects waits for these versions.
func (r *rig) effects(want string) func(string) bool {
	return func(string) bool {
		var got string
		err := r.pool.QueryRow(r.Context(), `select coalesce(string_agg(version::text, ' ' order by version), '') from effects`).Scan(&got)
		return err == nil && got == want
	}
}

// TestSecurity: TLS and SASL of the dialer are those of every connection, and a
// refused password ends Run instead of being tried for ever.
func TestSecurity(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := testkit.PrivateKafka(t, kafkaserver.Options{SASL: true, TLS: true})
	r := setup(t, cluster.Addr())
	r.publish(1, 2, 3)
	pem, err := os.ReadFile(cluster.CAFile())
	must.OK(r, err)
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		t.Fatal("no certificate")
	}
	mechanism, err := scram.Mechanism(scram.SHA512, kafkaserver.User, kafkaserver.Password)
	must.OK(r, err)
	options := outboxkafka.Options{Brokers: cluster.SASLTLSAddr(), Dialer: &kafka.Dialer{TLS: &tls.Config{RootCAs: roots}, SASLMechanism: mechanism}}
	if _, err := r.consume(options, r.effects("1 2 3")); err != nil {
		t.Error(err)
	}
	options.Dialer.SASLMechanism = plain.Mechanism{Username: kafkaserver.User, Password: "wrong"}
	_, err = r.consume(options, func(string) bool { return false })
	var hinted interface{ Hint() string }
	if !errors.Is(err, kafka.SASLAuthenticationFailed) || !errors.As(err, &hinted) || !strings.Contains(hinted.Hint(), "password") {
		t.Errorf("with a wrong password: %v", err)
	}
}

// TestRemovedRecords: a loss is told in numbers, and what is left is read.
func TestRemovedRecords(t *testing.T) {
	t.Parallel()
	r := setup(t, testkit.Kafka(t).Addr())
	r.publish(1)
	if _, err := r.consume(outboxkafka.Options{Brokers: testkit.Kafka(t).Addr()}, r.effects("1")); err != nil {
		t.Fatal(err)
	}
	r.publish(2, 3, 4, 5)
	request := kmsg.NewDeleteRecordsRequest() // as retention does
	topic, partition := kmsg.NewDeleteRecordsRequestTopic(), kmsg.NewDeleteRecordsRequestTopicPartition()
	partition.Offset = 4
	topic.Topic, topic.Partitions = r.topic, append(topic.Partitions, partition)
	request.Topics, request.TimeoutMillis = append(request.Topics, topic), 10_000
	response, err := request.RequestWith(t.Context(), r.client)
	must.OK(r, err)
	if code := response.Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Fatalf("delete records: %v", kafka.Error(code))
	}
	said, err := r.consume(outboxkafka.Options{Brokers: testkit.Kafka(t).Addr()}, func(log string) bool { return strings.Contains(log, "event parked") })
	if err != nil || !strings.Contains(said, "records=3") || !strings.Contains(said, "awaits_version=2") {
		t.Errorf("%v\n%s", err, said)
	}
}

// TestTransactions: the marks of transactions are passed, also at the end of the
// partition, and what an aborted one published are events all the same.
func TestTransactions(t *testing.T) {
	t.Parallel()
	brokers := testkit.Kafka(t).Addr()
	r := setup(t, brokers, kgo.TransactionalID(testkit.Unique("tx")))
	for _, tx := range []struct {
		end      kgo.TransactionEndTry
		versions []int
	}{{kgo.TryCommit, []int{1, 2}}, {kgo.TryAbort, []int{3}}, {kgo.TryCommit, []int{4}}} {
		must.OK(r, r.client.BeginTransaction())
		r.publish(tx.versions...)
		must.OK(r, r.client.EndTransaction(context.Background(), tx.end))
	}
	client := &kafka.Client{Addr: kafka.TCP(brokers...), Transport: &kafka.Transport{}}
	defer client.Transport.(*kafka.Transport).CloseIdleConnections()
	if _, err := r.consume(outboxkafka.Options{Brokers: brokers, Batch: 10}, func(log string) bool {
		offsets, err := client.OffsetFetch(t.Context(), &kafka.OffsetFetchRequest{GroupID: r.group, Topics: map[string][]int{r.topic: {0}}})
		return err == nil && len(offsets.Topics[r.topic]) == 1 && offsets.Topics[r.topic][0].CommittedOffset == 7
	}); err != nil {
		t.Error(err)
	}
	if !r.effects("1 2 3 4")("") {
		t.Error("other effects than those of versions 1 to 4")
	}
}
