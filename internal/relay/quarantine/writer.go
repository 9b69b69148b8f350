package quarantine

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// recheckDelay is the delay before a retry that may succeed as soon as the sink has newer metadata.
const recheckDelay = 5 * time.Second

// Writer puts events into quarantine. They all pass through the sink, which blocks their groups and calls Keep from
// one goroutine. The other methods are safe for concurrent use.
type Writer struct {
	env
	*capacity
	*arrivals
	term       Term
	sink       Sink
	tracker    *checkpoint.Tracker
	translator route.Translator
	polls      bool
	reuse      sink.Reuse
	census     *Census
	inFlight   *atomic.Pointer[release]

	on atomic.Bool
}

// On reports whether events can be quarantined.
func (w *Writer) On() bool { return w.on.Load() }

// Refuse hands the sink a row that yields no record, to be quarantined for this cause.
func (w *Writer) Refuse(ctx context.Context, r *sink.Record, cause error) error {
	return w.sink.Refuse(ctx, r, reasonOf(cause), explained(cause))
}

// SettleTopic waits until the topic's records in flight are delivered or quarantined.
func (w *Writer) SettleTopic(ctx context.Context, topic string) error {
	return w.sink.SettleTopic(ctx, topic)
}

// Drain makes the sink quarantine stalled records at once, because a shutdown would wait for them.
func (w *Writer) Drain() {
	if w.On() {
		w.sink.SetAside()
	}
}

// Keep stores the events that the sink quarantines: new ones, and those of the release in flight that Kafka has
// refused again. The events of one key are stored in commit order.
func (w *Writer) Keep(ctx context.Context, events []sink.Quarantined) error {
	events = slices.Clone(events)
	slices.SortStableFunc(events, func(a, b sink.Quarantined) int { return positionOf(a.Record).Compare(positionOf(b.Record)) })
	b := &batch{release: w.inFlight.Load(), order: w.snapshot(), entries: make([]checkpoint.Quarantined, 0, len(events))}
	for i := range events {
		w.addEntry(b, &events[i])
	}
	if b.hasNew {
		if err := w.admit(w.tableTx.Load() != 0); err != nil {
			return err
		}
	}
	if err := failpoint.Fail("quarantine.before-keep"); err != nil {
		return err
	}
	w.advance(b.order)
	err := w.opt.Store.Keep(ctx, b.entries)
	if errors.Is(err, checkpoint.ErrTakenOver) || errors.Is(err, checkpoint.ErrGone) {
		w.term.Stop(err) // only a new session could claim a missing checkpoint, and it would wait for these events
	}
	if err == nil {
		err = w.term.NoteStandbyRow(ctx)
	}
	if err != nil {
		return err
	}
	failpoint.Hit("quarantine.after-keep")
	w.census.add(b.size, b.unasked)
	return nil
}

// KeepPart stores one piece of a large row.
func (w *Writer) KeepPart(ctx context.Context, at checkpoint.Position, number int, data []byte) error {
	err := continuity.CallStore(ctx, func(ctx context.Context) error { return w.opt.Store.KeepPart(ctx, at, number, data) })
	if errors.Is(err, checkpoint.ErrTakenOver) {
		w.term.Stop(err)
	}
	if err == nil {
		w.census.add(usage{bytes: int64(len(data))}, usage{})
	}
	return err
}

// batch is what one call of Keep stores.
type batch struct {
	release *release // the one in flight, or nil
	order   arrivalOrder
	entries []checkpoint.Quarantined
	hasNew  bool  // some entries are not from the release
	size    usage // of all entries
	unasked usage
}

// addEntry converts an event to its entry, and adds that to the batch.
func (w *Writer) addEntry(b *batch, e *sink.Quarantined) {
	name := eventName(w.translator, e.Record, e.Row)
	entry := checkpoint.Quarantined{
		State: checkpoint.State(e.Scope), Reason: e.Reason, Detail: e.Detail, Row: e.Row, EventID: name.ID,
		Topic: e.Topic, Partition: e.Partition, Key: e.Key, Value: e.Value, Headers: slices.Clone(e.Headers), Time: e.Time,
		Unplaced: w.polls && w.unlimited.Load(),
	}
	delay := retryIn(e.Reason, 1)
	if b.release.owns(e.Tag.Tx) {
		previous := &b.release.entries[e.Tag.Ordinal]
		delay = b.release.refuseAgain(&entry, previous)
		b.size.add(previous.Bytes) // the publisher subtracts every entry of a release, including this one
	} else {
		entry.Table = name.Table
		entry.Digest = digest(e.Record, e.Row)
		if !w.isFromTable(e.Record) {
			entry.Committed = w.tracker.CommitTime(e.Tag.Tx)
			b.order.place(&entry, positionOf(e.Record))
		}
		if !w.reuse.Affects(e.Record) {
			entry.There = w.findOpen(b, &entry, e)
		} else if w.isFromTable(e.Record) { // the store would take equal events without a position for one
			entry.Ordinal = stored.UnplacedOrdinal(e.Tag.Commit, e.Tag.Ordinal)
		}
		b.hasNew = true
		b.size.add(len(e.Value))
	}
	encodeTimes(&entry, e.Dated)
	if !blocksGroup(*e) { // a retry that fails would block its group
		delay = 0
	}
	if delay > 0 && entry.State != checkpoint.StateTopic { // the schedule retries a topic as a whole
		entry.RetryAt = w.now().Add(delay)
	}
	if isUnasked(*e) {
		b.unasked.add(len(e.Value))
	}
	b.entries = append(b.entries, entry)
}

// findOpen returns the ID of the entry that held an event when the term began, or 0.
func (w *Writer) findOpen(b *batch, entry *checkpoint.Quarantined, e *sink.Quarantined) (id int64) {
	if entry.EventID != "" {
		id = b.order.openAtStart[entry.Digest]
	}
	if id == 0 && !e.Row && w.idsVary() {
		id = b.order.openAtStart[w.stableDigest(e.Record)]
	}
	return id
}

// encodeTimes makes an entry's Time and Committed differ only if the application chose the record's time, which is how
// RecordOf recognizes that. Any other time may have been set again by the sink.
func encodeTimes(entry *checkpoint.Quarantined, chosen bool) {
	switch {
	case entry.Row:
	case chosen:
		entry.Committed = stored.CommitTime(entry.Committed, entry.Time)
	case entry.Committed.IsZero():
		entry.Committed = entry.Time
	default:
		entry.Time = entry.Committed
	}
}
