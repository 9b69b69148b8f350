package dedup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// DefaultMaxEvents is the usual TailOptions.MaxEvents. An index of that size takes about 70 MB, and up to three times
// as much with SchemaIDs.
const DefaultMaxEvents = 2_000_000

// TailOptions say which records a deduplication scan counts as delivered (I11).
//
// Producers are identified by id alone. A restored database does not know the epochs of later relays, and what a
// clone of it wrote under the same id is the same event.
type TailOptions struct {
	MaxEvents int                // the scan stops when it has found this many
	Trusted   map[int64]bool     // the producers whose events count; if empty, all do
	Inherited map[Partition]bool // partitions that another tool wrote before, in which all producers count
	Own       map[int64]bool     // the producers that certainly belong to this installation
	// Takeover marks the scan of a starting relay. It finds an anchor for each partition.
	Takeover bool
	// AwaitReplicas waits for the records that are not yet replicated, because they may be a predecessor's. It queries
	// client.LogEnd, which ordinary clients do not.
	AwaitReplicas bool
	// IgnoreTraces matches the records of other producers than Own without their trace headers.
	IgnoreTraces bool
	// SchemaIDs lets an event match a copy that differs only in these ids.
	SchemaIDs codec.SchemaIDs
	// VaryingIDs are the schema ids that OwnEvent.Stable leaves out.
	VaryingIDs codec.SchemaIDs
	// Skip are ascending half-open ranges of offsets that are not read.
	Skip map[Partition][][2]int64
	// Writes are records that the partitions must still have, each below the offset at which the scan begins.
	Writes map[Partition]Write
	// OnOwnEvent sees the events of Own producers, concurrently and possibly more than once. It may be nil.
	OnOwnEvent func(Partition, *codec.Record)

	sought *Index // if set, events are taken from it instead of being added to Tail.Index
}

// unknownProducer is the producer id of a record from a writer without idempotence, and of every record from a broker
// that does not return the ids. Such a record may be this installation's.
const unknownProducer = -1

// trusts reports whether a producer's record counts as delivered if its content is an event's.
func (o *TailOptions) trusts(p Partition, producer int64) bool {
	return producer == unknownProducer || o.selects(p, producer)
}

// selects reports whether Trusted or Inherited includes a producer.
func (o *TailOptions) selects(p Partition, producer int64) bool {
	return len(o.Trusted) == 0 || o.Trusted[producer] || o.Inherited[p]
}

// digests returns the digest of a scanned event, and its digest without schema ids or zero.
func (o *TailOptions) digests(h *Hasher, c Content, own bool) (exact, alias Digest) {
	if o.sought != nil && o.SchemaIDs != (codec.SchemaIDs{}) {
		return h.Sum(c), h.SumWithout(c, o.SchemaIDs)
	}
	ignoreTraces := o.IgnoreTraces && !own
	return h.sum(c, ignoreTraces), h.sumWithoutSchemaIDs(c, o.SchemaIDs, ignoreTraces)
}

// Tail is the result of a deduplication scan: the records between the checkpoint's offsets and the partitions' ends.
type Tail struct {
	Index *Index
	// Ends are the offsets up to which the partitions were read.
	Ends map[Partition]int64
	// Lost are the partitions that lack records which they had, each with its first offset or Gone.
	Lost map[Partition]int64
	// Anchors are records that the partitions must keep; see HasWrite. Each is the newest from an Own producer, or
	// else the one in TailOptions.Writes, or else the one before the checkpoint's offset.
	Anchors map[Partition]Write
	// OldestOwn and NewestOwn bound the timestamps of the events that count and are from an Own producer, or are zero.
	OldestOwn time.Time
	NewestOwn time.Time
	Skipped   Skipped

	opt    TailOptions
	ranges map[Partition]client.Bounds // the offsets that were to be read
	mu     sync.Mutex                  // guards Index, Anchors, OldestOwn and NewestOwn during the scan
	shared map[string]bool             // if not nil, rereadPartition adds the topics with records of other producers than Own
}

func newTail(opt TailOptions) *Tail {
	index := NewIndex()
	index.schemaIDs = opt.SchemaIDs
	return &Tail{
		Index: index, Ends: make(map[Partition]int64), Anchors: make(map[Partition]Write),
		opt: opt, ranges: make(map[Partition]client.Bounds),
	}
}

// Incomplete explains why events may be missing from the index and be delivered twice. It is empty if none are.
func (t *Tail) Incomplete() string {
	if t.Index.full {
		return fmt.Sprintf("more than %d events after the checkpoint", t.opt.MaxEvents)
	}
	return t.Skipped.Summary()
}

// Unread returns the existing partitions that may have records of earlier relays after their offsets in Ends.
func (t *Tail) Unread() map[Partition]bool {
	unread := t.Skipped.Unavailable()
	for p, cause := range t.Skipped {
		if _, hasEnd := t.Ends[p]; !hasEnd && !errors.Is(cause, kafka.UnknownTopicOrPartition) && !errors.Is(cause, kafka.TopicAuthorizationFailed) {
			unread[p] = true
		}
	}
	return unread
}

// OwnWrites returns the Anchors that this installation has written.
func (t *Tail) OwnWrites() map[Partition]Write {
	writes := maps.Clone(t.Anchors)
	maps.DeleteFunc(writes, func(p Partition, w Write) bool { return !t.opt.Own[w.ProducerID] && w != t.opt.Writes[p] })
	return writes
}

// ScanTail reads the partitions from these offsets to the ends that they have now. A predecessor can still
// write after those ends, until this relay has written to the partition.
func (s *Survey) ScanTail(ctx context.Context, offsets map[Partition]int64, opt TailOptions) (*Tail, error) {
	s.awaitEnds = opt.AwaitReplicas
	bounds, err := s.bounds(ctx, offsets)
	if err != nil {
		return nil, err
	}
	t := newTail(opt)
	t.Lost, t.Skipped = lostPartitions(offsets, bounds, s.Skipped), s.Skipped
	for p, b := range bounds {
		t.Ends[p] = b.Last
		if from := s.startOffset(p, offsets[p], b); from < b.Last {
			t.ranges[p] = client.Bounds{First: from, Last: b.Last, Leader: b.Leader}
		}
	}
	prefetched := s.reader.Prefetch(ctx, t.ranges)
	group, scanning := errgroup.WithContext(ctx)
	group.SetLimit(codec.ParallelReads)
	for p := range t.ranges {
		group.Go(func() error { return s.scanPartition(scanning, t, p, prefetched[p]) })
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	if opt.Takeover {
		s.readAnchors(ctx, t, offsets, bounds)
	}
	t.opt.OnOwnEvent = nil // the tail may be kept, and must not retain what the callback has collected
	if !s.throttledSince.IsZero() {
		s.reader.CloseIdle() // a broker ignores a throttled connection for a while
	}
	for p, cause := range s.Skipped {
		if _, exists := bounds[p]; exists && errors.Is(cause, kafka.TopicAuthorizationFailed) {
			s.reader.OnUnreadable(p.Topic)
		}
		s.reader.Log.Warn("deduplication scan skipped a partition; its newest events may be duplicated",
			zap.String("topic", p.Topic), zap.Int32("partition", p.Number), zap.String("reason", explain(cause)))
	}
	return t, nil
}

// startOffset returns where to read a partition whose checkpoint is at offset.
func (s *Survey) startOffset(p Partition, offset int64, b client.Bounds) int64 {
	switch {
	case b.Last < offset: // recreated, or truncated by an unclean election: the offset refers to other records
		s.reader.Log.Warn("partition ends before the checkpoint's offset; scanning it from the start",
			zap.String("topic", p.Topic), zap.Int32("partition", p.Number), zap.Int64("offset", offset), zap.Int64("start", b.First), zap.Int64("end", b.Last))
		return b.First
	case offset < b.First && offset != b.Last:
		s.skip(p, fmt.Errorf("%w from offset %d on; the partition begins at %d", ErrRemoved, offset, b.First))
		return b.First
	}
	return offset
}

// entry is what a scan keeps of an event or a transaction marker.
type entry struct {
	Write
	epoch         int16
	digest        Digest
	alias         Digest // without schema ids, or zero
	key           keyHash
	time          time.Time
	transactional bool
	keyHasID      bool
	marker        codec.Marker
}

func (s *Survey) scanPartition(ctx context.Context, t *Tail, p Partition, first *client.Prefetched) error {
	cursor := &client.Cursor{Partition: p, Leader: t.ranges[p].Leader, Prefetched: first}
	cursor.Reader.Filter = func(by codec.Producer) bool { return t.opt.Own[by.ID] || t.opt.trusts(p, by.ID) }
	hasher, open := NewHasher(), make(map[int64][]entry)
	skip := t.opt.Skip[p]
	if n := len(skip); n > 0 && skip[n-1][1] > t.ranges[p].Last { // the partition has lost those records
		skip = nil
	}
	var entries []entry
	collect := func(r *codec.Record) error {
		if err := failpoint.Fail("dedup.in-tail"); err != nil {
			return err
		}
		e := entry{Write: Write{Offset: r.Offset, ProducerID: r.Producer.ID}, epoch: r.Producer.Epoch, transactional: r.Transactional, marker: r.Marker}
		if r.Marker == codec.NoMarker {
			if !isRelayedEvent(r) || nextUnskipped(skip, r.Offset) > r.Offset {
				return nil
			}
			if t.opt.OnOwnEvent != nil && t.opt.Own[r.Producer.ID] {
				t.opt.OnOwnEvent(p, r)
			}
			e.digest, e.alias = t.opt.digests(hasher, ContentOf(p.Topic, r), t.opt.Own[r.Producer.ID])
			e.key = t.Index.hashKey(p.Topic, r.Key)
			e.keyHasID = ContentOf(p.Topic, r).KeyHasID()
			e.time = r.Time
		}
		entries = append(entries, e)
		return nil
	}
	return s.readRange(ctx, p, t.ranges[p],
		func(call context.Context, from int64) (int64, error) {
			entries = entries[:0]
			next, err := s.reader.Fetch(call, cursor, from, collect)
			return nextUnskipped(skip, next), err
		},
		func() (bool, error) { return t.addEntries(p, entries, open), nil })
}

// nextUnskipped returns the first offset from this one on that is in none of the ranges.
func nextUnskipped(skip [][2]int64, offset int64) int64 {
	for _, r := range skip {
		if r[0] <= offset {
			offset = max(offset, r[1])
		}
	}
	return offset
}

// addEntries indexes the entries of one response, and reports whether there is room for more. Events of another tool's
// transaction wait in open, by producer id, and only count if it commits.
func (t *Tail) addEntries(p Partition, entries []entry, open map[int64][]entry) (more bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range entries {
		own := t.opt.Own[e.ProducerID]
		if own {
			t.Anchors[p] = e.Write
		}
		if !t.opt.trusts(p, e.ProducerID) {
			continue
		}
		if own && (t.OldestOwn.IsZero() || e.time.Before(t.OldestOwn)) {
			t.OldestOwn = e.time
		}
		if own && e.time.After(t.NewestOwn) {
			t.NewestOwn = e.time
		}
		switch {
		case e.marker == codec.Commit:
			for _, committed := range open[e.ProducerID] {
				t.addEvent(p, committed, own)
			}
			delete(open, e.ProducerID)
		case e.marker == codec.Abort:
			delete(open, e.ProducerID)
		case e.transactional:
			open[e.ProducerID] = append(open[e.ProducerID], e)
		default:
			t.addEvent(p, e, own)
		}
	}
	return !t.Index.full
}

func (t *Tail) addEvent(p Partition, e entry, own bool) {
	if t.opt.sought != nil {
		_ = t.opt.sought.Take(e.digest) || t.opt.sought.Take(e.alias)
		return
	}
	t.Index.idsInKeys = t.Index.idsInKeys || e.keyHasID
	earlier := t.Index.newest.find(cmp.Or(t.Index.aliases[e.alias], e.digest))
	session := codec.Producer{ID: e.ProducerID, Epoch: e.epoch}
	switch {
	case !own || earlier == nil:
	case t.Index.runs.get(earlier.run).producer == session:
		t.Index.recurring = true
	default:
		t.Index.repeated[e.key] = earlier.run
		t.Index.doubled[e.key] = true
	}
	if t.Index.Len() == t.opt.MaxEvents {
		t.Index.full = true
		return
	}
	written := t.Index.stampOf(e.time)
	if !own {
		t.Index.untraced = t.opt.IgnoreTraces
	}
	in := t.Index.runs.add(run{partition: p, producer: session, own: own, anonymous: !t.opt.selects(p, e.ProducerID)})
	if own && earlier == nil && t.Index.runs.precedes(t.Index.repeated[e.key], in) {
		delete(t.Index.repeated, e.key)
	}
	t.Index.add(newestCopy{digest: e.digest, written: written, run: in, key: e.key})
	if e.alias != (Digest{}) {
		t.Index.aliases[e.alias] = e.digest
	}
}
