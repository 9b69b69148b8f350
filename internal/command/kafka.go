package command

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// How commands reach Kafka, and check that it is the relay's cluster.

// kafkaPatience is how long Kafka may take to say which cluster it is.
const kafkaPatience = 2 * time.Second

// RefuseOtherKafka is an error if the running relay publishes to another Kafka cluster than the session's
// configuration names.
func (s *Session) RefuseOtherKafka(ctx context.Context, conn *pgx.Conn, info *slot.Info) error {
	theirs, err := checkpoint.KafkaInUse(ctx, conn, info.Name)
	if err := OptionalStore(err); err != nil {
		return err
	}
	live := status.FetchLive(ctx, s.Config.Admin.Listen, info)
	if live != nil && live.Slot.Streaming {
		theirs = words.OrEmpty(live.KafkaCluster)
	}
	if !info.Active || theirs == "" || len(s.Config.Kafka.Brokers) == 0 || s.Config.Sink != config.SinkKafka {
		return nil
	}
	ours, err := s.kafkaCluster(ctx, kafkaPatience)
	if err != nil && (live == nil || !live.Slot.Streaming) { // else the relay tells what is wrong with Kafka
		s.Note(fmt.Sprintf("Kafka did not respond to this command within %s: %v", kafkaPatience, err))
	}
	if f := diagnose.OtherKafka(info, theirs, ours); f != nil {
		return &problem.Error{Code: cli.Findings, Text: f.Text, Fix: f.Hint}
	}
	return nil
}

// RefuseNewKafka keeps a command that relays itself from being the first to publish into another Kafka cluster
// than the last relay did: the configuration of this one command may be wrong.
func (s *Session) RefuseNewKafka(ctx context.Context) error {
	left, err := checkpoint.Read(ctx, s.SlotConn, s.Config.Postgres.Slot)
	if err := OptionalStore(err); err != nil {
		return err
	}
	if left == nil || left.KafkaCluster == "" {
		return nil
	}
	ours, _ := s.kafkaCluster(ctx, PublishPatience)
	if !continuity.AnotherKafka(left.KafkaCluster, ours) {
		return nil
	}
	return &problem.Error{
		Code: cli.Decision, Err: fmt.Errorf("the last relay of slot %q published to another Kafka cluster (%s) than the configured one (%s)", s.Config.Postgres.Slot, left.KafkaCluster, ours),
		Fix: problem.Do("correct kafka.brokers; if you have moved to this cluster, start %q first to record which events it lacks", walpost.Run),
	}
}

// kafkaCluster is the id of the cluster that is configured; empty when it does not tell.
func (s *Session) kafkaCluster(ctx context.Context, patience time.Duration) (string, error) {
	kafka, err := s.KafkaReader()
	if err != nil {
		return "", err
	}
	return kafka.Reach(ctx, patience)
}

// KafkaReader returns a client for metadata, offsets and consumer groups.
func (s *Session) KafkaReader() (*client.Client, error) {
	return connection.KafkaClient(s.Config, s.ReadFile, "status")
}

// KafkaScanner returns a client that reads records, to compare them with the outbox.
func (s *Session) KafkaScanner(ctx context.Context) (*dedup.Reader, error) {
	return wire.KafkaToCompare(ctx, s.Config, s.ReadFile)
}

// TopicReader returns a reader for topics whose client id names the command. It does not wait for Kafka to respond.
func (s *Session) TopicReader(command string) (*dedup.Reader, error) {
	kafka, err := connection.KafkaClient(s.Config, s.ReadFile, command)
	if err != nil {
		return nil, &problem.Error{Code: cli.Usage, Err: err}
	}
	return dedup.NewReader(kafka), nil
}

// NewSink makes a producer whose client id names the command.
func (s *Session) NewSink(command string, acked func([]sink.Ack)) (*sink.Kafka, error) {
	opt, err := connection.SinkOptions(s.Config, s.ReadFile)
	if err != nil {
		return nil, &problem.Error{Code: cli.Usage, Err: err}
	}
	opt.ClientID += "-" + command
	opt.Acked = acked
	opt.Topics.Groups = s.Outbox.TopicGroups
	return sink.New(opt)
}

// ReadTopic reads a compacted topic with the relay's own connection to Kafka.
func (a *App) ReadTopic(cfg *config.Config) func(context.Context, string, func([]byte) bool) (map[string][]byte, error) {
	return func(ctx context.Context, topic string, keep func([]byte) bool) (map[string][]byte, error) {
		if len(cfg.Kafka.Brokers) == 0 {
			return nil, errors.New("no brokers are configured")
		}
		kafka, err := connection.KafkaClient(cfg, a.ReadFile, "")
		if err != nil {
			return nil, err
		}
		defer kafka.CloseIdle()
		values, err := kafka.LastValues(ctx, topic, keep)
		return values, KafkaStep(kafka, "read topic "+topic, err)
	}
}

// PublishPatience is how long a command that publishes waits for an answer of Kafka.
const PublishPatience = 10 * time.Second

// CompactionUnknown refuses to publish an old event to a topic of which Kafka does not tell whether it is compacted.
func CompactionUnknown(topic string, why error) error {
	return &problem.Error{
		Code: cli.Decision, Err: fmt.Errorf("cannot determine whether topic %s is compacted, in which case an old event would become the latest value of its key: %w", topic, why),
		Fix: problem.Plain("grant DESCRIBE_CONFIGS on the topic to walpost's principal, or add --overwrite if it is not compacted"),
	}
}
