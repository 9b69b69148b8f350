package health

import (
	"testing"

	"github.com/walpost/walpost/internal/kafka/kafkafacts"
)

func TestCheckAcceptsLossyTopics(t *testing.T) {
	t.Parallel()
	for _, configs := range []map[string]string{
		{"cleanup.policy": "compact"},
		{"cleanup.policy": "delete", "retention.ms": "60000"},
	} {
		for topic, want := range map[string]int{"orders": 1, "prices.eu": 0, "__debezium-heartbeat.shop": 0} {
			c := kafkaCheck{CheckKafkaFacts: CheckKafkaFacts{Lossy: []string{"prices.*"}}}
			c.connected = []kafkafacts.Broker{{Address: "a:9092"}}
			c.existingTopic(c.item("topic", topic), kafkafacts.Topic{Name: topic, Configs: configs}, Fail)
			if c.Count(Warn) != want {
				t.Errorf("%s with %v: got %d warnings, want %d", topic, configs, c.Count(Warn), want)
			}
		}
	}
}
