package outbox

import (
	"context"
	"database/sql"
	"errors"
)

// Bookmark is a Kafka loop's place in a partition, kept in the consumer's database. Kafka expires a group's offsets as it does
// records, so only a bookmark can show that records expired unread. Package outboxkafka keeps bookmarks by itself.
type Bookmark struct {
	Topic     string
	Partition int32
	// Next is the first unfinished offset, or -1 if it is unknown.
	Next int64
	// SampleOffset and SampleChecksum identify a record that was read. Another record at that
	// offset shows that the topic was recreated. SampleOffset is -1 if there is no sample.
	SampleOffset, SampleChecksum int64
}

const (
	readBookmarkSQL = `select coalesce(next_offset, -1), coalesce(sample_offset, -1), coalesce(sample_checksum, 0), coalesce(workers, '{}')::text
  from {schema}consumer_starts` + wherePartition
	writeBookmarkSQL = `insert into {schema}consumer_starts
  (consumer, topic, partition, start_offset, log_offset, tries, next_offset, sample_offset, sample_checksum)
values ($1, $2, $3, -1, -1, 0, $4, $5, $6)
on conflict (consumer, topic, partition) do update set next_offset = excluded.next_offset,
  sample_offset = excluded.sample_offset, sample_checksum = excluded.sample_checksum, updated_at = now()`
)

// OpenPartition returns the bookmark of a newly assigned partition, whose end offset is end. Under
// ConsumerOptions.Concurrent it also starts the partition's crash guard. Call Join first.
func (c *Consumer) OpenPartition(ctx context.Context, topic string, partition int32, end int64) (Bookmark, error) {
	b := Bookmark{Topic: topic, Partition: partition, Next: -1, SampleOffset: -1}
	if !c.keepsBookmarks() {
		return b, nil
	}
	workers := "{}"
	err := c.queryRow(ctx, "read the stored offset", readBookmarkSQL, []any{c.opt.Name, topic, partition},
		&b.Next, &b.SampleOffset, &b.SampleChecksum, &workers)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return b, err
	}
	if !c.guardsWorkers() {
		return b, nil
	}
	key := topicPartition{topic, partition}
	guard, err := newWorkerGuard(c, key, workers, end)
	if err != nil {
		return b, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.workerGuards[key] = guard
	return b, nil
}

// SaveBookmark stores a bookmark. It does nothing with SharedName, or if Join found tables older than version 10.
func (c *Consumer) SaveBookmark(ctx context.Context, b Bookmark) error {
	if !c.keepsBookmarks() {
		return nil
	}
	return c.exec(ctx, "store the offset", writeBookmarkSQL, c.opt.Name, b.Topic, b.Partition, b.Next, b.SampleOffset, b.SampleChecksum)
}

// ClosePartition stores a partition's last bookmark, and records that its handlers ended without a crash.
func (c *Consumer) ClosePartition(ctx context.Context, b Bookmark) error {
	key := topicPartition{b.Topic, b.Partition}
	c.mu.Lock()
	guard := c.workerGuards[key]
	delete(c.workerGuards, key)
	c.mu.Unlock()
	if guard != nil {
		if err := guard.close(ctx, b.Next); err != nil {
			return err
		}
	}
	return c.SaveBookmark(ctx, b)
}

func (c *Consumer) keepsBookmarks() bool { return !c.opt.SharedName && !c.noBookmarks.Load() }

func (c *Consumer) guardsWorkers() bool { return c.opt.Concurrent && c.opt.CrashGuard }
