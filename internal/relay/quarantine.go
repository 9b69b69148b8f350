package relay

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/failpoint"
	deadletter "github.com/walpost/walpost/internal/quarantine"
	"github.com/walpost/walpost/internal/retry"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// QuarantineStore is the part of checkpoint.Store that keeps events which Kafka does not
// get for now.
type QuarantineStore interface {
	InQuarantine(ctx context.Context, from pglogrepl.LSN) (*checkpoint.InQuarantine, error)
	Waiting(ctx context.Context, id int64) (*checkpoint.Quarantined, error)
	Changed(ctx context.Context, id int64) (*checkpoint.Quarantined, error)
	PayloadSum(ctx context.Context, id int64) ([]byte, error)
	Keep(context.Context, []checkpoint.Quarantined) error
	Due(context.Context) ([]checkpoint.Group, error)
	HeldKeys(ctx context.Context, topic string) ([]checkpoint.Group, error)
	Release(ctx context.Context, groups []checkpoint.Group, limit int) (list []checkpoint.Quarantined, all bool, err error)
	Published(ctx context.Context, ids []int64, because string) error
	Found(ctx context.Context, ids []int64) error
	Unreleased(ctx context.Context, ids []int64, in time.Duration) error
	NotTried(ctx context.Context, ids []int64, head int64, why string) error
	TryAgain(ctx context.Context, topic string, most int) error
	SetTopicReason(ctx context.Context, topic, reason, detail string) error
	TopicsAfter(ctx context.Context, topic string) ([]string, error)
	Orphans(context.Context) error
	Reorder(context.Context) error
	Forget(context.Context) error
	Quarantine(context.Context) (*checkpoint.QuarantineSummary, error)
	KeepPart(ctx context.Context, at checkpoint.Position, number int, data []byte) error
	NoteOvertaken(context.Context, []checkpoint.Overtaken) (events int64, err error)
	ReplaceAgain(context.Context, []checkpoint.ReplacedBefore) (ids []int64, err error)
	WithoutEntry(ctx context.Context, ids [][]byte) ([][]byte, error)
	NoteReplaced(context.Context, *checkpoint.Quarantined) error
}

// QuarantineOptions bound what is set aside.
type QuarantineOptions struct {
	Store      QuarantineStore // nil: what is refused holds everything after it
	Off        bool            // the same, and the relay holds while the Store has events
	MaxEvents  int64           // with so many, nothing more is set aside; the last ones that the sink brings together may exceed it
	MaxBytes   int64           // the same
	TopicAfter time.Duration   // how long a topic may take nothing
	InARow     int             // refusals that say that the configuration is at fault
	// Remake makes a record of an event whose row made none when it came. It is false when the
	// row makes none any more, and needs none.
	Remake func(context.Context, *checkpoint.Quarantined) (*sink.Record, bool, error)
	// Undated says that the configuration takes no record's time from a column.
	Undated bool
	// Refused says why nothing may be sent to a topic that the Store names; nil: anything may.
	Refused func(topic string) error
}

// quarantiningSink is a sink that can set records aside, so that others do not wait for them.
type quarantiningSink interface {
	Refuse(ctx context.Context, r *sink.Record, reason, detail string) error
	Delivered([]*sink.Record) []bool
	DeliveredDigest(digest [16]byte) bool
	SendBehind(func(*sink.Record) bool)
	Reserve(context.Context)
	Unreserve()
	Release([]*sink.Record) error
	Stored(context.Context, []*sink.Record) ([]bool, error)
	Resolved([]*sink.Record)
	Outlived(context.Context, []*sink.Record) error
	Released(noted bool)
	SetAside()
	Blocking(on bool)
	Settling(on bool)
	SettleTopic(ctx context.Context, topic string) error
	Settled(sink.Group) bool
	HoldBack(sink.Group) bool
	Hold(sink.Group)
	Free(g sink.Group, held ...sink.Group) bool
	KnowsTopic(topic string) bool
	TopicUsable(topic string) bool
	TopicWaits(topic string) bool
	PartitionsBack(topic string) bool
	TakeReplaced() []sink.Replaced
	EachInTail(ctx context.Context, wanted func(topic string) bool, each func(sink.Unmatched)) error
}

// quarantine sets events aside that would hold everything after them, and publishes
// them when their reason is gone. Only what has to keep its order waits with them: the
// later events of the same key in the same topic.
type quarantine struct {
	*env
	*census
	term      *term
	tracker   *checkpoint.Tracker
	status    *status
	confirmer *confirmer
	compare   *comparison
	sink      quarantiningSink // nil: the sink has no such thing

	on         atomic.Bool
	lacksOlder atomic.Bool   // after a restore; see awaitsOlder
	full       atomic.Bool   // nothing more is kept
	beyond     atomic.Bool   // what is in flight is kept all the same
	table      atomic.Uint32 // the transaction under which rows of a table are published; 0: none are

	// The pump's:
	handled      map[checkpoint.Position]struct{} // positions that are dealt with
	decisions    deadletter.Decisions
	fromTable    map[[16]byte]bool          // the digests of decided events that have no position
	lostReplaces map[string][]sink.Replaced // by their ids, until the replay is over; see takeReplaced
	counted      bool                       // prepare has read the summary, and looked for orphans

	// Guarded by census.mu:
	leftOut      map[string]checkpoint.Group // groups that are held, and of which messages were left out
	thereAtStart map[[16]byte]int64          // the events that were there when the term began
	newestKept   pglogrepl.LSN               // commit of the newest event of the stream that this term has set aside
	passed       checkpoint.Position         // older events may come after newer ones of their keys
	exemptEvents int64                       // these do not count against the limits; see exemptWaiting
	exemptBytes  int64

	// What is being released, as one transaction of the tracker.
	ending           atomic.Bool // see endReleases
	releaseTx        atomic.Uint32
	releaseBatch     []checkpoint.Quarantined
	releaseLeft      atomic.Int64
	releaseRefused   atomic.Bool     // an event was refused again: its group has to wait
	releaseTopicHeld atomic.Bool     // the topic takes nothing: the group has to wait
	refusedKeys      map[string]bool // keys of which one was refused; for keep
	releaseSettled   chan struct{}

	// For releaseDue alone:
	wentBack bool                   // the database does not know of a release: this term releases nothing more
	turns    uint64                 // of the pump, at the last look
	askedAt  time.Time              // whether something is due, while it is empty
	topics   map[string]*topicPause // topics that are not tried again yet
	page     []string               // see watched
	again    bool                   // the same page is asked for once more
	probed   map[string]time.Time   // topics of which a partition was tried
	flowing  map[string]bool        // see noteFlowing
}

func newQuarantine(t *term) *quarantine {
	return &quarantine{
		env: t.env, census: &t.census, term: t, tracker: t.tracker, status: t.status, confirmer: t.confirmer, compare: &t.compare, sink: t.kafka,
		releaseSettled: make(chan struct{}, 1), topics: make(map[string]*topicPause), probed: make(map[string]time.Time), flowing: make(map[string]bool),
	}
}

// census counts what is in quarantine. It outlives the terms, so that status stays known between them.
type census struct {
	exists atomic.Bool

	mu       sync.Mutex
	summary  checkpoint.QuarantineSummary
	readAt   time.Time
	nextRead time.Time // when it is read again
	events   int64     // kept since readAt
	bytes    int64
	unasked  unasked // kept since readAt
}

// gatherTime is how long the slot's position may wait because of events that go into quarantine one by one.
const gatherTime = 200 * time.Millisecond

// prepare reads what is in quarantine before anything is read from the stream. It fills in what the sink needs of it.
func (q *quarantine) prepare(ctx context.Context, from, walEnd pglogrepl.LSN, forSink *sink.Quarantine) (*checkpoint.InQuarantine, error) {
	if q.opt.Quarantine.Store == nil || q.sink == nil || q.term.checkpointer.disabled() {
		q.exists.Store(false)
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	if q.opt.Quarantine.Off {
		left, err := q.opt.Quarantine.Store.Quarantine(ctx)
		if err == nil && left.Events > 0 {
			return nil, &notEmptyError{left.Events}
		}
		if errors.Is(err, checkpoint.ErrNoStore) {
			err = nil
		}
		return nil, err
	}
	in, err := q.opt.Quarantine.Store.InQuarantine(ctx, from)
	if errors.Is(err, checkpoint.ErrNoStore) {
		q.exists.Store(false)
		// Later events would pass those in a table that lacks a grant, or a column of this release.
		if hidden, failed := q.opt.Store.Hidden(ctx); failed != nil {
			return nil, failed
		} else if hidden.Quarantine {
			return nil, &hiddenError{err}
		}
		q.log.Warn("no quarantine: an event that Kafka refuses holds those behind it", zap.Error(err),
			zap.String("hint", `"walpost init" makes the table; "walpost init --grant-relay ROLE" grants the privileges`))
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	q.handled, q.decisions, q.fromTable = in.Known, deadletter.NewDecisions(in), in.FromTable
	q.mu.Lock()
	q.passed = checkpoint.Position{Commit: walEnd} // they may come once more
	q.mu.Unlock()
	*forSink = sink.Quarantine{Keep: q.keep, TopicAfter: q.opt.Quarantine.TopicAfter, InARow: q.opt.Quarantine.InARow}
	if !q.opt.Source.Polls { // polling reads on only when all that it has read is settled
		forSink.Gather = gatherTime
	}
	forSink.Groups, forSink.WaitOnLoss = q.heldGroups(in), q.term.holdsLostTopics()
	if _, err = q.count(ctx); err == nil && len(in.Releasing) == 0 {
		err = q.opt.Quarantine.Store.Orphans(ctx)
	}
	q.counted = err == nil // else begin tries again
	forSink.Reasons = q.topicReasons()
	return in, nil
}

// topicReasons say why whole topics wait.
func (q *quarantine) topicReasons() map[string]string {
	q.mu.Lock()
	defer q.mu.Unlock()
	reasons := make(map[string]string)
	for _, r := range q.summary.Reasons {
		if r.WholeTopic {
			reasons[r.Topic] = r.Reason
		}
	}
	return reasons
}

// notEmptyError says that events are left in a quarantine that is off. No relay would publish them, and later events of their
// aggregates would pass them.
type notEmptyError struct{ events int64 }

func (e *notEmptyError) Error() string {
	return fmt.Sprintf("quarantine.enabled is false, and %d events are in quarantine: later events of their aggregates would be published before them", e.events)
}

// Hint says what to do.
func (e *notEmptyError) Hint() string {
	return `set quarantine.enabled to true until they are published: "walpost quarantine list" shows what keeps them there; "walpost quarantine discard" gives up those that nobody needs`
}

// foundAtOnce bounds one statement: after a backfill, Kafka can have all events of a full quarantine.
const foundAtOnce = 10_000

// begin comes when the sink knows what is in Kafka: a relay that was killed may have
// published what it was releasing, and a database that was restored does not know what
// was released since.
func (q *quarantine) begin(ctx context.Context, in *checkpoint.InQuarantine) error {
	if in == nil {
		return nil
	}
	// After one that Kafka does not have, nothing of its key counts as published: a compacted topic may have
	// lost the older one alone, and the newest must come last. That holds for a refused one, too, which is published
	// as soon as Kafka takes it. Events without a topic have no order.
	missed, unordered := make(map[checkpoint.KeyName]checkpoint.Position), checkpoint.NameOf("", nil) // with the first one's position
	has := make(inKafka)
	published := func(o checkpoint.Unpublished, delivered, needed bool) bool {
		if delivered || !needed {
			has[o.ID] = delivered
		}
		if !needed {
			return false
		}
		first, is := missed[o.Key]
		if delivered && !is {
			return true
		}
		if o.NoTable && !q.opt.Source.Messages { // the configuration does not ask for it, and later ones do not wait for it
			o.At = checkpoint.Position{}
		}
		if o.Key != unordered && first.Commit == 0 {
			missed[o.Key] = o.At
		}
		return false
	}
	var there, not, found []int64
	var unread []checkpoint.Quarantined
	for i := range in.Releasing {
		was := &in.Releasing[i]
		delivered, needed, err := q.delivered(ctx, was)
		if err != nil {
			return err
		}
		if published(was.Unpublished(), delivered, needed) {
			there = append(there, was.ID)
		} else if tooLarge(was) {
			unread = append(unread, endedWith(was))
		} else {
			not = append(not, was.ID)
		}
	}
	replaced, err := q.replaceAgain(ctx, in)
	if err != nil {
		return err
	}
	wentBack := q.compare.wanted() || len(replaced) > 0 // else no release was forgotten
	for _, o := range in.Open {
		delivered, needed := q.sink.DeliveredDigest(o.Digest), true
		if !delivered && (o.Remade || replaced[o.ID]) && wentBack {
			var was *checkpoint.Quarantined
			err := callStore(ctx, func(ctx context.Context) (err error) {
				was, err = q.opt.Quarantine.Store.Waiting(ctx, o.ID)
				return err
			})
			if err == nil && was != nil {
				delivered, needed, err = q.delivered(ctx, was)
			}
			if err != nil {
				return err
			}
		}
		if published(o, delivered, needed) {
			found = append(found, o.ID)
		}
	}
	overtaken, err := q.askAboutOvertaken(ctx, in, has) // while the refused events that Kafka has are still open
	if err != nil {
		return err
	}
	// What comes from the stream follows them, too, if it was published before the database went back. Else Kafka has newer
	// ones for another reason: an operator has let them pass, or the configuration gives them another key.
	if len(missed) > 0 && wentBack {
		q.sink.SendBehind(func(r *sink.Record) bool {
			first := missed[checkpoint.NameOf(r.Topic, r.Key)]
			return first.Commit > 0 && first.Compare(checkpoint.Position{Commit: pglogrepl.LSN(r.Tag.Commit), Ordinal: r.Tag.Ordinal}) < 0
		})
	}
	if len(found) > 0 {
		q.log.Info("events in quarantine are in Kafka already: a backfill has published them, an answer of a broker was lost, or the database was restored", zap.Int("events", len(found)))
	}
	for ids := range slices.Chunk(found, foundAtOnce) {
		if err := callStore(ctx, func(ctx context.Context) error { return q.opt.Quarantine.Store.Found(ctx, ids) }); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	if len(unread) > 0 {
		if err = q.opt.Quarantine.Store.Keep(ctx, unread); err != nil {
			return err
		}
	}
	if len(there)+len(not) > 0 {
		if err = q.opt.Quarantine.Store.Published(ctx, there, "published"); err == nil {
			err = q.opt.Quarantine.Store.Unreleased(ctx, not, 0)
		}
	}
	stale := len(replaced)+len(found)+len(unread)+len(there)+len(not) > 0 || overtaken || !q.counted
	if err == nil && stale {
		err = q.opt.Quarantine.Store.Orphans(ctx)
	}
	if err == nil && len(there)+len(found)+len(replaced) > 0 {
		err = q.freed(ctx, in)
	}
	open := make(map[[16]byte]int64, len(in.Open))
	for _, o := range in.Open {
		open[o.Digest] = o.ID
	}
	for i := range in.Releasing {
		if was := &in.Releasing[i]; !slices.Contains(there, was.ID) { // it waits again
			open[was.Digest] = was.ID
		}
	}
	q.mu.Lock()
	q.thereAtStart = open
	q.mu.Unlock()
	if err == nil && stale { // before anything is kept
		if _, err := q.count(ctx); err != nil {
			q.log.Debug("quarantine not read", zap.Error(err))
		}
	}
	q.exists.Store(err == nil)
	q.on.Store(err == nil)
	return err
}

// delivered says whether Kafka has an event as the relay publishes it from quarantine. needed is false for a row that
// makes no event any more: Kafka lacks nothing then, and the newer events of its key may be there.
func (q *quarantine) delivered(ctx context.Context, was *checkpoint.Quarantined) (there, needed bool, err error) {
	if was.LacksValue() {
		return q.sink.DeliveredDigest(was.Digest), true, nil
	}
	r := q.recordOf(was)
	if was.Row && q.opt.Quarantine.Remake != nil && !tooLarge(was) {
		made, needed, err := q.opt.Quarantine.Remake(ctx, was)
		switch {
		case err == nil && !needed:
			return false, false, nil
		case err == nil:
			r = late(made, was)
		case IsRegistryAway(err) || slot.IsPassing(err):
			return false, false, err
		} // else no session could begin for this row: it counts as not delivered, and says at its release what is wrong
	}
	return q.sink.Delivered([]*sink.Record{r})[0], true, nil
}

// nameOf tells the keys of all topics apart.
func nameOf(topic string, key []byte) string { return topic + "\x00" + string(key) }

// freed lets groups go of which the last events were published by the relay before: else
// new ones would be held behind nothing. The stream is not read yet.
func (q *quarantine) freed(ctx context.Context, before *checkpoint.InQuarantine) error {
	now, err := q.opt.Quarantine.Store.InQuarantine(ctx, math.MaxUint64)
	if err != nil {
		return err
	}
	q.decisions, q.fromTable = deadletter.NewDecisions(now), now.FromTable // a refill must not publish the rows of replaced events that were found
	type group struct {
		key checkpoint.KeyName
		all bool
	}
	name := func(g checkpoint.Group) group { return group{checkpoint.NameOf(g.Topic, g.Key), g.All} }
	left := make(map[group]bool, len(now.Groups))
	for _, g := range q.heldGroups(now) {
		left[name(checkpoint.Group(g))] = true
		q.sink.Hold(g) // an operator may have made it meanwhile; see heldKeys
	}
	for _, g := range before.Groups {
		if !left[name(g)] {
			q.sink.HoldBack(sink.Group(g))
			q.sink.Free(sink.Group(g))
		}
	}
	return nil
}

// hasHandled says whether an event is or was in quarantine: it comes again because the
// slot is older.
func (q *quarantine) hasHandled(commit pglogrepl.LSN, ordinal uint32) bool {
	if len(q.handled) == 0 {
		return false
	}
	_, there := q.handled[checkpoint.Position{Commit: commit, Ordinal: ordinal}]
	return there
}

// allowed says why nothing may be sent to a topic that the store names; nil: it may.
func (q *quarantine) allowed(topic string) error {
	if q.opt.Quarantine.Refused == nil {
		return nil
	}
	return q.opt.Quarantine.Refused(topic)
}

// digest tells events apart by what they say. A row that made no record has its position in
// it, which is another one when it comes from the table.
func digest(r *sink.Record, row bool) [16]byte {
	if row {
		of := *r
		of.Value = deadletter.WithoutPosition(r.Value)
		r = &of
	}
	return sink.Digest(r)
}

// RecordOf gives an event as it is sent from quarantine.
func RecordOf(q *checkpoint.Quarantined) *sink.Record { return deadletter.RecordOf(q) }

// recordOf is RecordOf, but that an event of an older release may look as if the application had chosen its time.
func (q *quarantine) recordOf(was *checkpoint.Quarantined) *sink.Record {
	r := RecordOf(was)
	r.Dated = r.Dated && !q.opt.Quarantine.Undated
	return r
}

// FullError says that no more events are set aside.
type FullError struct {
	Events, Bytes int64
	// Table says that rows of the table are published. They are older than what is in quarantine, so
	// that nothing is released before they have come.
	Table bool
}

func (e *FullError) Error() string {
	return fmt.Sprintf("the quarantine is full: %d events with %d bytes", e.Events, e.Bytes)
}

// Hint says what to do.
func (e *FullError) Hint() string {
	const raise = "raise quarantine.max_events and quarantine.max_bytes, and restart"
	if e.Table {
		return raise + `; "walpost quarantine discard" makes room, too, but not for the events that are held behind. To mend their reasons does not help now: the relay publishes older rows of the table first`
	}
	return `"walpost quarantine list" shows the reasons; mend them, then "walpost quarantine retry"; or ` + raise
}

func positionOf(r *sink.Quarantined) checkpoint.Position {
	return checkpoint.Position{Commit: pglogrepl.LSN(r.Tag.Commit), Ordinal: r.Tag.Ordinal}
}

// keep makes events durable that the sink sets aside. Those of a key are in quarantine in the order of their
// commits.
func (q *quarantine) keep(ctx context.Context, list []sink.Quarantined) error {
	if list = q.withoutUnasked(list); len(list) == 0 {
		return nil
	}
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b sink.Quarantined) int { return positionOf(&a).Compare(positionOf(&b)) })
	q.mu.Lock()
	events, bytes, there, passed := q.summary.Events+q.events, q.summary.Bytes+q.bytes, q.thereAtStart, q.passed
	atLimit := events-q.exemptEvents >= q.opt.Quarantine.MaxEvents || bytes-q.exemptBytes >= q.opt.Quarantine.MaxBytes
	q.mu.Unlock()
	releasing := q.releaseTx.Load()
	entries := make([]checkpoint.Quarantined, len(list))
	fresh, size := int64(0), int64(0)
	var stay, staying int64 // events that were to be released, and their bytes
	groupWaits, topicWaits := false, false
	for i := range list {
		in, out := &list[i], &entries[i]
		*out = checkpoint.Quarantined{
			State: checkpoint.State(in.Scope), Reason: in.Reason, Detail: in.Detail, Row: in.Row,
			Topic: in.Topic, Partition: in.Partition, Key: in.Key, Value: in.Value, Time: in.Time,
			Unplaced: q.opt.Source.Polls && q.beyond.Load(),
		}
		out.Headers = slices.Grow(out.Headers, len(in.Headers))
		for _, h := range in.Headers {
			out.Headers = append(out.Headers, checkpoint.Header(h))
		}
		name := q.eventName(in.Record, in.Row)
		out.EventID = name.ID
		wait := retryIn(in.Reason, 1)
		if releasing != 0 && in.Tag.Tx == releasing {
			was := &q.releaseBatch[in.Tag.Ordinal]
			out.ID, out.Committed, wait = was.ID, was.Committed, retryIn(in.Reason, was.Attempts+1)
			if in.Reason == sink.NoSuchPartition && was.Reason == in.Reason {
				wait = 5 * time.Second // an operator may have added the partition, and the sink does not know it yet
			}
			stay++
			staying += int64(was.Bytes)
			if !was.Row {
				out.Value, out.Headers = nil, nil // they are there
			}
			groupWaits, topicWaits = true, topicWaits || out.State == checkpoint.StateTopic
			// The first one of a key that stays is what the others wait for.
			if key := nameOf(out.Topic, out.Key); !q.refusedKeys[key] {
				q.refusedKeys[key] = true
				if out.State == checkpoint.StateBehind { // it is not refused itself: its topic takes nothing
					out.State, out.RetryAt = checkpoint.StateRefused, q.now().Add(5*time.Second)
				}
			}
		} else {
			fresh++
			size += int64(len(in.Value))
			out.Table = name.Table
			if out.Digest = digest(in.Record, in.Row); in.Tag.Tx != q.table.Load() {
				at := positionOf(in)
				out.Commit, out.Ordinal = at.Commit, at.Ordinal
				out.Committed, out.Again = q.tracker.CommitTime(in.Tag.Tx), at.Compare(passed) < 0
				if in.Row && in.Topic != "" && !out.Again {
					passed = at // it does not wait for older events that are on their way to Kafka, and may be refused, too
				}
			}
			if out.EventID != "" {
				out.There = there[out.Digest]
			}
		}
		// RecordOf tells by these two whether the application has chosen the time. The sink may have set it again.
		switch {
		case in.Row:
		case !in.Dated && out.Committed.IsZero():
			out.Committed = in.Time
		case !in.Dated:
			out.Time = out.Committed
		case out.Time.Equal(out.Committed):
			out.Committed = out.Committed.Add(time.Microsecond)
		}
		if out.State == checkpoint.StateTopic {
			continue // run tries the topic
		}
		if wait > 0 {
			out.RetryAt = q.now().Add(wait)
		}
	}
	if fresh > 0 {
		full := !q.beyond.Load() && !q.lacksOlder.Load() && atLimit // a list is kept as a whole, and may exceed them alone
		if q.full.Store(full); full {
			return &FullError{events, bytes, q.table.Load() != 0}
		}
	}
	if err := failpoint.Fail("relay.before-keep"); err != nil {
		return err
	}
	q.mu.Lock()
	q.passed = passed
	for i := range entries {
		q.newestKept = max(q.newestKept, entries[i].Commit)
	}
	q.mu.Unlock()
	err := q.opt.Quarantine.Store.Keep(ctx, entries)
	switch {
	case errors.Is(err, checkpoint.ErrTakenOver):
		q.takenOver(&TakenOverError{err})
	case errors.Is(err, checkpoint.ErrGone):
		q.takenOver(err) // a new session would claim it, and waits for these events
	}
	if err == nil {
		err = q.confirmer.noteStandbyRow(ctx)
	}
	if err != nil {
		return err
	}
	failpoint.Hit("relay.after-keep")
	if groupWaits {
		q.releaseRefused.Store(true)
	}
	if topicWaits {
		q.releaseTopicHeld.Store(true)
	}
	q.mu.Lock()
	q.events += fresh + stay // published takes them off
	q.bytes += size + staying
	for _, r := range list {
		if isUnasked(r) {
			q.unasked.add(r)
		}
	}
	q.mu.Unlock()
	return nil
}

// retryIn is after how long the relay tries an event again by itself, because an operator may
// have changed a setting of the topic. Zero: it does not.
func retryIn(reason string, attempts int) time.Duration {
	switch reason {
	case sink.InvalidTimestamp, sink.MessageTooLarge, sink.RecordListTooLarge, sink.RequestTooLarge, sink.TopicDenied, sink.UnsupportedCompression, sink.NoSuchPartition:
		return retry.Doubled(5*time.Minute, time.Hour, attempts-1)
	}
	return 0
}

// snapshot gives what is known of the quarantine; nil: there is none.
func (c *census) snapshot() *checkpoint.QuarantineSummary {
	if !c.exists.Load() {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.summary
	return &s
}

// tellLeft says at the end of a relay what it leaves in quarantine.
func (c *census) tellLeft(log *zap.Logger) {
	if !c.exists.Load() {
		return
	}
	c.mu.Lock()
	left := c.summary.Events + c.events
	c.mu.Unlock()
	if left > 0 {
		log.Warn("events are left in quarantine: no other tool that takes the slot publishes them", zap.Int64("events", left),
			zap.String("hint", `"walpost quarantine list" shows them; "walpost quarantine retry --all --offline" publishes them without a relay`))
	}
}

func explained(err error) string {
	if h := hint(err); h != "" {
		return err.Error() + "; " + h
	}
	return err.Error()
}
