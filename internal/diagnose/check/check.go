// Package check gathers the facts for "walpost check", and lets package diagnose judge them.
//
// It only reads from the servers: it takes no slot, lease or lock, registers no schema, and has no producer ID or group membership.
// It is therefore safe beside a running relay.
package check

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/registry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/kafkafacts"
)

// Options of Run.
type Options struct {
	Config   *config.Config
	ReadFile func(path string) ([]byte, error)
	// Connector is how a relay would start the Debezium configuration; nil without one. Run adds the connection.
	Connector *debezium.Options
	// BeforeUpgrade adds the topics and the Kafka cluster in use, and makes warnings of the faults that an upgrade does not cause.
	BeforeUpgrade bool
}

// Run checks PostgreSQL, Kafka and the schema registry concurrently. It returns an error only for an invalid configuration.
func Run(ctx context.Context, opt Options) (Report, error) {
	cfg := opt.Config
	db, err := newDatabase(opt)
	if err != nil {
		return Report{}, err
	}
	var kafka *client.Client
	brokerCreates := db.outbox.AskTopics && !cfg.Topics.Create
	if cfg.Sink == config.SinkKafka {
		if kafka, err = connection.KafkaClient(cfg, opt.ReadFile, "check"); err != nil {
			return Report{}, err
		}
	}

	var postgres, others sync.WaitGroup
	var kafkaReport, registryReport Report
	postgres.Go(func() { db.gather(ctx) })
	if opt.Connector != nil {
		others.Go(func() {
			registryReport = JudgeRegistries(probeRegistries(ctx, opt, func() registry.Topics {
				postgres.Wait()
				return db.topics.forRegistry(opt.Connector.Spec)
			}))
		})
	}
	if kafka != nil {
		cluster := kafka.Inspect(ctx, func() kafkafacts.Wanted {
			postgres.Wait()
			return db.wanted()
		}, brokerCreates)
		postgres.Wait()
		wanted := db.wanted()
		kafkaReport = JudgeKafka(KafkaFacts{
			Cluster: cluster, Now: time.Now(), Mechanism: cfg.Kafka.SASL.Mechanism, Username: cfg.Kafka.SASL.Username,
			TransactionalID: wanted.TransactionalID, Group: wanted.Group, Sampled: db.topics.sampled, NotAllowed: db.topics.notAllowed,
			Create: cfg.Topics.Create, BrokerCreates: brokerCreates, Placement: samplePlacement(ctx, kafka, cfg, &cluster),
			Partitions: cfg.Topics.Partitions, ReplicationFactor: cfg.Topics.ReplicationFactor, Configs: cfg.Topics.Configs,
			Lossy: cfg.Topics.Lossy, Upgrade: db.upgrade,
		})
	}
	postgres.Wait()
	others.Wait()
	tempReport := JudgeTempDir(tryTempDir(), cfg.Source == config.SourcePoll)
	return Join(JudgePostgres(db.facts), kafkaReport, registryReport, tempReport), nil
}

// tryTempDir creates and removes a file where a comparison with Kafka would.
func tryTempDir() error {
	f, err := os.CreateTemp("", "walpost-check-")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}
