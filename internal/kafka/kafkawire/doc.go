// Package kafkawire holds the parts of the Kafka protocol, and the adapters to kafka-go,
// that need none of the sink's state:
//
//   - input.go reads the protocol's primitive types.
//   - decompress.go decompresses record batches within a memory limit.
//   - topicids.go and group.go send requests that kafka-go lacks or encodes incorrectly.
//   - responsetimeout.go and transport.go adapt timeouts to slow brokers.
//
// Record batches are encoded and decoded in package sink, which works directly on its
// own queues and record types.
package kafkawire
