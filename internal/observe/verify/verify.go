package verify

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Kafka is the part of dedup.Reader that is used.
type Kafka interface {
	Scan(context.Context, dedup.ScanOptions, func([]dedup.Record) error) (map[dedup.Partition]*dedup.Span, error)
	ScanAt(context.Context, dedup.Partition, int64) ([]dedup.Record, error)
	DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error)
}

// Options say what to compare.
type Options struct {
	Conn       *pgx.Conn // for it alone; cleanup waits until it is closed
	Slot       string
	Tables     []*slot.Definition
	Were       map[uint32]slot.Table // the names that tables had which were renamed, by their OIDs
	LeftOut    tables.Set            // outbox tables that cannot be read
	TimeColumn string                // column that tells when a row was written; empty: see slot.WrittenAt
	Translator route.Translator
	Kafka      Kafka
	// Partitioner is the relay's.
	Partitioner codec.Partitioner
	// Topics says of a topic that events of the tables may be in it, beside those to which the
	// rows belong now.
	Topics func(name string) bool
	// Written are those of them whose names are known.
	Written []string

	// From and To bound the events by when they were written; To is left out. Zero: not at all.
	From, To time.Time
	// Margin is how long after a row a record may come, and how far clocks may differ.
	Margin time.Duration
	// Timed says that records have the time of their commit, or a later one.
	Timed bool
	// Whole says that the operator has asked for no window. Then a table needs no times.
	Whole bool
	// PublishedBefore is a point, as pg.WrittenAfter takes it: what was written before is published. Empty:
	// nothing is known to be. Behind says that this is not all that was committed when it was
	// asked for.
	PublishedBefore string
	Behind          bool
	// Confirmed is called when the rows are read. It waits until they are published, and gives such a point: the rows that
	// were read before it are. Empty: that is not known. Unlike PublishedBefore, an open transaction does not hold it
	// back. Nil: PublishedBefore has to do.
	Confirmed func(context.Context) (point string, err error)
	// Since is such a point, too: all rows count that were not written before it, and no others. Their times do not matter:
	// a row can have that of its transaction's begin, and the server's clock can be set back. Empty: From and To say which
	// rows count.
	Since string
	// Shared says that others write to the topics as well.
	Shared bool
	// Beside says that records without an id can belong in the topics of events, as the heartbeats and change events of a connector.
	Beside bool
	// Trusted are replays that count although the database does not know them, as after a restore.
	Trusted []string
	// Limit is how many findings of a kind are named.
	Limit   int
	TempDir string
	// InTables says which of the ids have a row, in whatever table.
	InTables func(ctx context.Context, ids []string) (map[string]bool, error)
	// SnapshotCondition returns a table's snapshot_condition as SQL, or "". It may be nil.
	SnapshotCondition func(context.Context, *slot.Definition) (string, error)
	// Show tells how far it is; may be nil.
	Show func(what string, done, of int64)
}

// comparison is one run.
type comparison struct {
	Options
	report Report
	names  []string          // of the topics, by their number
	number map[string]uint16 // guarded by mu, as are the two lists

	mu         sync.Mutex
	partitions []dedup.Partition // by their number in an entry's place
	places     map[dedup.Partition]uint64
	heaps      []heap
	rows       *sorter
	records    *sorter
	aggregates *sorter
	spans      map[dedup.Partition]*dedup.Span
	cut        map[dedup.Partition]bool // they have removed old records, which may be from before the window
	ledger     []*balance
	slices     map[uint32]*balance
	readAt     time.Time // when the reading of the current table began, by the server's clock
	oldest     time.Time // of the rows that Since names; zero: none has a time
	deleted    time.Time // the oldest of the deleted rows whose ids do not tell the time, where none is from the window

	conditions map[uint32]string // the results of SnapshotCondition, by OID
	firstRun   *time.Time        // when the slot's first relay started, if that is known
	history    history

	ofRows     int       // so many of the first names are topics of rows
	foreign    []Finding // the first records without an id that are findings
	foreigners int64     // how many there are

	deletions []deletions // by the tables' numbers; nil with Since

	filled []checkpoint.Filled
	runs   knownRuns
	lost   map[lostRecord]bool
	topics map[string]dedup.TopicInfo // that were looked at
	alone  []lonely                   // see settleAlone
	again  map[int]bool               // see begunAgain

	firstTable []int  // of which each topic has an event, by the topic's number; -1: none
	apart      []bool // by the tables' numbers: see Report.Apart

	lastTopic uint16 // of the row before
	oneByOne  bool   // a row cannot be read with the others
	forms     bool   // there are entries of that kind

	quarantine *quarantineIndex // nil until it is needed

	doubts []doubt // still to be looked at
	extra  *sorter // records without a row, and copies
	untold error   // why it cannot be told whether Kafka had some of the missing events; nil: it can
	// beyond are the parts of the topics that are not read yet, and sought the events that may be there.
	beyond []dedup.ScanOptions
	sought wantedEvents
}

// doubt is a row that has no record, or another one than it makes. Without a kind, an operator wanted it so.
type doubt struct {
	kind    Kind
	at, rec uint64 // their places
	formed  bool   // see entry
	last    bool   // of its key: no newer event has replaced it in a compacted topic
}

// Run compares. Where it cannot be told whether Kafka had some of the missing events, it gives the report without them, and an error.
func Run(ctx context.Context, opt Options) (*Report, error) {
	if opt.Show == nil {
		opt.Show = func(string, int64, int64) {}
	}
	if opt.Limit <= 0 {
		opt.Limit = 20
	}
	r := &comparison{
		Options: opt, number: make(map[string]uint16), places: make(map[dedup.Partition]uint64), cut: make(map[dedup.Partition]bool), topics: make(map[string]dedup.TopicInfo), again: make(map[int]bool), slices: make(map[uint32]*balance),
		rows: newSorter(opt.TempDir, byID), records: newSorter(opt.TempDir, byID),
	}
	r.report.Other = make(map[string]int64)
	r.begin()
	defer func() {
		for _, s := range []*sorter{r.rows, r.records, r.aggregates, r.extra} {
			s.close()
		}
	}()
	for _, step := range []func(context.Context) error{r.readRows, r.awaitRows, r.readLost, r.readRecords, r.compare, r.compareOrder, r.examine, r.explainDiscarded, r.nameDecided, r.explainDeleting, r.balance} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	return &r.report, r.untold
}

// begin forgets what was compared.
func (r *comparison) begin() {
	r.untold, r.firstTable, r.apart = nil, nil, make([]bool, len(r.Tables))
	for _, s := range []*sorter{r.aggregates, r.extra} {
		if s != nil {
			s.close()
		}
	}
	r.aggregates, r.extra = newSorter(r.TempDir, byKey), newSorter(r.TempDir, byPlace)
	r.report = Report{From: r.From, To: r.To, Later: r.report.Later, Records: r.report.Records, Other: r.report.Other, Trusted: r.Trusted, LeftOut: r.LeftOut}
	for _, b := range r.ledger {
		b.found, b.copies, b.doubled, b.doubles = checkpoint.Cleaned{}, checkpoint.Cleaned{}, nil, 0
	}
}

// topic gives the number of a name.
func (r *comparison) topic(name string) uint16 {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, ok := r.number[name]
	if !ok {
		n = uint16(len(r.names))
		r.names, r.number[name] = append(r.names, name), n
	}
	return n
}

// seed is new in each process. So no producer can choose bytes that have the hash of a row's.
var seed = maphash.MakeSeed()

// hashOf tells a missing value from an empty one. It is good for this process only.
func hashOf(b []byte) uint64 {
	if b == nil {
		return 1
	}
	return maphash.Comparable(seed, unsafe.String(unsafe.SliceData(b), len(b))) // maphash.Bytes takes 128 bytes at a time
}

// valueOf is the hash of an event's value. It covers the id, too: the ledger's hash of an id has no secret, so another id can be made to have it.
func valueOf(id, value []byte) uint64 { return hashOf(value) + hashOf(id)*0x9e3779b97f4a7c15 }

func (r *comparison) idOf(rec *sink.Record) []byte {
	if t, ok := r.Translator.(route.Identifier); ok {
		return t.EventID(rec)
	}
	return sink.EventID(rec.Headers)
}

// idOfScanned is idOf for a record from Kafka.
func (r *comparison) idOfScanned(s *dedup.Record) []byte {
	headers := codec.CastHeaders[sink.Header](s.Headers)
	if t, ok := r.Translator.(route.Identifier); ok {
		return t.EventID(&sink.Record{Headers: headers})
	}
	return sink.EventID(headers)
}

func header(headers []codec.Header, name string) []byte {
	for i := range headers {
		if headers[i].Name == name {
			return headers[i].Value
		}
	}
	return nil
}

// hour is the number of a slice of the ledger.
func hour(at time.Time) uint32 {
	if at.IsZero() {
		return 0
	}
	return uint32(at.Unix() / 3600)
}

// within says whether a time is in the window.
func (r *comparison) within(at time.Time) bool {
	return (r.From.IsZero() || !at.Before(r.From)) && (r.To.IsZero() || at.Before(r.To))
}

// balance compares a line of the ledger with the records that have no row.
type balance struct {
	line   checkpoint.Cleaned
	found  checkpoint.Cleaned
	whole  bool  // all of it is in the window
	part   bool  // some of it is
	others int64 // deleted rows of tables that have none in the window, and whose ids tell as little
	// Records beyond the first of their events. If an operator has put deleted rows back, the relay has
	// published them as new ones: the ledger counts these events once more than others. Else they are
	// findings, of which some are in doubled; doubles counts those in the window.
	copies  checkpoint.Cleaned
	doubled []Finding
	doubles int64
}

// readLedger adds the lines of the slot's tables up. Those from other times than the window count, too:
// their records may have come late. The ledger knows the hour of deleted rows whose ids tell it, so the
// window then begins and ends with one.
func (r *comparison) readLedger(ctx context.Context) error {
	names := make([]string, len(r.Tables))
	for i, def := range r.Tables {
		names[i] = def.Table.String()
	}
	list, err := checkpoint.CleanedOf(ctx, r.Conn, r.Slot, names, time.Time{}, time.Time{})
	if err != nil {
		return pg.Describe(err)
	}
	cut := func(c *checkpoint.Cleaned, at time.Time) bool {
		return !c.Slice.IsZero() && !at.IsZero() && c.Oldest.Before(at) && !c.Newest.Before(at)
	}
	for i := range list {
		c := &list[i]
		if cut(c, r.From) {
			r.From = c.Slice
		}
		if cut(c, r.To) {
			r.To = c.Slice.Add(time.Hour)
		}
	}
	r.report.From, r.report.To = r.From, r.To
	for _, c := range list {
		if c.Events == 0 {
			continue
		}
		part := (r.From.IsZero() || !c.Newest.Before(r.From)) && (r.To.IsZero() || c.Oldest.Before(r.To))
		slice := hour(c.Slice)
		b := r.slices[slice]
		if b == nil {
			b = &balance{whole: true, line: checkpoint.Cleaned{Slice: c.Slice, Oldest: c.Oldest, Newest: c.Newest}}
			r.slices[slice], r.ledger = b, append(r.ledger, b)
		}
		if c.Oldest.Before(b.line.Oldest) {
			b.line.Oldest = c.Oldest
		}
		if c.Newest.After(b.line.Newest) {
			b.line.Newest = c.Newest
		}
		if !part && c.Slice.IsZero() {
			b.others += c.Events
			continue
		}
		b.line.Events, b.line.Sum, b.line.Xor = b.line.Events+c.Events, b.line.Sum+c.Sum, b.line.Xor^c.Xor
		b.whole, b.part = b.whole && r.within(c.Oldest) && r.within(c.Newest), b.part || part
	}
	if b := r.slices[0]; b != nil && !b.part {
		r.deleted = b.line.Oldest
		delete(r.slices, 0)
		r.ledger = slices.DeleteFunc(r.ledger, func(of *balance) bool { return of == b })
	}
	return nil
}

func (b *balance) add(e *entry) { count(&b.found, e) }

func count(c *checkpoint.Cleaned, e *entry) {
	c.Events++
	c.Sum += int64(e.id)
	c.Xor ^= int64(e.id)
}

func (b *balance) even() bool { return b.evenWith(&checkpoint.Cleaned{}) }

func (b *balance) evenWith(more *checkpoint.Cleaned) bool {
	return b.found.Events+more.Events == b.line.Events && b.found.Sum+more.Sum == b.line.Sum && b.found.Xor^more.Xor == b.line.Xor
}

// copy takes a record beyond the first of its event.
func (b *balance) copy(e *entry, f Finding, limit int) {
	count(&b.copies, e)
	if e.flags&inside == 0 {
		return
	}
	if b.doubles++; len(b.doubled) < limit {
		b.doubled = append(b.doubled, f)
	}
}

// putBack says whether the ledger explains the copies, and reports them.
func (r *comparison) putBack(b *balance) bool {
	explained := b.copies.Events > 0 && b.evenWith(&b.copies)
	for i := range b.doubles {
		f := Finding{Kind: Doubled}
		if i < int64(len(b.doubled)) {
			f = b.doubled[i]
		}
		if explained {
			r.report.settle("repeated", "", "rows that cleanup had deleted were put back")
		} else {
			r.report.add(f, r.Limit)
		}
	}
	return explained
}

// cleaned is the line of the ledger with which records of an event are compared; nil: there is none.
func (r *comparison) cleaned(rec *entry) *balance {
	if b := r.slices[rec.slice]; b != nil && b.part && b.whole && (rec.slice != 0 || rec.flags&inside != 0) {
		return b
	}
	return nil
}

func (r *comparison) balance(ctx context.Context) error {
	for _, b := range r.ledger {
		back := r.putBack(b)
		f := Finding{Kind: Unbalanced, Partition: -1, Offset: -1, Time: b.line.Oldest, Until: b.line.Newest, Events: b.found.Events - b.line.Events, Deleted: b.line.Events + b.others}
		switch {
		case !b.part:
			r.report.Uncompared += b.found.Events
			continue
		case b.whole && b.even():
			r.report.countDeleted(&b.line)
			continue
		case back:
			r.report.countDeleted(&b.found)
			continue
		case b.line.Slice.IsZero() && (!b.whole || b.others > 0):
			f.Kind, f.Why = Unproven, WhyIDs
		case r.Shared && (b.line.Slice.IsZero() || f.Events >= 0): // some may be of others
			f.Kind, f.Why = Unproven, WhyShared
		case f.Events < 0:
			topic, err := r.firstHidden(ctx)
			if err != nil {
				return err
			}
			if topic != "" {
				r.untold = hidden(topic)
				continue
			}
			removed, err := r.removed(ctx, b.line.Oldest)
			if err != nil {
				return err
			}
			if removed {
				f.Kind, f.Why = Unproven, WhyRemoved
			}
		}
		if f.Kind == Unproven {
			r.report.unproven(f)
			continue
		}
		r.report.countDeleted(&b.line)
		r.report.add(f, r.Limit)
	}
	r.report.Events += r.report.Deleted
	slices.SortStableFunc(r.report.Findings, func(a, b Finding) int { return slices.Index(Kinds, a.Kind) - slices.Index(Kinds, b.Kind) })
	return nil
}

func (r *Report) countDeleted(c *checkpoint.Cleaned) {
	r.Deleted += c.Events
	r.Fingerprint += uint64(c.Sum)
}

// removed says whether the topics may have lost records since that time: old ones, or those that a
// newer one of their key has replaced.
func (r *comparison) removed(ctx context.Context, since time.Time) (bool, error) {
	var names []string
	for p, span := range r.spans {
		if span.Cut && (span.First.IsZero() || span.First.After(since)) {
			return true, nil
		}
		names = append(names, p.Topic)
	}
	err := r.lookAt(ctx, names)
	return slices.ContainsFunc(names, func(name string) bool { return r.topics[name].Compacted }), err
}
