package outbox

import (
	"context"
	"time"
)

// Bookmark is a Kafka loop's place in a partition, kept in the consumer's database. Kafka expires a group's offsets as it does
// records, so only a bookmark can show that records expired unread. After a restore, only the bookmark has gone
// back with the effects. Package outboxkafka keeps bookmarks by itself.
type Bookmark struct {
	Topic     string
	Partition int32
	// Next is the first unfinished offset, or -1 if it is unknown.
	Next int64
	// SampleOffset and SampleChecksum identify a record that was read. Another record at that
	// offset shows that the topic was recreated. SampleOffset is -1 if there is no sample.
	SampleOffset, SampleChecksum int64
	// FirstOffset and FirstChecksum identify the first record that was read, if the loop began after the partition's start.
	// The consumer cannot deduplicate earlier records. FirstChecksum is 0 until that record has been read.
	// FirstOffset is 0 if there is no such record, and -1 if it cannot be stored, as in tables older than version 13.
	FirstOffset, FirstChecksum int64
	// Late is true if the partition's first bookmark was above offset 0. Unless FirstVersion is set, the consumer then
	// returns ErrGap for an event that would wait for version 1, and for any versioned event while it has no position.
	// Tables older than version 14 do not store it.
	Late bool
}

const (
	// readBookmarkSQL always returns a row. It reads the columns of versions 13 and 14 through JSON, because the tables
	// may lack them, also after a restore while the consumer runs.
	readBookmarkSQL = `select coalesce(next_offset, -1), coalesce(sample_offset, -1), coalesce(sample_checksum, 0),
  case when columns -> 'first_offset' is null then -1 else coalesce((columns ->> 'first_offset')::bigint, 0) end,
  coalesce((columns ->> 'first_checksum')::bigint, 0), coalesce(workers, '{}')::text,
  case when columns -> 'began_late' is not null then (columns ->> 'began_late')::boolean is true end
  from (select) one left join {schema}consumer_starts s on consumer = $1 and topic = $2 and partition = $3,
       to_jsonb(jsonb_populate_record(s, '{}')) columns`
	lockBookmarkSQL  = `select coalesce((select next_offset from {schema}consumer_starts` + wherePartition + ` for update), -1)`
	writeBookmarkSQL = `insert into {schema}consumer_starts
  (consumer, topic, partition, start_offset, log_offset, tries, next_offset, sample_offset, sample_checksum, first_offset, first_checksum)
values ($1, $2, $3, -1, -1, 0, $4, $5, $6, $7, $8)` + updateBookmarkSQL + `, first_offset = excluded.first_offset, first_checksum = excluded.first_checksum`
	// writeOldBookmarkSQL is writeBookmarkSQL for tables older than version 13.
	writeOldBookmarkSQL = `insert into {schema}consumer_starts
  (consumer, topic, partition, start_offset, log_offset, tries, next_offset, sample_offset, sample_checksum)
values ($1, $2, $3, -1, -1, 0, $4, $5, $6)` + updateBookmarkSQL
	updateBookmarkSQL = `
on conflict (consumer, topic, partition) do update set next_offset = excluded.next_offset,
  sample_offset = excluded.sample_offset, sample_checksum = excluded.sample_checksum, updated_at = now()`
	// unreadSinceSQL relies on the crash guard, which writes a row at a partition's first message, also in tables without bookmarks.
	unreadSinceSQL = `select max(since) from {schema}consumer_groups
 where consumer = $1 and not exists (select from {schema}consumer_starts` + wherePartition + `)`
)

// OpenPartition returns the bookmark of a newly assigned partition, whose end offset is end. Under
// ConsumerOptions.Concurrent it also starts the partition's crash guard. Call Join first.
func (c *Consumer) OpenPartition(ctx context.Context, topic string, partition int32, end int64) (Bookmark, error) {
	b := Bookmark{Topic: topic, Partition: partition, Next: -1, SampleOffset: -1, FirstOffset: -1}
	if !c.keepsBookmarks() {
		return b, nil
	}
	var workers string
	var late *bool
	pin := c.pin.Load()
	err := c.inTx(ctx, "read the stored offset", func(tx transaction) error {
		if err := pin.check(ctx, tx); err != nil {
			return err
		}
		row := tx.queryRow(ctx, c.sql.fill(readBookmarkSQL), c.opt.Name, topic, partition)
		return row.Scan(&b.Next, &b.SampleOffset, &b.SampleChecksum, &b.FirstOffset, &b.FirstChecksum, &workers, &late)
	})
	if err != nil {
		return b, err
	}
	c.hasFirstColumns.Store(b.FirstOffset >= 0)
	key := topicPartition{topic, partition}
	pin.noteOffset(key, b.Next)
	c.noteLate(key, late)
	b.Late = valueOrZero(late)
	if !c.guardsWorkers() {
		return b, nil
	}
	guard, err := newWorkerGuard(c, key, workers, end)
	if err != nil {
		return b, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.workerGuards[key] = guard
	return b, nil
}

// UnreadSince returns the time of [Consumer.Since] if the database has neither a bookmark nor a crash guard's record
// of the partition. It returns the zero time otherwise, or if the consumer keeps no bookmarks.
func (c *Consumer) UnreadSince(ctx context.Context, topic string, partition int32) (time.Time, error) {
	if !c.keepsBookmarks() {
		return time.Time{}, nil
	}
	var since *time.Time
	err := c.queryRow(ctx, "check whether the partition was read", unreadSinceSQL, []any{c.opt.Name, topic, partition}, &since)
	return valueOrZero(since), err
}

// SaveBookmark stores a bookmark. It does nothing with SharedName, or if Join found tables older than version 10.
// Under PinServer, and to store FirstOffset and Late, the partition must be open.
func (c *Consumer) SaveBookmark(ctx context.Context, b Bookmark) error {
	if !c.keepsBookmarks() {
		return nil
	}
	pin := c.pin.Load()
	err := c.inTx(ctx, "store the offset", func(tx transaction) error {
		if err := c.compareBookmark(ctx, tx, pin, b); err != nil {
			return err
		}
		if err := c.writeBookmark(ctx, tx, b); err != nil {
			return err
		}
		return c.saveLate(ctx, tx, b)
	})
	if err != nil {
		return err
	}
	key := topicPartition{b.Topic, b.Partition}
	pin.noteOffset(key, b.Next)
	if c.storedLate(key) != nil {
		c.noteLate(key, &b.Late)
	}
	return nil
}

func (c *Consumer) writeBookmark(ctx context.Context, tx transaction, b Bookmark) error {
	args := []any{c.opt.Name, b.Topic, b.Partition, b.Next, b.SampleOffset, b.SampleChecksum}
	if !c.hasFirstColumns.Load() || b.FirstOffset < 0 {
		return tx.exec(ctx, c.sql.fill(writeOldBookmarkSQL), args...)
	}
	return tx.exec(ctx, c.sql.fill(writeBookmarkSQL), append(args, b.FirstOffset, b.FirstChecksum)...)
}

// compareBookmark locks the bookmark that b is to replace, and verifies that bookmark and its server against the pin.
func (c *Consumer) compareBookmark(ctx context.Context, tx transaction, pin *serverPin, b Bookmark) error {
	if pin == nil {
		return nil
	}
	var stored int64
	queries := []rowQuery{{c.sql.fill(lockBookmarkSQL), []any{c.opt.Name, b.Topic, b.Partition}, []any{&stored}}}
	server := pin.addIdentity(queries)
	if err := tx.queryBatch(ctx, queries); err != nil {
		return err
	}
	if err := pin.verify(*server); err != nil {
		return err
	}
	return pin.verifyOffset(topicPartition{b.Topic, b.Partition}, stored, b.Next)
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
