package connection

import (
	"crypto/tls"
	"fmt"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/sink"
)

// KafkaClient returns a client for a command that only reads. Unless command is empty, it is appended to the
// client id. The caller calls CloseIdle.
func KafkaClient(cfg *config.Config, readFile func(path string) ([]byte, error), command string) (*client.Client, error) {
	opt, err := SinkOptions(cfg, readFile)
	if err != nil {
		return nil, err
	}
	if command != "" {
		opt.ClientID += "-" + command
	}
	return client.New(client.Options{
		Brokers: opt.Brokers, ClientID: opt.ClientID, RequestTimeout: opt.RequestTimeout, NoFence: opt.NoFence, Security: opt.Security,
	})
}

// SinkOptions are those of the configuration.
func SinkOptions(cfg *config.Config, readFile func(path string) ([]byte, error)) (sink.Options, error) {
	security, err := Security(cfg, readFile)
	if err != nil {
		return sink.Options{}, err
	}
	security.Reread = cfg.Reread("kafka.sasl.password")
	return sink.Options{
		Brokers:         cfg.Kafka.Brokers,
		ClientID:        cfg.Kafka.ClientID,
		Security:        security,
		Compression:     cfg.Kafka.Compression,
		Partitioner:     cfg.Kafka.Partitioner,
		LimitBytes:      int64(cfg.Relay.InFlightBytes),
		MaxBatchBytes:   int(cfg.Kafka.MaxBatchBytes),
		MaxRequestBytes: int(cfg.Kafka.MaxRequestBytes),
		RefuseOversize:  cfg.IsSet("kafka.max_request_bytes"),
		MaxInFlight:     cfg.Kafka.MaxInFlight,
		RequestTimeout:  cfg.Kafka.RequestTimeout,
		NoFence:         !cfg.Kafka.Fence,
		Topics: sink.TopicPolicy{
			Create: cfg.Topics.Create, Most: cfg.Topics.CreateLimit, Partitions: cfg.Topics.Partitions,
			ReplicationFactor: cfg.Topics.ReplicationFactor, Configs: cfg.Topics.Configs,
		},
	}, nil
}

// Security of the connections to the brokers, with the files that are named.
func Security(all *config.Config, readFile func(path string) ([]byte, error)) (client.Security, error) {
	cfg := &all.Kafka
	tlsConfig, err := cfg.TLS.ClientConfig(readFile)
	if err != nil {
		return client.Security{}, fmt.Errorf("kafka.tls: %w", err)
	}
	reread := func() *tls.Config {
		now, err := cfg.TLS.ClientConfig(readFile)
		if err != nil {
			return nil // it is being replaced
		}
		return now
	}
	return client.Security{
		TLS: tlsConfig, RereadTLS: reread, OAuth: kafkaOAuth(all, readFile),
		Mechanism: cfg.SASL.Mechanism, Username: cfg.SASL.Username, Password: cfg.SASL.Password,
	}, nil
}
