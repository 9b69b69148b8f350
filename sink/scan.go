package sink

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// Scanned is a record as it lies in Kafka.
type Scanned struct {
	Record
	Offset int64
	// Home says that it is in the partition that the topic, as it is now, has for its key.
	Home bool
}

func scanned(p Partition, r *codec.Record) *Scanned {
	s := &Scanned{Record: Record{Topic: p.Topic, Partition: p.Number, Key: r.Key, Value: r.Value, Time: r.Time}, Offset: r.Offset}
	s.Headers = slices.Grow(s.Headers, len(r.Headers))
	for _, h := range r.Headers {
		s.Headers = append(s.Headers, Header(h))
	}
	return s
}

// writer says who wrote a record.
type writer struct {
	Producer
	offset        int64
	transactional bool
	marker        codec.Marker
}

func writerOf(r *codec.Record) writer {
	return writer{Producer(r.Producer), r.Offset, r.Transactional, r.Marker}
}

// ScanOptions say what to read.
type ScanOptions struct {
	Topics func(name string) bool
	// From and To bound it by the records' timestamps; zero: not at all.
	From, To time.Time
	// Offsets are where to begin in these partitions, at the earliest; may be nil.
	Offsets map[Partition]int64
	// Show tells how many offsets are done with; may be nil.
	Show func(done, of int64)
}

// Span is what there was to read of a partition.
type Span struct {
	// Cut says that older records were removed from where the reading had to begin, and First
	// is the time of the first one that is left.
	Cut   bool
	First time.Time
	// Whole says that the reading began at the first offset that the partition ever had.
	Whole bool
	Count int // of partitions that the topic has
	// Larger is how many records were skipped, because they become too large when they are unpacked.
	Larger int64
	// Uncommitted is how many were left out, because their transaction was aborted, or had not ended.
	Uncommitted int64
}

// At is where the record is.
func (s *Scanned) At() Partition { return Partition{s.Topic, s.Partition} }

// clone is a copy that shares nothing.
func (s *Scanned) clone() *Scanned {
	c := *s
	c.Key, c.Value, c.Headers = bytes.Clone(s.Key), bytes.Clone(s.Value), slices.Clone(s.Headers)
	for i := range c.Headers {
		c.Headers[i].Value = bytes.Clone(c.Headers[i].Value)
	}
	return &c
}

// Scan reads so many partitions at once, and so many bytes of each. Unpacked, the records take ten times that.
const (
	scanParallel = 2
	scanBytes    = 256 << 10
)

// mostOpen is the memory for the records of a partition's open transactions. What has no room is read again if it is committed.
const mostOpen = 8 << 20

// Scan reads topics, and hands over their records, some at a time and each partition in its
// order. What a transaction has not committed is left out. It is called from several goroutines,
// for different partitions; the records are good until it returns. After passing failures it
// tries again; where they last, its error is a StalledError.
func (k *Kafka) Scan(ctx context.Context, opt ScanOptions, each func([]Scanned) error) (map[Partition]*Span, error) {
	defer k.disconnect()
	s := &scan{topicReader: topicReader{k: k}, opt: opt, each: each, spans: make(map[Partition]*Span)}
	ranges, err := s.ranges(ctx)
	if err != nil {
		return nil, fmt.Errorf("look for the topics: %w", err)
	}
	group, ctx := errgroup.WithContext(ctx)
	unread := make(chan Partition, len(ranges))
	for p := range ranges {
		unread <- p
	}
	close(unread)
	for range scanParallel {
		group.Go(func() error {
			r := new(scanner)
			for p := range unread {
				r = newScanner(p, ranges[p].Leader, scanBytes).withMemoryOf(r)
				if err := s.partition(ctx, r, ranges[p]); err != nil {
					return fmt.Errorf("read topic %q, partition %d: %w", p.Topic, p.Number, err)
				}
			}
			return nil
		})
	}
	return s.spans, group.Wait()
}

// ScanAt gives the records of a partition from an offset on, as many as one answer of Kafka has.
func (k *Kafka) ScanAt(ctx context.Context, p Partition, offset int64) ([]Scanned, error) {
	defer k.disconnect()
	l := &topicReader{k: k}
	r := newScanner(p, -1, 0)
	err := l.again(ctx, func(call context.Context) error {
		r.begin()
		_, err := k.client.Fetch(call, &r.Cursor, offset, func(rec *codec.Record) error {
			if rec.Marker == codec.NoMarker {
				r.list = append(r.list, *scanned(p, rec))
			}
			return nil
		})
		return err
	})
	return r.list, err
}

type scan struct {
	topicReader
	opt  ScanOptions
	each func([]Scanned) error

	mu       sync.Mutex
	spans    map[Partition]*Span
	done, of int64
}

// ranges finds out where to read.
func (s *scan) ranges(ctx context.Context) (map[Partition]client.Bounds, error) {
	found := make(map[Partition]client.Bounds)
	return found, s.again(ctx, func(call context.Context) error {
		clear(found)
		clear(s.spans)
		s.of = 0
		cluster, err := s.k.client.Metadata(call, nil)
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
			for _, p := range t.Partitions {
				at := Partition{t.Name, p.PartitionIndex}
				partitions = append(partitions, at)
				s.spans[at] = &Span{Count: len(t.Partitions)}
			}
		}
		all, err := s.k.client.AllBounds(call, client.Partitions(partitions))
		if err != nil {
			return err
		}
		for p, b := range all {
			found[p] = b
		}
		// From and To take some of that away.
		for _, limit := range []struct {
			at  time.Time
			cut func(b *client.Bounds, at int64)
		}{
			{s.opt.From, func(b *client.Bounds, at int64) { b.First = max(b.First, at) }},
			{s.opt.To, func(b *client.Bounds, at int64) { b.Last = min(b.Last, at) }},
		} {
			if limit.at.IsZero() {
				continue
			}
			offsets, err := s.k.client.ListOffsets(call, client.Partitions(partitions), max(limit.at.UnixMilli(), 0))
			if err != nil {
				return err
			}
			for p, o := range offsets {
				b := found[p]
				switch {
				case o.Err != nil:
					return fmt.Errorf("topic %q, partition %d: %w", p.Topic, p.Number, o.Err)
				case o.At >= 0:
					limit.cut(&b, o.At)
				case limit.at == s.opt.From: // no record is as new
					b.First = b.Last
				}
				found[p] = b
			}
		}
		for p, b := range found {
			b.First = max(b.First, min(s.opt.Offsets[p], b.Last))
			found[p] = b
			s.spans[p].Cut = all[p].First > 0 && b.First == all[p].First
			s.spans[p].Whole = b.First == 0
			s.of += max(b.Last-b.First, 0)
		}
		return nil
	})
}

func (s *scan) partition(ctx context.Context, r *scanner, b client.Bounds) error {
	span := s.spans[r.Partition]
	for from := b.First; from < b.Last; {
		next, err := s.answer(ctx, r, from, b.Last)
		if err != nil {
			return err
		}
		span.Larger += r.Reader.Skipped
		if err := s.settle(ctx, r, b.Last); err != nil {
			return err
		}
		s.progress(min(next, b.Last) - from)
		from = next
	}
	for _, t := range r.open {
		span.Uncommitted += t.count
	}
	return nil
}

// answer lets the scanner see what one answer has: the records below end, and the ends of transactions.
func (s *scan) answer(ctx context.Context, r *scanner, from, end int64) (next int64, err error) {
	partitions := s.spans[r.Partition].Count
	err = s.again(ctx, func(call context.Context) (err error) {
		r.begin()
		next, err = s.k.client.Fetch(call, &r.Cursor, from, func(rec *codec.Record) error {
			if rec.Marker != codec.NoMarker || rec.Offset < end {
				r.see(writerOf(rec), scanned(r.Partition, rec), partitions)
			}
			return nil
		})
		return err
	})
	return next, err
}

func (s *scan) handOver(p Partition, list []Scanned) error {
	if span := s.spans[p]; len(list) > 0 && span.First.IsZero() {
		span.First = list[0].Time
	}
	return s.each(list)
}

// settle hands over the records of an answer that are committed, and those of before that are now.
func (s *scan) settle(ctx context.Context, r *scanner, end int64) error {
	if !slices.ContainsFunc(r.writers, func(w writer) bool { return w.transactional }) {
		return s.handOver(r.Partition, r.list)
	}
	var list []Scanned
	for i, w := range r.writers {
		if !w.transactional {
			list = append(list, r.list[i])
			continue
		}
		if w.marker == codec.NoMarker {
			r.hold(w.ID, &r.list[i])
			continue
		}
		t := r.open[w.ID]
		if t == nil {
			continue
		}
		delete(r.open, w.ID)
		r.held -= t.takes
		switch {
		case w.marker == codec.Abort:
			s.spans[r.Partition].Uncommitted += t.count
		case !t.dropped:
			list = append(list, t.records...)
		default:
			if err := s.handOver(r.Partition, list); err != nil {
				return err
			}
			list = nil
			if err := s.readAgain(ctx, r, w.ID, t.first, min(w.offset, end)); err != nil {
				return err
			}
		}
	}
	return s.handOver(r.Partition, list)
}

// readAgain hands over the records of a producer's committed transaction, which lies between these offsets.
func (s *scan) readAgain(ctx context.Context, of *scanner, producer, from, end int64) (err error) {
	r := newScanner(of.Partition, of.Leader, scanBytes)
	r.Reader.Filter = func(p codec.Producer) bool { return p.ID == producer }
	for from < end {
		if from, err = s.answer(ctx, r, from, end); err != nil {
			return err
		}
		list := r.list[:0]
		for i, w := range r.writers {
			if w.transactional && w.marker == codec.NoMarker {
				list = append(list, r.list[i])
			}
		}
		if err := s.handOver(r.Partition, list); err != nil {
			return err
		}
	}
	return nil
}

func (s *scan) progress(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done += n; s.opt.Show != nil {
		s.opt.Show(s.done, s.of)
	}
}

// scanner reads one partition.
type scanner struct {
	client.Cursor
	list    []Scanned
	writers []writer
	open    map[int64]*openTransaction // by producer id
	held    int                        // memory that their records take
}

func newScanner(p Partition, leader, most int32) *scanner {
	return &scanner{Cursor: client.Cursor{Partition: p, Leader: leader, MaxBytes: most, Reader: codec.Reader{SkipHeavyBatches: true}}, open: make(map[int64]*openTransaction)}
}

// withMemoryOf takes the buffers of a scanner that has ended.
func (r *scanner) withMemoryOf(old *scanner) *scanner {
	r.Buffer, r.list, r.writers, r.Reader = old.Buffer, old.list, old.writers, old.Reader
	clear(r.list[:cap(r.list)]) // these may refer to a huge answer
	r.Reader.Reset()
	r.Reader.SkipHeavyBatches = true
	return r
}

// openTransaction is one that has not ended.
type openTransaction struct {
	first, count int64 // offset of its first record, and how many it has
	records      []Scanned
	takes        int  // memory
	dropped      bool // there was no room for its records
}

// begin forgets what an answer that broke off has brought.
func (r *scanner) begin() { r.list, r.writers = r.list[:0], r.writers[:0] }

func (r *scanner) see(w writer, rec *Scanned, partitions int) {
	r.writers = append(r.writers, w)
	if w.marker != codec.NoMarker {
		r.list = append(r.list, Scanned{})
		return
	}
	rec.Home = codec.PartitionOf(rec.Key, partitions) == r.Number
	r.list = append(r.list, *rec)
}

// hold keeps a record until its transaction ends. Where there is no room, it keeps none of this transaction.
func (r *scanner) hold(producer int64, s *Scanned) {
	t := r.open[producer]
	if t == nil {
		t = &openTransaction{first: s.Offset}
		r.open[producer] = t
	}
	if t.count++; t.dropped {
		return
	}
	takes := codec.RecordOverhead + len(s.Key) + len(s.Value)
	for _, h := range s.Headers {
		takes += codec.HeaderOverhead + len(h.Name) + len(h.Value)
	}
	if r.held+takes > mostOpen {
		r.held -= t.takes
		t.records, t.takes, t.dropped = nil, 0, true
		return
	}
	t.records, t.takes, r.held = append(t.records, *s.clone()), t.takes+takes, r.held+takes
}
