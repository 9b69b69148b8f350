package dedup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// Record is a record with its location.
type Record struct {
	codec.Record
	Topic     string
	Partition int32
	Home      bool // the key maps to this partition, with the topic's current number of partitions

	Partitions int // that number
}

// At returns the record's partition.
func (r *Record) At() Partition { return Partition{Topic: r.Topic, Number: r.Partition} }

// ScanOptions say what Scan reads.
type ScanOptions struct {
	Topics   func(name string) bool
	From, To time.Time            // bounds by record timestamp; zero means none
	Offsets  map[Partition]int64  // the earliest offsets to start at; may be nil
	Show     func(done, of int64) // receives the progress in offsets; may be nil

	Partitioner codec.Partitioner // decides Record.Home

	// Skip reports whether to leave out a partition of a topic that has count of them. It may be nil.
	Skip func(p Partition, count int) bool
}

// Span describes what Scan has read of a partition.
type Span struct {
	Cut         bool      // records were removed before the offset at which the scan had to start
	First       time.Time // the timestamp of the first record
	Whole       bool      // the scan started at offset 0
	Count       int       // the topic's number of partitions
	Larger      int64     // records that were skipped because they are too large when decompressed
	Uncommitted int64     // records that were left out because their transaction was aborted or still open
}

const (
	scanParallel   = 2
	scanFetchBytes = 256 << 10 // decompressed, a response takes about ten times as much
)

// Scan reads topics and passes their committed records to each, in every partition's order. each is called
// concurrently for different partitions, and the records are valid until it returns. Unlike a Survey, Scan
// skips no partition: errors are those of client.Client.Retry.
func (r *Reader) Scan(ctx context.Context, opt ScanOptions, each func([]Record) error) (map[Partition]*Span, error) {
	s := &scan{client: r.Client, opt: opt, each: each}
	if err := r.Retry(ctx, s.plan); err != nil {
		return nil, fmt.Errorf("list topics: %w", err)
	}
	unread := make(chan Partition, len(s.ranges))
	for p := range s.ranges {
		unread <- p
	}
	close(unread)
	group, ctx := errgroup.WithContext(ctx)
	for range scanParallel {
		group.Go(func() error {
			f := newFetcher(s.opt.Partitioner)
			for p := range unread {
				if err := s.readPartition(ctx, f, p); err != nil {
					return fmt.Errorf("read topic %q, partition %d: %w", p.Topic, p.Number, err)
				}
			}
			return nil
		})
	}
	return s.spans, group.Wait()
}

// ScanAt returns the records of one fetch from an offset, whether or not they are committed.
func (r *Reader) ScanAt(ctx context.Context, p Partition, offset int64) (list []Record, err error) {
	cursor := &client.Cursor{Partition: p, Leader: -1, Reader: codec.Reader{SkipHeavyBatches: true}}
	err = r.Retry(ctx, func(call context.Context) error {
		list = list[:0]
		_, err := r.Fetch(call, cursor, offset, func(rec *codec.Record) error {
			if rec.Marker == codec.NoMarker {
				list = append(list, Record{Record: *rec, Topic: p.Topic, Partition: p.Number})
			}
			return nil
		})
		return err
	})
	return list, err
}

// scan is one call of Scan.
type scan struct {
	client *client.Client
	opt    ScanOptions
	each   func([]Record) error
	ranges map[Partition]client.Bounds
	spans  map[Partition]*Span

	mu          sync.Mutex
	done, total int64 // offsets
}

// plan determines the partitions and the offsets to read.
func (s *scan) plan(ctx context.Context) error {
	s.spans, s.total = make(map[Partition]*Span), 0
	cluster, err := s.client.Metadata(ctx, nil)
	if err != nil {
		return err
	}
	var partitions []Partition
	for _, t := range cluster.Topics {
		if t.IsInternal || !s.opt.Topics(t.Name) {
			continue
		}
		if err := kafka.Error(t.ErrorCode); err != 0 {
			return fmt.Errorf("topic %q: %w", t.Name, err)
		}
		for _, m := range t.Partitions {
			p := Partition{Topic: t.Name, Number: m.PartitionIndex}
			if s.opt.Skip != nil && s.opt.Skip(p, len(t.Partitions)) {
				continue
			}
			partitions, s.spans[p] = append(partitions, p), &Span{Count: len(t.Partitions)}
		}
	}
	whole, err := s.client.AllBounds(ctx, partitions)
	if err != nil {
		return err
	}
	from, err := s.offsetsAt(ctx, partitions, s.opt.From)
	if err != nil {
		return err
	}
	to, err := s.offsetsAt(ctx, partitions, s.opt.To)
	if err != nil {
		return err
	}
	s.ranges = maps.Clone(whole)
	for p, b := range whole {
		if o, limited := from[p]; limited && o.At < 0 { // no record is that new
			b.First = b.Last
		} else if limited {
			b.First = max(b.First, o.At)
		}
		if o, limited := to[p]; limited && o.At >= 0 {
			b.Last = min(b.Last, o.At)
		}
		b.First = max(b.First, min(s.opt.Offsets[p], b.Last))
		s.ranges[p] = b
		s.spans[p].Cut = whole[p].First > 0 && b.First == whole[p].First
		s.spans[p].Whole = b.First == 0
		s.total += max(b.Last-b.First, 0)
	}
	return nil
}

// offsetsAt returns the partitions' offsets at a time, or nil if the time is zero.
func (s *scan) offsetsAt(ctx context.Context, partitions []Partition, at time.Time) (map[Partition]client.Offset, error) {
	if at.IsZero() {
		return nil, nil
	}
	offsets, err := s.client.ListOffsets(ctx, partitions, max(at.UnixMilli(), 0))
	for p, o := range offsets {
		if o.Err != nil {
			return nil, fmt.Errorf("topic %q, partition %d: %w", p.Topic, p.Number, o.Err)
		}
	}
	return offsets, err
}

func (s *scan) readPartition(ctx context.Context, f *fetcher, p Partition) error {
	b, span := s.ranges[p], s.spans[p]
	f.moveTo(p, b.Leader, span.Count)
	var open openTransactions
	for from := b.First; from < b.Last; {
		next, err := f.fetch(ctx, s.client, from, b.Last)
		if err != nil {
			return err
		}
		span.Larger += f.cursor.Reader.Skipped
		if err := s.yieldCommitted(ctx, f, &open); err != nil {
			return err
		}
		s.advance(min(next, b.Last) - from)
		from = next
	}
	span.Uncommitted += open.count()
	return nil
}

// yieldCommitted yields the fetched records that belong to no transaction, and those of the transactions that they commit.
func (s *scan) yieldCommitted(ctx context.Context, f *fetcher, open *openTransactions) error {
	p := f.cursor.Partition
	if !f.transactional {
		return s.yield(p, f.records)
	}
	var committed []Record
	for i := range f.records {
		r := &f.records[i]
		if !r.Transactional {
			committed = append(committed, *r)
			continue
		}
		if r.Marker == codec.NoMarker {
			open.add(r)
			continue
		}
		switch tx := open.end(r.Producer.ID); {
		case tx == nil:
		case r.Marker == codec.Abort:
			s.spans[p].Uncommitted += tx.count
		case !tx.overflowed:
			committed = append(committed, tx.records...)
		default:
			if err := s.yield(p, committed); err != nil {
				return err
			}
			committed = nil
			if err := s.rereadTransaction(ctx, f, r.Producer.ID, tx.firstOffset, min(r.Offset, s.ranges[p].Last)); err != nil {
				return err
			}
		}
	}
	return s.yield(p, committed)
}

// rereadTransaction yields a committed transaction that was too large to buffer. It lies between the offsets from and end.
func (s *scan) rereadTransaction(ctx context.Context, outer *fetcher, producer, from, end int64) (err error) {
	f := newFetcher(s.opt.Partitioner)
	f.moveTo(outer.cursor.Partition, outer.cursor.Leader, outer.partitions)
	f.cursor.Reader.Filter = func(p codec.Producer) bool { return p.ID == producer }
	for from < end {
		if from, err = f.fetch(ctx, s.client, from, end); err != nil {
			return err
		}
		records := slices.DeleteFunc(f.records, func(r Record) bool { return !r.Transactional || r.Marker != codec.NoMarker })
		if err := s.yield(f.cursor.Partition, records); err != nil {
			return err
		}
	}
	return nil
}

func (s *scan) yield(p Partition, records []Record) error {
	if span := s.spans[p]; len(records) > 0 && span.First.IsZero() {
		span.First = records[0].Time
	}
	return s.each(records)
}

func (s *scan) advance(offsets int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done += offsets; s.opt.Show != nil {
		s.opt.Show(s.done, s.total)
	}
}

// fetcher holds one response at a time, and reuses its buffers from partition to partition.
type fetcher struct {
	cursor        client.Cursor
	partitioner   codec.Partitioner
	partitions    int      // of the topic
	records       []Record // including transaction markers
	transactional bool     // true if any of the records is
}

func newFetcher(partitioner codec.Partitioner) *fetcher {
	return &fetcher{partitioner: partitioner, cursor: client.Cursor{MaxBytes: scanFetchBytes, Reader: codec.Reader{SkipHeavyBatches: true}}}
}

func (f *fetcher) moveTo(p Partition, leader int32, partitions int) {
	clear(f.records[:cap(f.records)]) // they may refer to a huge response
	f.cursor.Reader.Reset()
	f.cursor.Partition, f.cursor.Leader, f.partitions = p, leader, partitions
}

// fetch replaces f.records by one response's records below end, and its markers. It returns the offset at which to continue.
func (f *fetcher) fetch(ctx context.Context, c *client.Client, from, end int64) (next int64, err error) {
	p := f.cursor.Partition
	err = c.Retry(ctx, func(call context.Context) (err error) {
		f.records, f.transactional = f.records[:0], false
		next, err = c.Fetch(call, &f.cursor, from, func(r *codec.Record) error {
			if r.Offset < end || r.Marker != codec.NoMarker {
				f.records = append(f.records, Record{Record: *r, Topic: p.Topic, Partition: p.Number, Home: f.partitioner.Partition(r.Key, f.partitions) == p.Number, Partitions: f.partitions})
				f.transactional = f.transactional || r.Transactional
			}
			return nil
		})
		return err
	})
	return next, err
}
