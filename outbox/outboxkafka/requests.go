package outboxkafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/fetch"
)

const (
	longPoll       = 2 * time.Second
	requestTimeout = 30 * time.Second
)

// queryBounds returns the partition's first and end offsets, and notes the end for the lag.
func (a *assignment) queryBounds(ctx context.Context) (first, end int64, err error) {
	p, err := a.listOffsets(ctx, kafka.FirstOffsetOf(a.partition), kafka.LastOffsetOf(a.partition))
	if err != nil {
		return 0, 0, err
	}
	if p.FirstOffset < 0 || p.LastOffset < 0 {
		return 0, 0, errors.New("no broker returned the partition's start and end offsets")
	}
	a.noteEnd(p.LastOffset)
	return p.FirstOffset, p.LastOffset, nil
}

// queryStart returns the offset that Options.Start selects between first and end. kafka.LastOffset skips only
// records that are older than the group, so a partition that was added later is read whole.
func (a *assignment) queryStart(ctx context.Context, first, end int64) (int64, error) {
	if a.runner.opt.Start != kafka.LastOffset {
		return first, nil
	}
	since, err := a.runner.consumer.Since(ctx)
	if err != nil {
		return 0, err
	}
	return a.queryOffsetAt(ctx, since, end)
}

// queryOffsetAt returns the offset of the first record that is not older than since, or else the fallback.
func (a *assignment) queryOffsetAt(ctx context.Context, since time.Time, fallback int64) (int64, error) {
	found, err := a.listOffsets(ctx, kafka.TimeOffsetOf(a.partition, since))
	if err != nil {
		return 0, err
	}
	for offset := range found.Offsets {
		if offset >= 0 {
			return offset, nil
		}
	}
	return fallback, nil
}

func (a *assignment) listOffsets(ctx context.Context, requests ...kafka.OffsetRequest) (kafka.PartitionOffsets, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := a.client.ListOffsets(ctx, &kafka.ListOffsetsRequest{Topics: map[string][]kafka.OffsetRequest{a.topic: requests}})
	if err != nil {
		return kafka.PartitionOffsets{}, err
	}
	for _, p := range response.Topics[a.topic] {
		if p.Partition == a.partition {
			return p, p.Error
		}
	}
	return kafka.PartitionOffsets{}, errors.New("no broker returned the partition's offsets")
}

// fetchResult is the answer to one fetch request.
type fetchResult struct {
	records   []kafka.Message
	bytes     int64 // of the records' keys, values and headers
	truncated bool  // further record batches were dropped for lack of room
	end       int64
	batches   []batchStart
	// throttle is set instead of the other fields if a quota makes the client wait.
	throttle time.Duration
}

// requestRecords sends one fetch request. It bypasses kafka.Client.Fetch, which reports a throttled answer as a missing topic.
func (f *fetcher) requestRecords(ctx context.Context, from, maxBytes int64) (fetchResult, error) {
	response, err := send[*fetch.Response](ctx, f.client, longPoll+requestTimeout, &fetch.Request{
		ReplicaID: -1, SessionID: -1, SessionEpoch: -1,
		MaxWaitTime: int32(longPoll.Milliseconds()), MinBytes: 1, MaxBytes: int32(maxBytes),
		Topics: []fetch.RequestTopic{{Topic: f.topic, Partitions: []fetch.RequestPartition{{
			Partition: int32(f.partition), FetchOffset: from, PartitionMaxBytes: int32(maxBytes),
			CurrentLeaderEpoch: -1, LogStartOffset: -1,
		}}}},
	})
	if err != nil {
		return fetchResult{}, fmt.Errorf("fetch: %w", err)
	}
	switch {
	case response.ErrorCode != 0:
		return fetchResult{}, kafka.Error(response.ErrorCode)
	case len(response.Topics) > 0 && len(response.Topics[0].Partitions) > 0:
		return f.decodeRecords(&response.Topics[0].Partitions[0], from)
	case response.ThrottleTimeMs > 0:
		return fetchResult{throttle: time.Duration(response.ThrottleTimeMs) * time.Millisecond}, nil
	}
	return fetchResult{}, errors.New("the broker's answer to a fetch does not include the partition")
}

// decodeRecords copies a response's records from an offset on: one record batch, and further ones within maxBytes.
func (f *fetcher) decodeRecords(p *fetch.ResponsePartition, from int64) (fetchResult, error) {
	if p.ErrorCode != 0 {
		return fetchResult{}, kafka.Error(p.ErrorCode)
	}
	result := fetchResult{end: p.HighWatermark}
	stream, hasBatches := p.RecordSet.Records.(*protocol.RecordStream)
	if !hasBatches && from < result.end {
		// This happens when tiered storage is slow, and does not mean that the offset is empty.
		return result, fmt.Errorf("the broker returned no records from offset %d, although the partition ends at %d", from, result.end)
	}
	if !hasBatches {
		return result, nil
	}
	result.batches = batchStarts(stream)
	for _, recordBatch := range stream.Records {
		if _, isMarker := recordBatch.(*protocol.ControlBatch); isMarker {
			continue
		}
		before := len(result.records)
		size, err := f.appendRecords(&result, recordBatch, from)
		if err != nil {
			return result, err
		}
		if before > 0 && result.bytes+size > f.maxBytes {
			result.records = slices.Clone(result.records[:before]) // frees the dropped records
			result.truncated = true
			break
		}
		result.bytes += size
	}
	return result, nil
}

// appendRecords copies a record batch's records from an offset on, and returns their size.
func (a *assignment) appendRecords(to *fetchResult, recordBatch protocol.RecordReader, from int64) (size int64, err error) {
	for {
		r, err := recordBatch.ReadRecord()
		if errors.Is(err, io.EOF) {
			return size, nil
		}
		if err != nil {
			return 0, err
		}
		key, keyErr := copyBytes(r.Key)
		value, valueErr := copyBytes(r.Value)
		if err := cmp.Or(keyErr, valueErr); err != nil {
			return 0, fmt.Errorf("record at offset %d: %w", r.Offset, err)
		}
		if r.Offset < from { // a record batch is sent whole
			continue
		}
		to.records = append(to.records, kafka.Message{
			Topic: a.topic, Partition: a.partition, Offset: r.Offset, Time: r.Time, Key: key, Value: value, Headers: r.Headers,
		})
		size += int64(len(key) + len(value))
		for _, h := range r.Headers {
			size += int64(len(h.Key) + len(h.Value))
		}
	}
}

// copyBytes copies a key or value out of kafka-go's pages, and releases them. nil is Kafka's null.
func copyBytes(b protocol.Bytes) ([]byte, error) {
	if b == nil {
		return nil, nil
	}
	data := make([]byte, b.Len())
	_, err := io.ReadFull(b, data)
	return data, cmp.Or(err, b.Close())
}
