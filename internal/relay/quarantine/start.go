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
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// gatherTime is how long the slot's position may wait for events that are quarantined one by one.
const gatherTime = 200 * time.Millisecond

// foundAtOnce bounds one statement: after a backfill, Kafka can have all events of a full quarantine.
const foundAtOnce = 10_000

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

// Starter opens the quarantine for a term. Prepare runs before the deduplication scan and Begin after it, both before
// the stream is read.
type Starter struct {
	env
	term   Term
	sink   Sink
	census censusReader
	index  *Index
	writer *Writer

	polls, messages, timed bool // see Parts
	counted                bool // Prepare has read the summary and checked for orphans
}

// Prepare reads the entries, and fills in what the sink needs. It returns nil if this term has no quarantine.
func (s *Starter) Prepare(ctx context.Context, from, walEnd pglogrepl.LSN, forSink *sink.Quarantine) (*checkpoint.InQuarantine, error) {
	if s.opt.Store == nil || s.sink == nil {
		s.census.exists.Store(false)
		return nil, nil
	}
	ctx, cancel := silence.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if cause := s.term.CheckpointOff(); cause != nil {
		s.census.exists.Store(false)
		return nil, s.term.CheckHidden(ctx, cause)
	}
	if s.opt.Off {
		return nil, s.requireEmpty(ctx)
	}
	entries, err := s.opt.Store.InQuarantine(ctx, from)
	if errors.Is(err, checkpoint.ErrNoStore) {
		s.census.exists.Store(false)
		// Later events would overtake those in a table that lacks a grant, or a column of this version.
		if hidden := s.term.CheckHidden(ctx, err); hidden != nil {
			return nil, hidden
		}
		s.log.Warn("running without a quarantine: an event that Kafka refuses blocks the events after it", zap.Error(err),
			zap.Stringer("hint", problem.Do("run %q to create the table, or %q to grant the privileges", walpost.Init, walpost.InitGrantRelay)))
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	s.index.commitTimes = entries.Committed
	s.index.loadDecisions(entries)
	s.writer.advance(arrivalOrder{lateBelow: checkpoint.Position{Commit: walEnd}}) // older events may come again
	s.counted = s.count(ctx, entries) == nil                                       // otherwise Begin tries again
	*forSink = s.sinkOptions(entries)
	return entries, nil
}

// count updates the census, and has the store clean up unless there is a release to reconcile first.
func (s *Starter) count(ctx context.Context, entries *checkpoint.InQuarantine) error {
	if entries.Empty {
		s.census.setEmpty(s.now())
		return nil
	}
	if _, err := s.census.read(ctx); err != nil || len(entries.Releasing) > 0 {
		return err
	}
	return s.opt.Store.Orphans(ctx)
}

// requireEmpty returns ErrNotEmpty if the store has events.
func (s *Starter) requireEmpty(ctx context.Context) error {
	summary, err := s.opt.Store.Quarantine(ctx)
	if err == nil && summary.Events > 0 {
		return notEmptyError(summary.Events)
	}
	if checkpoint.IsOutdated(err) {
		return s.term.CheckHidden(ctx, err)
	}
	return checkpoint.IgnoreNoStore(err)
}

func (s *Starter) sinkOptions(entries *checkpoint.InQuarantine) sink.Quarantine {
	o := sink.Quarantine{
		Keep: s.writer.Keep, TopicAfter: s.opt.TopicAfter, InARow: s.opt.InARow,
		Groups: s.blockedGroups(entries), WaitOnLoss: s.term.HoldsLostTopics(), Reasons: map[string]string{},
		InReplay: len(entries.Committed) > 0,
	}
	if !s.polls { // polling continues only when all that it has read is settled
		o.Gather = gatherTime
	}
	for _, r := range s.census.current().summary.Reasons {
		if r.WholeTopic {
			o.Reasons[r.Topic] = r.Reason
		}
	}
	return o
}

// blockedGroups returns the groups that the sink must block. The relay quarantines the newer events of a topic that
// has lost records until their backfill. That backfill passes them, because its rows are older or the same. Keys with
// refused events stay blocked.
func (s *Starter) blockedGroups(entries *checkpoint.InQuarantine) (groups []sink.Group) {
	passes := s.term.PassesWaitingTopics()
	for _, g := range entries.Groups {
		if !g.All || !passes {
			groups = append(groups, sink.Group(g))
		}
	}
	return groups
}

// Begin reconciles the entries from Prepare with Kafka, and turns the quarantine on. A killed relay may have published
// what it was releasing, and a restored database does not know what was released since.
func (s *Starter) Begin(ctx context.Context, entries *checkpoint.InQuarantine) error {
	if entries == nil {
		return nil
	}
	facts, err := s.gatherFacts(ctx, entries)
	if err != nil {
		return err
	}
	p := reconcile(entries, facts)
	if s.term.PassesWaitingTopics() {
		s.index.unread = newWaitingKeys(entries.Open, p.found)
	}
	return s.apply(ctx, p, entries.Groups)
}

// apply carries out a plan. blocked are the groups that had open entries before it.
func (s *Starter) apply(ctx context.Context, p plan, blocked []checkpoint.Group) error {
	anyOvertaken, err := s.markOvertaken(ctx, p.overtaken) // first, while the entries that prove it are still open
	if err != nil {
		return err
	}
	if len(p.resendAfter) > 0 {
		s.sink.SendBehind(p.resendAfter.precede)
	}
	if len(p.found) > 0 {
		s.log.Info("quarantined events are already in Kafka: a backfill published them, a broker's response was lost, or the database was restored",
			zap.Int("events", len(p.found)))
	}
	for ids := range slices.Chunk(p.found, foundAtOnce) {
		if err := continuity.CallStore(ctx, func(ctx context.Context) error { return s.opt.Store.Found(ctx, ids) }); err != nil {
			return err
		}
	}
	ctx, cancel := silence.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if len(p.oversized) > 0 {
		if err := s.opt.Store.Keep(ctx, p.oversized); err != nil {
			return err
		}
	}
	s.writer.needsReorder.Store(p.needsReorder)
	s.writer.setOpenAtStart(p.openAtStart)
	if p.changesEntries() || anyOvertaken || !s.counted {
		err = s.settle(ctx, p, blocked)
	}
	s.census.exists.Store(err == nil)
	s.writer.on.Store(err == nil)
	return err
}

// markOvertaken leaves entries to an operator's decision, and reports whether the store has changed any.
func (s *Starter) markOvertaken(ctx context.Context, list []checkpoint.Overtaken) (bool, error) {
	if len(list) == 0 {
		return false, nil
	}
	events, err := queryStore(ctx, s.opt.Store.NoteOvertaken, list)
	if events > 0 {
		s.log.Warn("quarantined events need an operator's decision", zap.Int64("events", events), zap.String("reason", checkpoint.NewerInKafka),
			zap.Error(checkpoint.ErrNewerInKafka), zap.Stringer("hint", checkpoint.ErrNewerInKafka.Remedy()))
	}
	return events > 0, err
}

// settle ends the interrupted release, and updates what depends on the entries: retries, blocked groups and the census.
func (s *Starter) settle(ctx context.Context, p plan, blocked []checkpoint.Group) error {
	if len(p.published)+len(p.unreleased) > 0 {
		if err := s.opt.Store.Published(ctx, p.published, "published"); err != nil {
			return err
		}
		if err := s.opt.Store.Unreleased(ctx, p.unreleased, 0); err != nil {
			return err
		}
	}
	if err := s.opt.Store.Orphans(ctx); err != nil {
		return err
	}
	if p.changesGroups {
		if err := s.reloadGroups(ctx, blocked); err != nil {
			return err
		}
	}
	if _, err := s.census.read(ctx); err != nil { // before the Writer adds anything
		s.log.Debug("cannot read the quarantine", zap.Error(err))
	}
	return nil
}

// reloadGroups unblocks the groups whose last entries the previous relay published. Otherwise new events would wait
// for nothing.
func (s *Starter) reloadGroups(ctx context.Context, before []checkpoint.Group) error {
	entries, err := s.opt.Store.InQuarantine(ctx, math.MaxUint64)
	if err != nil {
		return err
	}
	s.index.loadDecisions(entries) // a backfill must not publish the rows of replaced events that were found
	type groupID struct {
		key checkpoint.KeyName
		all bool
	}
	stillBlocked := make(map[groupID]bool, len(entries.Groups))
	for _, g := range s.blockedGroups(entries) {
		stillBlocked[groupID{checkpoint.NameOf(g.Topic, g.Key), g.All}] = true
		s.sink.Hold(g) // an operator may have created the group meanwhile; see Releaser.unblock
	}
	for _, g := range before {
		if !stillBlocked[groupID{checkpoint.NameOf(g.Topic, g.Key), g.All}] {
			s.sink.HoldBack(sink.Group(g))
			s.sink.Free(sink.Group(g))
		}
	}
	return nil
}
