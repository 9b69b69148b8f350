// Package kafkawire holds the parts of the Kafka protocol, and the adapters to kafka-go,
// that need none of the sink's state:
//
//   - topicids.go and group.go send requests that kafka-go lacks or encodes incorrectly.
//   - responsetimeout.go and transport.go adapt timeouts to slow brokers.
//
// Record batches are in package codec.
package kafkawire
