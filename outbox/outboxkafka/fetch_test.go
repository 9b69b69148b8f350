package outboxkafka

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/fetch"
)

// TestFetchCountsDecompressedBytes reads an uncompressed backlog, which lets the requests grow, and then a compressed one.
func TestFetchCountsDecompressedBytes(t *testing.T) {
	t.Parallel()
	const valueBytes, maxBytes, batches = 2000, 16 << 10, 12
	r := setup(t, 4)
	for partition, codec := range []kafka.Compression{kafka.Gzip, kafka.Snappy, kafka.Lz4, kafka.Zstd} {
		record := kafka.Message{Partition: partition, Value: make([]byte, valueBytes)}
		for _, r.compression = range []kafka.Compression{0, codec} {
			for range batches {
				r.publish(record, record)
			}
		}
		a, _, _ := scripted(t, Options{}, nil)
		a.client = r.client
		a.topic = r.topic
		a.partition = partition
		f := &fetcher{assignment: a, maxBytes: maxBytes, requestBytes: minFetch, sample: noSample}
		var largestRequest int64
		for f.next < 4*batches {
			b, err := f.fetchBatch(t.Context())
			if err != nil || len(b.records)*valueBytes > maxBytes || b.next != f.next+int64(len(b.records)) {
				t.Fatalf("%v: got %d records from offset %d to %d: %v", codec, len(b.records), f.next, b.next, err)
			}
			f.next = b.next
			largestRequest = max(largestRequest, f.requestBytes)
		}
		if largestRequest != maxBytes || f.requestBytes >= maxBytes {
			t.Errorf("%v: the requests grew to %d bytes, and ended at %d", codec, largestRequest, f.requestBytes)
		}
	}
}

// endlessBacklog is a partition that answers each fetch with one record.
type endlessBacklog struct {
	valueBytes int
	fetches    atomic.Int64
}

func (e *endlessBacklog) RoundTrip(context.Context, net.Addr, kafka.Request) (kafka.Response, error) {
	records := protocol.NewRecordReader(protocol.Record{Offset: e.fetches.Add(1) - 1, Value: protocol.NewBytes(make([]byte, e.valueBytes))})
	return &fetch.Response{Topics: []fetch.ResponseTopic{{Partitions: []fetch.ResponsePartition{{
		HighWatermark: 1000,
		RecordSet:     protocol.RecordSet{Records: &protocol.RecordStream{Records: []protocol.RecordReader{records}}},
	}}}}}, nil
}

func TestOversizedBatchStopsPrefetching(t *testing.T) {
	t.Parallel()
	for valueBytes, want := range map[int]int64{minFetch: 2, 3 * minFetch: 1} {
		synctest.Test(t, func(t *testing.T) {
			broker := &endlessBacklog{valueBytes: valueBytes}
			a, _, _ := scripted(t, Options{}, nil)
			a.client = &kafka.Client{Transport: broker}
			batches := make(chan batch)
			go (&fetcher{assignment: a, maxBytes: minFetch, sample: noSample}).run(t.Context(), batches)
			<-batches
			synctest.Wait()
			if got := broker.fetches.Load(); got != want {
				t.Errorf("%d fetches while a batch of %d bytes is processed, want %d", got, valueBytes, want)
			}
		})
	}
}
