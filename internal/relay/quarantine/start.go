package quarantine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/silence"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// gatherTime is how long the slot's position may wait for events that are quarantined one by one.
const gatherTime = 200 * time.Millisecond

// Prepare reads the quarantine before the stream is read, and fills in what the sink needs. It returns nil if this
// term has no quarantine.
func (q *Keeper) Prepare(ctx context.Context, from, walEnd pglogrepl.LSN, forSink *sink.Quarantine) (*checkpoint.InQuarantine, error) {
	if q.opt.Store == nil || q.sink == nil || q.term.CheckpointOff() {
		q.exists.Store(false)
		return nil, nil
	}
	ctx, cancel := silence.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if q.opt.Off {
		left, err := q.opt.Store.Quarantine(ctx)
		if err == nil && left.Events > 0 {
			return nil, notEmptyError(left.Events)
		}
		if errors.Is(err, checkpoint.ErrNoStore) {
			err = nil
		}
		return nil, err
	}
	in, err := q.opt.Store.InQuarantine(ctx, from)
	if errors.Is(err, checkpoint.ErrNoStore) {
		q.exists.Store(false)
		// Later events would pass those in a table that lacks a grant, or a column of this release.
		if failed := q.term.CheckHidden(ctx, err); failed != nil {
			return nil, failed
		}
		q.log.Warn("running without a quarantine: an event that Kafka refuses blocks the events after it", zap.Error(err),
			zap.Stringer("hint", problem.Do("run %q to create the table, or %q to grant the privileges", walpost.Init, walpost.InitGrantRelay)))
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	q.handled, q.decisions, q.fromTable = in.Committed, NewDecisions(in), in.FromTable
	q.mu.Lock()
	q.passed = checkpoint.Position{Commit: walEnd} // older events may come again
	q.mu.Unlock()
	*forSink = sink.Quarantine{Keep: q.Keep, TopicAfter: q.opt.TopicAfter, InARow: q.opt.InARow}
	if !q.polls { // polling reads on only when all that it has read is settled
		forSink.Gather = gatherTime
	}
	forSink.Groups, forSink.WaitOnLoss = q.heldGroups(in), q.term.HoldsLostTopics()
	if _, err = q.count(ctx); err == nil && len(in.Releasing) == 0 {
		err = q.opt.Store.Orphans(ctx)
	}
	q.counted = err == nil // otherwise Begin tries again
	forSink.Reasons = q.topicReasons()
	return in, nil
}

// ErrNotEmpty reports events in a disabled quarantine. No relay would publish them, and later events of their
// aggregates would pass them.
var ErrNotEmpty = errors.New("the quarantine is disabled and not empty")

func notEmptyError(events int64) error {
	return &problem.Error{
		Err:  ErrNotEmpty,
		Text: fmt.Sprintf("quarantine.enabled is false, and %d events are in quarantine: later events of their aggregates would be published before them", events),
		Fix:  problem.Do("set quarantine.enabled to true until these events are published; %q shows why they are quarantined", walpost.QuarantineList),
	}
}

// foundAtOnce bounds one statement: after a backfill, Kafka can have all events of a full quarantine.
const foundAtOnce = 10_000

// Begin compares what Prepare returned with Kafka, and turns the quarantine on. It is called after the
// deduplication scan. A killed relay may have published what it was releasing, and a restored database does not
// know what was released since.
func (q *Keeper) Begin(ctx context.Context, in *checkpoint.InQuarantine) error {
	if in == nil {
		return nil
	}
	// After an event that Kafka lacks, no later one of its key counts as published: a compacted topic may have
	// lost only the older event, and the newest must come last. The same holds after a refused event, which is
	// published as soon as Kafka accepts it. Events without a topic have no order.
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
		if o.NoTable && !q.messages { // the configuration does not ask for it, and later ones do not wait for it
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
	repaired, err := q.repairedDigests(ctx, in.Open)
	if err != nil {
		return err
	}
	wentBack := q.restored() || len(replaced) > 0 // else no release was forgotten
	for _, o := range in.Open {
		find := q.sink.DeliveredDigest
		if o.At.Commit == 0 { // it came from the table, and the stream may bring it too
			find = q.sink.HasDigest
		}
		delivered, needed := find(o.Digest), true
		if sum, ok := repaired[o.ID]; ok && !delivered {
			delivered = q.sink.HasDigest(sum)
		}
		if !delivered && (o.Remade || replaced[o.ID]) && wentBack {
			var was *checkpoint.Quarantined
			err := callStore(ctx, func(ctx context.Context) (err error) {
				was, err = q.opt.Store.Waiting(ctx, o.ID)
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
	// After a restore, events from the stream must follow them too, even if they were published before. Without one,
	// Kafka has newer events because an operator let them pass, or the configuration gives them another key.
	if len(missed) > 0 && wentBack {
		q.sink.SendBehind(func(r *sink.Record) bool {
			first := missed[checkpoint.NameOf(r.Topic, r.Key)]
			return first.Commit > 0 && first.Compare(checkpoint.Position{Commit: pglogrepl.LSN(r.Tag.Commit), Ordinal: r.Tag.Ordinal}) < 0
		})
	}
	if len(found) > 0 {
		q.log.Info("quarantined events are already in Kafka: a backfill published them, a broker's response was lost, or the database was restored", zap.Int("events", len(found)))
	}
	for ids := range slices.Chunk(found, foundAtOnce) {
		if err := callStore(ctx, func(ctx context.Context) error { return q.opt.Store.Found(ctx, ids) }); err != nil {
			return err
		}
	}
	ctx, cancel := silence.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if len(unread) > 0 {
		if err = q.opt.Store.Keep(ctx, unread); err != nil {
			return err
		}
	}
	if len(there)+len(not) > 0 {
		if err = q.opt.Store.Published(ctx, there, "published"); err == nil {
			err = q.opt.Store.Unreleased(ctx, not, 0)
		}
	}
	stale := len(replaced)+len(found)+len(unread)+len(there)+len(not) > 0 || overtaken || !q.counted
	if err == nil && stale {
		err = q.opt.Store.Orphans(ctx)
	}
	if err == nil && len(there)+len(found)+len(replaced) > 0 {
		err = q.freed(ctx, in)
	}
	open := make(map[[16]byte]int64, len(in.Open))
	for id, sum := range repaired {
		open[sum] = id
	}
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
			q.log.Debug("cannot read the quarantine", zap.Error(err))
		}
	}
	q.exists.Store(err == nil)
	q.on.Store(err == nil)
	return err
}

// delivered reports whether Kafka has an event in the form in which it would be released. needed is false for a
// row that yields no event any more: Kafka lacks nothing then, and may have newer events of its key.
func (q *Keeper) delivered(ctx context.Context, was *checkpoint.Quarantined) (there, needed bool, err error) {
	if was.LacksValue() {
		return q.sink.DeliveredDigest(was.Digest), true, nil
	}
	r := q.recordOf(was)
	if was.Row && q.opt.Remake != nil && !tooLarge(was) {
		made, needed, err := q.opt.Remake(ctx, was)
		switch {
		case err == nil && !needed:
			return false, false, nil
		case err == nil:
			r = late(made, was)
		case isTransient(err):
			return false, false, err
		} // else no session could begin for this row: it counts as not delivered, and says at its release what is wrong
	}
	return q.sink.Delivered([]*sink.Record{r})[0], true, nil
}

// isTransient reports whether err is an outage of a schema registry or of PostgreSQL.
func isTransient(err error) bool {
	reject, ok := errors.AsType[*event.Reject](err)
	return ok && reject.Passing || slot.IsPassing(err)
}

// freed unblocks the groups whose last events the previous relay published. Otherwise new events would wait for
// nothing. The stream is not read yet.
func (q *Keeper) freed(ctx context.Context, before *checkpoint.InQuarantine) error {
	now, err := q.opt.Store.InQuarantine(ctx, math.MaxUint64)
	if err != nil {
		return err
	}
	q.decisions, q.fromTable = NewDecisions(now), now.FromTable // a backfill must not publish the rows of replaced events that were found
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
