package relay

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// The initial snapshot is published in chunks. After each one the relay waits until nothing is in flight, and stores the
// reader's bookmark with the ranges of offsets that the chunk has filled. A resumed snapshot's deduplication scan skips
// those ranges. They contain only what their own attempt wrote, so the scan still finds an interrupted chunk and another
// tool's records. The checkpoint's offsets do not move: a relay that starts over needs them.

const (
	// chunkRows is the default of Options.ChunkRows.
	chunkRows = 20_000
	// shortChunks is how much shorter a chunk may be that ends where the overlap begins or ends.
	shortChunks = 20
	// maxRanges bounds the ranges of a partition. A forgotten range is scanned.
	maxRanges = 256
	// chunkPatience is how long a chunk may take to settle before the sink is told that everything waits for it.
	chunkPatience = time.Second
)

// chunks reads an initial snapshot and stores its progress. Only the pump's goroutine uses it.
type chunks struct {
	Initial
	t *term

	progress stored.SnapshotProgress
	resumed  bool
	begun    bool // the term has started
	unsaved  bool // the last write of progress failed

	rows    int  // in the open chunk
	overlap bool // the slot may bring one of them again
}

// openChunks positions the reader after the rows that earlier attempts have settled, or else at the first row.
func (t *term) openChunks(ctx context.Context, rows Initial, left *checkpoint.Checkpoint) (*chunks, error) {
	c := &chunks{Initial: rows, t: t}
	c.progress = stored.SnapshotProgress{SystemID: rows.History().SystemID, Start: uint64(rows.Start())}
	var err error
	if c.progress.KafkaCluster, err = t.kafka.ClusterID(ctx); err != nil {
		return nil, t.sinkError(ctx, err)
	}
	var bookmark string
	earlier := validProgress(left, c.progress.SystemID, c.progress.KafkaCluster)
	if earlier != nil && earlier.Start == c.progress.Start {
		intact, err := t.kafkaReaches(ctx, earlier.Partitions)
		if err != nil {
			return nil, err
		}
		if intact {
			bookmark = earlier.Bookmark
		}
	}
	if c.resumed, err = rows.Seek(ctx, bookmark); err != nil {
		return nil, err
	}
	switch {
	case c.resumed:
		c.progress = *earlier
		t.resumed = earlier
		t.log.Info("snapshot resumed", zap.Uint64("after_rows", earlier.Rows))
	case earlier != nil && earlier.Rows > 0 && earlier.Rows < earlier.Total:
		t.log.Warn("the interrupted snapshot starts over: it has no permanent slot, or the slot, tables, unread rows, topics or routing have changed",
			zap.String("hint", "no action is needed: events that the deduplication scan recognizes are not sent again"))
	}
	c.progress.End = uint64(rows.History().LSN)
	c.progress.Total = c.progress.Rows + rows.Remaining()
	return c, nil
}

// validProgress returns the checkpoint's snapshot progress, or nil if its positions or offsets may be void.
func validProgress(c *checkpoint.Checkpoint, systemID, cluster string) *stored.SnapshotProgress {
	if c == nil || hasLostRecords(c.Gaps) {
		return nil
	}
	if p := stored.ParseSnapshotProgress(c.SnapshotProgress); p != nil && p.SystemID == systemID && p.KafkaCluster == cluster {
		return p
	}
	return nil
}

// hasLostRecords reports whether a gap is of records that Kafka had, whose offsets may be given out again.
func hasLostRecords(gaps []checkpoint.Gap) bool {
	return slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool { return stored.KindOf(g.Reason).WasPublished })
}

// kafkaReaches reports whether the partitions are known to be at least as long as they were.
func (t *term) kafkaReaches(ctx context.Context, partitions []stored.SnapshotPartition) (bool, error) {
	topics := make(map[string]bool)
	for _, p := range partitions {
		topics[p.Topic] = true
	}
	afterAllRecords := time.Date(10000, time.January, 1, 0, 0, 0, 0, time.UTC)
	ends, err := t.kafka.OffsetsSince(ctx, dedup.Since{Time: afterAllRecords, Topics: func(name string) bool { return topics[name] }})
	if _, partial := errors.AsType[*dedup.SkippedError](err); err != nil && !partial {
		return false, t.sinkError(ctx, err)
	}
	return !slices.ContainsFunc(partitions, func(p stored.SnapshotPartition) bool { return ends[partitionOf(p)] < p.End }), nil
}

func partitionOf(p stored.SnapshotPartition) sink.Partition {
	return sink.Partition{Topic: p.Topic, Number: p.Number}
}

// Rows reads a table, and closes a chunk before each row that does not belong to it.
func (c *chunks) Rows(ctx context.Context, table *catalog.Definition, each func([][]byte, *tablescan.Long) error) error {
	if !c.begun {
		c.begun = true
		c.noteEnds() // what the scan has found belongs to no chunk
	}
	size := cmp.Or(c.t.opt.ChunkRows, chunkRows)
	return c.Initial.Rows(ctx, table, func(row [][]byte, long *tablescan.Long) error {
		if c.rows == 0 && c.progress.Rows == 0 && !c.t.checkpointer.Disabled() {
			_ = c.t.saveSnapshotProgress(ctx, c.progress.String()) // status shows the total; save reports a lasting failure
		}
		overlap := c.Overlaps()
		if c.rows >= size || c.rows > size/shortChunks && overlap != c.overlap {
			if err := c.settle(ctx); err != nil {
				return err
			}
			c.save(ctx)
		}
		if err := each(row, long); err != nil {
			return err
		}
		c.rows++
		c.overlap = c.overlap || overlap
		return nil
	})
}

// settle waits until nothing is in flight.
func (c *chunks) settle(ctx context.Context) error {
	brief, cancel := context.WithTimeout(ctx, chunkPatience)
	defer cancel()
	if c.t.awaitSettled(brief) == nil {
		return nil
	}
	c.t.kafka.Settling(true)
	defer c.t.kafka.Settling(false)
	return c.t.awaitSettled(ctx)
}

// save closes the open chunk and stores the progress. Nothing may be in flight. Delivery goes on if that fails (I10).
func (c *chunks) save(ctx context.Context) {
	if c.rows == 0 {
		return
	}
	c.noteEnds()
	c.progress.Rows += uint64(c.rows)
	c.progress.Bookmark = c.Bookmark()
	c.rows = 0
	c.overlap = false
	t := c.t
	if t.checkpointer.Disabled() || t.checkpointer.LossUnwritten(new(t.sink.Status())) {
		c.unsaved = true
		return
	}
	err := t.saveSnapshotProgress(ctx, c.progress.String())
	if err != nil && !c.unsaved && ctx.Err() == nil {
		t.log.Warn("cannot record the snapshot's progress; after an interruption it may start over", zap.Error(err),
			zap.Stringer("hint", problem.If("a column is missing", "run %q as the owner of walpost's tables", walpost.Init)))
	}
	c.unsaved = err != nil
}

// noteEnds moves each partition's end to where it is, and gives the offsets in between to the open chunk if that has rows.
func (c *chunks) noteEnds() {
	ends := c.t.kafka.Ends()
	advance := func(p *stored.SnapshotPartition, end int64) {
		if end > p.End && c.rows > 0 {
			p.Ranges = withRange(p.Ranges, stored.SnapshotRange{From: p.End, To: end, Overlap: c.overlap})
		}
		p.End = max(p.End, end)
	}
	for i, p := range c.progress.Partitions {
		advance(&c.progress.Partitions[i], ends[partitionOf(p)])
		delete(ends, partitionOf(p))
	}
	for at, end := range ends {
		if end > 0 {
			p := stored.SnapshotPartition{Topic: at.Topic, Number: at.Number}
			advance(&p, end)
			c.progress.Partitions = append(c.progress.Partitions, p)
		}
	}
}

// withRange appends a range or extends the last one. At maxRanges it forgets the shortest.
func withRange(ranges []stored.SnapshotRange, next stored.SnapshotRange) []stored.SnapshotRange {
	if n := len(ranges); n > 0 && ranges[n-1].To == next.From && ranges[n-1].Overlap == next.Overlap {
		ranges[n-1].To = next.To
		return ranges
	}
	if len(ranges) >= maxRanges {
		shortest := slices.MinFunc(ranges, func(a, b stored.SnapshotRange) int { return cmp.Compare(a.To-a.From, b.To-b.From) })
		ranges = slices.DeleteFunc(ranges, func(r stored.SnapshotRange) bool { return r == shortest })
	}
	return append(ranges, next)
}

// saveSnapshotProgress stores the progress, or clears it if document is empty.
func (t *term) saveSnapshotProgress(ctx context.Context, document string) error {
	return t.checkpointer.WhileHeld(ctx, t.claim, func() error {
		return continuity.CallStore(ctx, func(ctx context.Context) error { return t.opt.Store.NoteSnapshotProgress(ctx, document) })
	})
}
