package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/segmentio/kafka-go"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// LastValues reads a compacted topic up to its current end and returns the last value of each key that keep
// selects, with nil for a tombstone. Only those values are held in memory. Records of aborted transactions
// count like any other. Requests are repeated as by Retry.
func (c *Client) LastValues(ctx context.Context, topic string, keep func(key []byte) bool) (map[string][]byte, error) {
	var bounds map[Partition]Bounds
	err := c.Retry(ctx, func(call context.Context) (err error) {
		bounds, err = c.topicBounds(call, topic)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read topic %q: %w", topic, err)
	}
	values := make(map[string][]byte)
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(codec.ParallelReads)
	for p, b := range bounds {
		group.Go(func() error {
			found, err := c.lastValuesOf(ctx, p, b, keep)
			if err != nil {
				return fmt.Errorf("read topic %q, partition %d: %w", topic, p.Number, err)
			}
			// A key is in only one partition, unless partitions were added.
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(values, found)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return values, nil
}

func (c *Client) topicBounds(ctx context.Context, topic string) (map[Partition]Bounds, error) {
	cluster, err := c.Metadata(ctx, []string{topic})
	if err != nil {
		return nil, err
	}
	var partitions []Partition
	for _, t := range cluster.Topics {
		switch err := codeError(t.ErrorCode); {
		case errors.Is(err, kafka.UnknownTopicOrPartition):
			return nil, ErrNoTopic
		case err != nil:
			return nil, err
		}
		for _, p := range t.Partitions {
			partitions = append(partitions, Partition{Topic: topic, Number: p.PartitionIndex})
		}
	}
	if len(partitions) == 0 {
		return nil, ErrNoTopic
	}
	return c.AllBounds(ctx, partitions)
}

func (c *Client) lastValuesOf(ctx context.Context, p Partition, b Bounds, keep func(key []byte) bool) (map[string][]byte, error) {
	values := make(map[string][]byte)
	store := func(r *codec.Record) error {
		if r.Marker == codec.NoMarker && r.Key != nil && keep(r.Key) {
			values[string(r.Key)] = bytes.Clone(r.Value)
		}
		return nil
	}
	cur := &Cursor{Partition: p, Leader: b.Leader}
	for from := b.First; from < b.Last; {
		err := c.Retry(ctx, func(call context.Context) error {
			next, err := c.Fetch(call, cur, from, store)
			if err == nil {
				from = next
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return values, nil
}
