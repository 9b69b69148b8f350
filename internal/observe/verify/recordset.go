package verify

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
)

// recordSet is Kafka's side of the inventory.
type recordSet struct {
	summarizer *summarizer
	topics     *numbering[string]
	rowTopics  int // rows are routed to the topics with a lower number
	partitions numbering[dedup.Partition]
	spans      spans                    // of the first scan
	truncated  map[dedup.Partition]bool // partitions that have removed old records, perhaps from before the window
	unread     []dedup.ScanOptions      // the periods after and before the window, until readMore scans them

	mu      sync.Mutex       // guards the rest during a scan
	entries *sorter          // by id
	foreign sample           // records without an id that are findings
	history history          // of the foreign records
	ignored map[string]int64 // see Report.Other
}

// position is where a record is in Kafka.
type position struct {
	dedup.Partition
	offset int64
}

// readRecords summarizes the records of the window and its margins. It starts at the oldest row if that is earlier.
func readRecords(ctx context.Context, z *summarizer, topics *numbering[string], rows *rowSet, start firstStart) (_ *recordSet, err error) {
	opt, w, oldestRow := z.opt, z.window, rows.oldest
	if z.backfills, err = checkpoint.FilledGaps(ctx, opt.Conn, opt.Slot); err != nil && !pg.IsMissingTable(err) {
		return nil, err
	}
	s := &recordSet{
		summarizer: z, topics: topics, rowTopics: len(topics.values), truncated: make(map[dedup.Partition]bool),
		entries: newSorter(opt.TempDir, byID), history: history{start: start}, ignored: make(map[string]int64),
	}
	defer s.entries.closeOnError(&err)
	scan := dedup.ScanOptions{Topics: s.mayHoldEvents, Show: func(done, of int64) { opt.Show("records read", done, of) }}
	// A scan stops at the first record with a later timestamp, which any producer can choose. So an end in the future is not used.
	if end := w.to.Add(opt.Margin); opt.Timed && !w.to.IsZero() && end.Before(time.Now()) {
		scan.To = end
		s.unread = append(s.unread, dedup.ScanOptions{From: end})
	}
	if opt.Timed && !w.from.IsZero() {
		scan.From = w.from.Add(-opt.Margin)
		if !oldestRow.IsZero() && oldestRow.Before(w.from) {
			scan.From = oldestRow.Add(-opt.Margin)
		}
		s.unread = append(s.unread, dedup.ScanOptions{To: scan.From})
	}
	s.spans, err = s.scan(ctx, scan, func(e *entry) bool { return opt.Partition == "" || rows.ids.mayHave(&entry{id: e.id}) })
	return s, err
}

// complete reports whether the topics have been scanned from start to end.
func (s *recordSet) complete() bool { return len(s.unread) == 0 }

// readMore scans the next unread period for the sought events, and for those of some hours of the ledger.
func (s *recordSet) readMore(ctx context.Context, sought eventFilter, hours map[uint32]bool) error {
	topics := make(map[string]bool)
	for number := range sought.topics {
		topics[s.topics.values[number]] = true
	}
	scan := s.unread[0]
	s.unread = s.unread[1:]
	scan.Topics = func(name string) bool { return topics[name] || len(hours) > 0 && s.mayHoldEvents(name) }
	scan.Show = func(done, of int64) { s.summarizer.opt.Show("records read beyond the window", done, of) }
	_, err := s.scan(ctx, scan, func(e *entry) bool { return e.is(inWindow) || hours[e.hour] || sought.mayHave(e) })
	return err
}

func (s *recordSet) mayHoldEvents(topic string) bool {
	selects := s.summarizer.opt.Topics
	return s.topics.has(topic) || selects != nil && selects(topic)
}

func (s *recordSet) position(at place) position {
	return position{s.partitions.values[at.container()], at.offset()}
}

// scan adds the wanted records. Kafka delivers batches concurrently, each from one partition.
func (s *recordSet) scan(ctx context.Context, scan dedup.ScanOptions, wanted func(*entry) bool) (spans, error) {
	z := s.summarizer
	scan.Partitioner = z.opt.Partitioner
	buffers := sync.Pool{New: func() any { return new([]entry) }}
	scanned, err := z.opt.Kafka.Scan(ctx, scan, func(batch []dedup.Record) error {
		if len(batch) == 0 {
			return nil
		}
		partition := int(s.partitions.number(batch[0].At()))
		topic := s.topics.number(batch[0].Topic)
		buffer := buffers.Get().(*[]entry)
		defer buffers.Put(buffer)
		*buffer = slices.Grow(*buffer, len(batch))
		entries := *buffer
		var reloaded bool
		for i := range batch {
			rec := &batch[i]
			extended := append(entries, entry{at: newPlace(partition, rec.Offset), topic: topic})
			switch e := &extended[len(entries)]; {
			case !z.summarize(e, rec):
				s.addWithoutID(rec, topic)
			case wanted(e):
				if err := z.checkReplay(ctx, e, rec, &reloaded); err != nil {
					return pg.Describe(err)
				}
				entries = extended
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.entries.add(entries...)
	})
	if err != nil {
		return nil, err
	}
	for p, span := range scanned {
		s.truncated[p] = s.truncated[p] || span.Cut
		if span.Larger > 0 {
			s.ignored["records that are too large when decompressed"] += span.Larger
		}
		if span.Uncommitted > 0 {
			s.ignored["records of aborted or open Kafka transactions"] += span.Uncommitted
		}
	}
	return scanned, s.entries.finish()
}

// addWithoutID counts a record that is not an event. It is a finding in a topic that is reserved for the rows' events,
// unless it is a tombstone, with which an operator deletes a key from a compacted topic.
func (s *recordSet) addWithoutID(rec *dedup.Record, topic uint16) {
	if !s.summarizer.window.contains(rec.Time) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	opt := s.summarizer.opt
	reserved := !opt.Shared && !opt.Beside && int(topic) < s.rowTopics
	if !reserved || rec.Value == nil {
		s.ignored["records without an id"]++
		return
	}
	s.history.add(Unknown, rec.Time)
	s.foreign.add(Finding{Kind: Unknown, Topic: rec.Topic, Partition: rec.Partition, Offset: rec.Offset, Key: shortened(rec.Key), Time: rec.Time}, opt.Limit)
}
