package sink

import (
	"strings"
	"sync/atomic"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/kafkawire"
)

// kafkaClient is the part of Kafka that sends requests: its options, connections and timeouts.
// Its methods need neither Run nor Kafka.mu.
type kafkaClient struct {
	opt             Options
	log             *zap.Logger
	observer        Observer
	timing          timing
	client          *kafka.Client // of Kafka as it is now
	transport       *connections  // the library's own
	freezes         *freezes
	responseTimeout *kafkawire.ResponseTimeout // to all requests but those with records
	runEnded        atomic.Bool                // Run has returned
}

// String names the brokers; it holds no credentials.
func (k *kafkaClient) String() string { return "kafka " + strings.Join(k.opt.Brokers, ",") }

// disconnect closes the connections if Run has ended. Methods that ask Kafka beside Run
// defer it: their requests may open connections after Run has closed its own.
func (k *kafkaClient) disconnect() {
	if k.runEnded.Load() {
		k.transport.CloseIdleConnections()
	}
}

// CloseIdle ends the connections of a Kafka that was asked, and does not Run.
func (k *kafkaClient) CloseIdle() { k.transport.CloseIdleConnections() }
