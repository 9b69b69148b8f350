package sink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// tail is what lies in the partitions after the checkpoint's offsets: events
// that are in Kafka, and come again from PostgreSQL.
type tail struct {
	k         *Kafka
	limit     int
	producers map[int64]bool      // ids of the producers whose records count; nil: all
	inherited map[Partition]bool  // where the records of all producers count
	ends      map[Partition]int64 // up to which the partitions were read
	own       map[int64]bool      // ids of producers that are certainly ours
	lost      map[Partition]int64 // partitions that lack records which they had, see lacking
	fenced    producer            // whose transaction was the fence of this start; zero: there is none
	patience  *patience           // with all partitions; nil: with each
	unawaited bool                // delivery does not wait for what is found

	mu     sync.Mutex
	there  *dedup.Index
	newest time.Time             // of the records that are ours
	spans  map[Partition]span    // partitions that were read and have records
	mine   map[Partition]written // our newest batch in each
	broken map[Partition]error   // partitions that could not be read, and why
	full   bool
	quota  time.Time    // since when a quota keeps us from reading; zero: none does
	search *dedup.Index // what is looked for, in place of there; nil: all
	found  int          // records found of search

	replaced replacedRecords
}

const tailParallel = codec.ParallelReads

func newTail(k *Kafka, r *Recovery) *tail {
	t := &tail{
		k: k, limit: r.MaxIDs, inherited: r.Inherited, there: dedup.NewIndex(), broken: make(map[Partition]error), spans: make(map[Partition]span),
		mine: make(map[Partition]written),
	}
	for i, p := range r.Producers {
		if i == 0 {
			t.producers = make(map[int64]bool, len(r.Producers))
		}
		t.producers[p.ID] = true
	}
	return t
}

// read reads all partitions, some at a time. A partition that cannot be read is
// left out: its events may come twice.
func (t *tail) read(ctx context.Context, offsets map[Partition]int64) error {
	ends, err := t.bounds(ctx, offsets)
	if err != nil {
		return err
	}
	offsets = t.behindMarkers(ctx, offsets, ends)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(tailParallel)
	t.ends = make(map[Partition]int64, len(ends))
	t.lost = t.lacking(offsets, ends)
	for p, from := range offsets {
		end, ok := ends[p]
		if !ok {
			continue
		}
		t.ends[p] = end.Last
		if end.Last < from {
			// Made again, or cut off by an unclean election: what is there now is not
			// what the offset counts.
			t.k.log.Warn("partition ends before the checkpoint's offset, so it is read from its start",
				zap.String("topic", p.Topic), zap.Int32("partition", p.Number), zap.Int64("offset", from), zap.Int64("start", end.First), zap.Int64("end", end.Last))
			from = end.First
		}
		if end.Last == from {
			continue
		}
		group.Go(func() error { return t.partition(ctx, p, from, end) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if !t.quota.IsZero() {
		t.k.client.CloseIdle() // the broker reads nothing on them for a while
	}
	for p, why := range t.broken {
		if _, exists := ends[p]; exists && errors.Is(why, kafka.TopicAuthorizationFailed) {
			t.k.cannotRead(p.Topic) // a topic that we write, and may not read
		}
		t.k.log.Warn("end of a partition not read: its newest events may come twice",
			zap.String("topic", p.Topic), zap.Int32("partition", p.Number), zap.String("reason", unread(why)))
	}
	return nil
}

func (t *tail) off() string {
	if t.full {
		return fmt.Sprintf("more than %d events behind the checkpoint", t.limit)
	}
	for p, why := range t.broken {
		return fmt.Sprintf("%d partitions, such as %s/%d: %s", len(t.broken), p.Topic, p.Number, unread(why))
	}
	return ""
}

// slowed says whether a quota has kept partitions from being read.
func (t *tail) slowed() bool {
	for _, why := range t.broken {
		if _, quota := errors.AsType[*client.QuotaError](why); quota {
			return true
		}
	}
	return false
}

// unread says why a partition was not read, and what to do about it.
func unread(why error) string {
	switch {
	case errors.Is(why, errOffline), errors.Is(why, errRemoved):
		return why.Error()
	case errors.Is(why, kafka.TopicAuthorizationFailed):
		return mayNotRead
	case errors.Is(why, kafka.UnknownTopicOrPartition):
		return "not there any more: the topic was deleted, or made anew with fewer partitions"
	}
	return client.ErrorText(why) + "; " + client.Classify(why).Hint
}

const mayNotRead = "walpost's principal may not read them; grant READ on the topics to it"

func (t *tail) skip(p Partition, why error) {
	if errors.Is(why, kafka.LeaderNotAvailable) {
		why = errOffline
	}
	t.mu.Lock()
	t.broken[p] = why
	t.mu.Unlock()
}

// errEndsEarly is a partition that ends before the checkpoint's offset, while that is doubted.
var errEndsEarly = fmt.Errorf("it has lost records, or: %w", kafka.OffsetNotAvailable)

var errRemoved = errors.New("records were removed")

// doubt is what is left when a broker says that it does not know a partition, or
// has less of it than there was: it is not believed at once. A topic that was made
// a moment ago is not known to all brokers, nor is any to one that has just
// started; and a new leader waits for its followers.
type doubt struct {
	since  time.Time
	others *patience // patience with other errors
	failed time.Time // when another error came; zero: there is none
}

// unknownDoubted is how long it is doubted that a partition is unknown, or ends too early.
const unknownDoubted = 5 * time.Second

func (t *tail) doubt() doubt {
	if t.patience != nil {
		return doubt{others: t.patience}
	}
	return doubt{others: t.k.patience()}
}

// doubted says whether to ask again.
func (d *doubt) doubted(err error) bool {
	if !errors.Is(err, kafka.UnknownTopicOrPartition) {
		return !d.others.over(&d.failed)
	}
	if d.since.IsZero() {
		d.since = time.Now()
	}
	return time.Since(d.since) < unknownDoubted
}

// bounds asks for the present ends of the partitions.
func (t *tail) bounds(ctx context.Context, offsets map[Partition]int64) (map[Partition]client.Bounds, error) {
	found := make(map[Partition]client.Bounds)
	if len(offsets) == 0 {
		return found, nil
	}
	partitions := slices.Collect(maps.Keys(offsets))
	refused := make(map[Partition]error)
	missing := t.doubt()
	short := make(map[Partition]time.Time) // since when they end below their offsets
	err := t.again(ctx, func(call context.Context) error {
		clear(found)
		clear(refused)
		first, last, err := t.k.client.ListBounds(call, client.Partitions(partitions))
		if err != nil {
			return err
		}
		var later error // what is worth asking again for
		for p, o := range last {
			switch {
			case o.Err == nil:
				found[p] = client.Bounds{First: first[p].At, Last: o.At, Leader: o.Leader}
				if o.At >= offsets[p] {
					delete(short, p)
					continue
				}
				if short[p].IsZero() {
					short[p] = time.Now()
				}
				if time.Since(short[p]) < unknownDoubted {
					later = fmt.Errorf("%s/%d ends at %d, and had records up to %d: %w", p.Topic, p.Number, o.At, offsets[p], errEndsEarly)
				}
				continue
			case o.Answered() && client.Classify(o.Err).Class != client.Passing, !missing.doubted(o.Err):
			default:
				later = fmt.Errorf("offsets of %s/%d: %w", p.Topic, p.Number, o.Err)
			}
			refused[p] = o.Err
		}
		return later
	})
	for p, why := range refused {
		t.skip(p, why)
	}
	return found, err
}

// again repeats a call while its failure passes.
func (t *tail) again(ctx context.Context, call func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		err := t.k.client.Timeout.AskSeveral(ctx, call)
		if err == nil {
			t.ready()
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		v := client.Classify(err)
		t.unready(v, err)
		t.k.askMetadata()
		if retry.Wait(ctx, t.k.timing.Backoff(v.Class, attempt)) != nil {
			return context.Cause(ctx)
		}
	}
}

func (t *tail) ready() {
	if !t.unawaited {
		t.k.mu.Lock()
		t.k.sessionHold = nil
		t.k.mu.Unlock()
	}
}

func (t *tail) unready(v client.Verdict, err error) {
	if !t.unawaited {
		t.k.unreached(&t.k.sessionHold, v, err)
	}
}

// partition reads from an offset to the end that was seen at the start. No relay of this
// slot can have written after that end: the older ones are fenced off.
func (t *tail) partition(ctx context.Context, p Partition, from int64, b client.Bounds) error {
	if from < b.First {
		// Retention or an operator removed records after the checkpoint: what
		// was among them cannot be known.
		t.skip(p, fmt.Errorf("%w from offset %d on; the partition begins at %d", errRemoved, from, b.First))
		from = b.First
	}
	t.mu.Lock()
	t.spans[p] = span{from, b.Last, b.Leader}
	t.mu.Unlock()
	r := &reader{tail: t, Cursor: client.Cursor{Partition: p, Leader: b.Leader}, hasher: dedup.NewHasher(), open: make(map[int64][]seen)}
	return t.scan(ctx, p, span{from, b.Last, b.Leader}, r.fetch, r.settle)
}

// span of a partition's records.
type span struct {
	from, to int64
	leader   int32
}

// scan calls fetch for one answer after the other, each from the offset that the one
// before has returned, and settle when all of an answer is read: after an error it comes
// again. What cannot be read is left out.
func (t *tail) scan(ctx context.Context, p Partition, s span, fetch func(context.Context, int64) (int64, error), settle func() error) error {
	missing := t.doubt()
	from := s.from
	for attempt := 1; from < s.to; {
		var next int64
		err := t.k.client.Timeout.AskSeveral(ctx, func(call context.Context) (err error) {
			next, err = fetch(call, from)
			return err
		})
		switch {
		case err == nil:
			if err := settle(); err != nil {
				return err
			}
			from, attempt, missing = next, 1, t.doubt()
			if t.isFull() {
				return nil
			}
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case client.Classify(err).Class != client.Passing, t.exhausted(err), !missing.doubted(err):
			t.skip(p, err)
			return nil
		default:
			t.unready(client.Classify(err), fmt.Errorf("read the end of %s/%d: %w", p.Topic, p.Number, err))
			t.k.askMetadata()
			if retry.Wait(ctx, max(client.QuotaWait(err), t.k.timing.Backoff(client.Passing, attempt))) != nil {
				return context.Cause(ctx)
			}
			attempt++
		}
	}
	return nil
}

// exhausted says whether a quota takes more time than this protection may cost, with the pause that the
// broker demands now. With a small quota there would be some progress for hours.
func (t *tail) exhausted(err error) bool {
	quota, ok := errors.AsType[*client.QuotaError](err)
	if !ok {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.quota.IsZero() {
		t.quota = time.Now()
		if t.patience != nil {
			t.quota = t.quota.Add(-t.patience.soFar())
		}
	}
	return time.Since(t.quota)+quota.Wait > t.k.timing.protect
}

func (t *tail) isFull() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.full
}

// reader reads one partition.
type reader struct {
	*tail
	client.Cursor
	hasher *dedup.Hasher
	seen   []seen
	open   map[int64][]seen // of transactions that have not ended, by producer id
}

// seen is a record, or the end of a transaction.
type seen struct {
	writer
	digest dedup.Digest
	time   time.Time
}

// fetch reads one answer's records and returns the offset after them.
func (r *reader) fetch(ctx context.Context, from int64) (next int64, err error) {
	r.seen, r.Reader.Filter = r.seen[:0], func(p codec.Producer) bool { return r.own[p.ID] || r.counts(Producer(p)) }
	next, err = r.k.client.Fetch(ctx, &r.Cursor, from, func(fetched *codec.Record) error {
		w, rec := writerOf(fetched), scanned(r.Partition, fetched)
		if err := failpoint.Fail("sink.in-tail"); err != nil {
			return err
		}
		s := seen{writer: w}
		if w.marker == codec.NoMarker {
			if !isFirst(rec) {
				return nil
			}
			if r.own[w.ID] {
				r.noteReplaced(&rec.Record)
			}
			s.digest, s.time = r.hasher.Sum(rec.content()), rec.Time
		}
		r.seen = append(r.seen, s)
		return nil
	})
	return next, err
}

// counts says whether what a producer wrote here may be an event that comes again. The
// epoch does not matter: a database that was restored does not know those of later
// instances, and what a copy of it wrote under the same id is the same event.
func (r *reader) counts(p Producer) bool {
	return r.producers == nil || r.producers[p.ID] || r.inherited[r.Partition]
}

// settle adds what was seen, but for what another tool wrote in a transaction that
// it did not commit.
func (r *reader) settle() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.seen {
		if r.own[s.ID] {
			r.mine[r.Partition] = written{s.offset, s.ID, true}
		}
		if !r.counts(s.Producer) {
			continue
		}
		if r.own[s.ID] && s.time.After(r.newest) {
			r.newest = s.time
		}
		switch {
		case s.marker == codec.Commit:
			r.add(r.open[s.ID]...)
			delete(r.open, s.ID)
		case s.marker == codec.Abort:
			delete(r.open, s.ID)
		case s.transactional:
			r.open[s.ID] = append(r.open[s.ID], s)
		default:
			r.add(s)
		}
	}
	return nil
}

// isFirst says whether a record is an event as a relay publishes it.
func isFirst(r *Scanned) bool {
	id := false
	for i := range r.Headers {
		switch r.Headers[i].Name {
		case ReplayHeader:
			return false
		case dedup.IDHeader:
			id = true
		}
	}
	return id
}

// add counts records; the mutex is held.
func (t *tail) add(list ...seen) {
	for _, s := range list {
		if t.search != nil {
			if t.search.Take(s.digest) {
				t.found++
			}
			continue
		}
		if t.there.Len() == t.limit {
			t.full = true
			return
		}
		if t.own[s.ID] {
			t.there.Add(s.digest)
		} else {
			t.there.AddForeign(s.digest, s.time)
		}
	}
}
