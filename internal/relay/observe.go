package relay

import (
	"maps"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

const (
	// catchUpAge is the age of the oldest event from which the relay is catching up.
	catchUpAge = 10 * time.Second
	// decoding is how long the server usually takes at most until we have received what it
	// has written, or know that there is no event in it.
	decoding = time.Second
)

// Snapshot tells how things are. Safe for concurrent use; it waits for nothing.
func (r *Relay) Snapshot() Snapshot {
	now := r.now()
	term := r.current()
	observed := r.monitor.Latest()
	sinkStatus := r.sink.Status()
	sinkStatus.Deleted = r.forgotten.exclude(sinkStatus.Deleted)
	transactions, events, oldest := term.tracker.Pending()

	stream, confirmed := r.confirmer.current()
	broken := r.confirmer.publicationError()
	var heldBack, commitWaits error
	s := Snapshot{
		At: now, Instance: r.opt.Instance, SlotName: r.opt.SlotName,
		SlotStreaming: stream != nil, blocked: term.pump.wait.Load() != forServer, LowWater: term.tracker.Mark(), Confirmed: confirmed,
		Pending: transactions, OldestPending: oldest,
		EventsReceived: r.status.received.Load(), EventsPublished: r.status.published.Load(),
		Sink: sinkStatus, CheckpointOff: r.checkpointer.whyOff(),
		Gaps: r.gaps.Open(), Quarantine: r.census.Snapshot(), Maintenance: r.maintenance.at(now), MaintenanceKnown: r.maintenance.known(), KafkaOnly: r.kafkaOnly.known(),
		Slot: observed.Info, SlotErr: observed.Err, SlotAt: observed.At, SlotTook: observed.Took,
	}
	if r.opt.Source.Cursor != nil {
		s.Cursor = r.opt.Source.Cursor()
	}
	if size := r.status.snapshotting.Load(); size != nil {
		s.InitialRows = new(size.resumedAt + term.pump.turns.Load())
		s.InitialTotal = size.total
	}
	s.pump = r.pumpWait(now)
	s.followsSnapshot = term.followsSnapshot.Load()
	s.CopyOff, _ = r.copies.off()
	s.CleanupWaits = term.cleanupWaits(&sinkStatus)
	s.undated, s.unread = r.backlog.undated(), r.checkpointer.unread()
	s.Publication = r.publication.mark()
	if r.opt.Placement != nil {
		s.report(health.OtherPartitioner, r.opt.Placement.Mismatch())
	}
	if r.opt.Cleanup != nil && !r.WaitsForSlot() {
		s.report(health.CleanupFailed, r.opt.Cleanup())
	}
	if r.opt.Findings != nil {
		s.Findings = append(s.Findings, r.opt.Findings()...)
	}
	s.report(health.CertificateInvalid, sinkStatus.Certificate)
	if stream != nil {
		s.Received, s.Confirmed, s.LastServerMessage = stream.Positions()
		heldBack = stream.HeldBack()
	}
	if i := observed.Info; heldBack == nil && i != nil && i.HeldBack != nil && i.Ahead(s.Received) {
		heldBack = i.HeldBack
	}
	if r.opt.Store != nil {
		commitWaits = r.opt.Store.HeldBack()
	}
	if observed.Published != nil || observed.PublicationErr != nil {
		ok := observed.PublicationErr == nil && broken == nil
		s.PublicationOK = &ok
	}

	r.status.mu.Lock()
	defer r.status.mu.Unlock()
	t := r.status
	s.StartedAt, s.State, s.Since, s.Reason = t.started, t.state, t.since, t.reason.String()
	s.SystemID, s.Timeline = t.known.SystemID, t.known.Timeline
	s.LastEventCommit = t.newest
	s.ClockSkew, s.SkewKnown = t.clockSkew()
	if ahead := sinkStatus.ClockAhead; ahead != nil && s.SkewKnown {
		s.report(health.ClockWrong, wrongClock(s.ClockSkew+*ahead, *ahead))
	}
	s.selectionErr = observed.SelectionErr
	s.report(health.HeadersAbsent, t.headers.err())
	s.Ignored = maps.Clone(t.ignored)
	s.explain(t.err)
	events = s.withPoison(t, events)
	ahead := isAhead(observed, s.Received) && now.Sub(observed.At) > decoding
	s.age(now, t, events, ahead)
	s.PublishedSec = t.rate(now, s.EventsPublished)
	s.findPoison(term, t)
	s.judge(now, t, events, term.starting())
	s.waitsForStandby(heldBack, commitWaits)
	s.blameDSN()
	if (s.Ready || s.Reason == health.Gap.String() || s.Reason == health.GapUnproven.String()) && r.opt.Source.CommitsElsewhere != nil { // first that has to end
		if err := r.opt.Source.CommitsElsewhere(); err != nil {
			s.Ready, s.StandbyReady, s.Reason = false, false, classify(err).reason.String()
			s.explain(err)
		}
	}
	if t.state == WaitingForSlot || t.reason == health.RoutingDiffers { // only the relay that has the slot keeps these up
		s.Quarantine, s.KafkaOnly, s.CheckpointOff, s.CopyOff, s.Sink.Protection = nil, checkpoint.KafkaOnlySummary{}, nil, "", sink.Protection{}
		s.CleanupWaits = ""
	} else {
		s.report(health.BackfillLate, r.backfills.Late(s.Gaps))
	}
	if s.Ready && s.Quarantine != nil && len(s.Quarantine.Reasons) > 0 {
		// An operator has to act. All other events are published meanwhile.
		s.Detail, s.Hint = s.Quarantine.String(), problem.Do("%q shows the fix for each reason", walpost.Status)
	}
	return s
}

// WaitsForSlot reports whether another process has the slot or cursor.
func (r *Relay) WaitsForSlot() bool {
	r.status.mu.Lock()
	defer r.status.mu.Unlock()
	return r.status.state == WaitingForSlot
}

// InOutage reports whether the relay cannot query its slot, or has a fault that stops all events.
func (r *Relay) InOutage() bool {
	s := r.Snapshot()
	return s.SlotErr != nil || !s.StandbyReady && health.ParseCode(s.Reason).Kind().Impact == health.Stops
}

// report adds a finding that only this relay can detect, unless err is nil.
func (s *Snapshot) report(code health.Code, err error) {
	if err != nil {
		f := health.FindingOf(code, err)
		f.Origin = health.RelayOnly
		s.Findings = append(s.Findings, f)
	}
}

// blameDSN makes a new address in the DSN file the reason, if the relay cannot stream from the former one.
func (s *Snapshot) blameDSN() {
	i := slices.IndexFunc(s.Findings, func(f health.Finding) bool { return f.Code == health.DSNChanged })
	if i < 0 || s.SlotStreaming || s.State != Holding || health.ParseCode(s.Reason).Kind().Part != health.Postgres {
		return
	}
	s.Reason = health.DSNChanged.String()
	s.Detail = s.Findings[i].Text + ": " + s.Detail
	s.Hint = s.Findings[i].Hint
	s.Findings = slices.Delete(s.Findings, i, i+1)
}

// waitsForStandby names a standby that stops delivery.
func (s *Snapshot) waitsForStandby(stream, commit error) {
	s.setReadiness(s.readiness().WithStandby(stream, commit, health.RemedyOf))
}

// explain takes the two lines for people out of an error.
func (s *Snapshot) explain(err error) {
	if err == nil {
		return
	}
	s.Detail, s.Hint = err.Error(), health.RemedyOf(err)
}

// isAhead says whether the server, or its primary, had written WAL at the monitor's last look that has
// not come yet. There may be events in it.
func isAhead(seen slot.Observation, received pglogrepl.LSN) bool {
	return seen.Info != nil && seen.Info.Ahead(received)
}

// backlog knows how old the oldest event is that is not published.
type backlog struct {
	*env
	monitor   Monitor
	status    *status
	confirmer *confirmer
}

// caughtUp notes that nothing is unpublished, if the server has nothing more to send: while it
// decodes a large transaction, it may tell of a position that lags far. received is
// where we are; zero: what the stream says.
func (b *backlog) caughtUp(received pglogrepl.LSN) {
	stream, _ := b.confirmer.current()
	if stream == nil {
		return
	}
	if received == 0 {
		received, _, _ = stream.Positions()
	}
	if received >= stream.WALEnd() && !isAhead(b.monitor.Latest(), received) {
		b.status.caughtUp(b.now())
	}
}

// withPoison counts an event in the way of the pump: it was not handed over, but it is the oldest that is
// not published.
func (s *Snapshot) withPoison(t *status, events int) int {
	if t.poison == nil || events > 0 {
		return events
	}
	s.OldestPending = t.poison.Committed
	return 1
}

// eventsWait says that events have come and are not published.
func (b *backlog) eventsWait() bool {
	_, events, _ := b.current().tracker.Pending()
	return events > 0 || b.status.poisoned.Load()
}

// unpublished is how old the oldest event may be that is not published, for the next relay; nil: not known.
func (b *backlog) unpublished() *time.Duration {
	s := Snapshot{undated: b.undated()}
	var events int
	_, events, s.OldestPending = b.current().tracker.Pending()
	t := b.status
	t.mu.Lock()
	defer t.mu.Unlock()
	s.ClockSkew, _ = t.clockSkew()
	if s.age(b.now(), t, s.withPoison(t, events), true); !s.AgeKnown || s.AgeAtLeast {
		return nil
	}
	return &s.Age
}

// undated says that the source does not know when rows were written, but since when they are known to wait.
func (b *backlog) undated() bool {
	return b.opt.Source.Undated != nil && b.opt.Source.Undated()
}

// age of the oldest event that is not published, by the server's clock. With
// nothing pending and a server that was heard of lately it is zero, unless that is ahead.
// Otherwise it can only be bounded: by the time since it last was zero, or since the commit of the newest
// event that has come. The server may read much WAL again before it sends anything to a new relay, so what
// the last one has left counts, too.
func (s *Snapshot) age(now time.Time, t *status, events int, ahead bool) {
	zeroAt, lastHeard := t.zeroAt, t.lastHeard
	bound := later(zeroAt, t.leftAt)
	if !t.came.IsZero() && !s.undated {
		bound = later(bound, t.came.Add(-s.ClockSkew))
	}
	switch {
	case events > 0:
		s.AgeKnown, s.AgeExact, s.AgeAtLeast = true, !s.undated, s.undated
		s.Age = max(now.Add(s.ClockSkew).Sub(s.OldestPending), 0)
	case !ahead && s.SlotStreaming && !lastHeard.IsZero() && zeroAt.After(lastHeard.Add(-time.Second)) && now.Sub(lastHeard) < health.Silence:
		s.AgeKnown, s.AgeExact = true, true
	case !bound.IsZero():
		s.AgeKnown = true
		s.Age = max(now.Sub(bound), 0)
	case !t.firstAt.IsZero():
		s.AgeKnown, s.AgeAtLeast = true, true
		s.Age = now.Sub(t.firstAt)
	case s.Reason == health.OnlyPrinted.String(): // no other instance tells
		s.AgeKnown = true
		s.Age = now.Sub(s.Since)
	}
}

// findPoison shows the event in the way: the pump's, or the sink's first.
func (s *Snapshot) findPoison(r *term, t *status) {
	if t.poison != nil {
		p := *t.poison
		s.Poison = &p
		s.explain(t.poisonErr)
		return
	}
	for i := range s.Sink.Holds {
		h := &s.Sink.Holds[i]
		if h.Class != sink.Poison || h.Poison == nil {
			continue
		}
		p := Poison{
			Ordinal: h.Poison.Tag.Ordinal, Topic: h.Topic, Partition: h.Partition,
			Reason: h.Reason, Since: h.Since,
		}
		if h.Err != nil {
			p.Reason = h.Err.Error()
		}
		p.CommitLSN, _ = r.tracker.CommitLSN(h.Poison.Tag.Tx)
		if tables := r.opt.Translator.Tables(); int(h.Poison.Tag.Source) < len(tables) {
			p.Table = tables[h.Poison.Tag.Source]
		}
		p.EventID = route.EventID(r.opt.Translator, h.Poison.Headers)
		s.Poison = &p
		return
	}
}

// judge refines the state and decides readiness.
func (s *Snapshot) judge(now time.Time, t *status, events int, recovering bool) {
	p := health.Process{
		Now: now, Readiness: s.readiness(), Recovering: recovering, Initial: t.initial, Streaming: s.SlotStreaming, Blocked: s.blocked,
		Events: events, Moved: later(t.lastAck, s.OldestPending.Add(-s.ClockSkew)), LastServerMessage: s.LastServerMessage,
		CaughtUp: s.AgeKnown && (s.AgeExact || events > 0) && s.Age < catchUpAge,
		Sink:     &s.Sink, Slot: s.Slot, SlotErr: s.SlotErr, SlotAt: s.SlotAt, PublicationBroken: s.PublicationOK != nil && !*s.PublicationOK,
		Gaps: s.Gaps, Unpublished: s.selectionErr, Unread: s.unread, OpenTransaction: t.openTransaction, Locked: t.locked, HintOf: health.RemedyOf,
		OpensSnapshot: s.InitialRows != nil, FollowsSnapshot: s.followsSnapshot, Pump: s.pump,
	}
	if s.CheckpointOff != nil {
		p.CheckpointOff = s.CheckpointOff.Append(afterRestart)
	}
	if t.poison != nil {
		p.Poisoned, p.PoisonSince = true, t.poison.Since
	}
	if f := t.unresolved(s.LowWater); f != nil && f.recurs {
		p.FailedReason, p.FailedErr, p.FailedSince = f.reason, f.err, f.since
	}
	s.setReadiness(p.Judge())
	if f := p.OutrankedStall(health.ParseCode(s.Reason)); f != nil {
		s.Findings = append(s.Findings, *f)
	}
	s.StandbyFault = p.StandbyFault()
	if f := s.StandbyFault; f != nil && f.Part == health.Kafka && f.Code != health.KafkaConnecting { // slot_unchecked is a finding already
		s.Findings = append(s.Findings, health.CannotTakeOver(*f, f.Text))
	}
}

func (s *Snapshot) readiness() health.Readiness {
	return health.Readiness{State: s.State, Since: s.Since, Reason: health.ParseCode(s.Reason), Detail: s.Detail, Hint: s.Hint, Ready: s.Ready, StandbyReady: s.StandbyReady}
}

func (s *Snapshot) setReadiness(r health.Readiness) {
	s.State, s.Since, s.Reason, s.Detail, s.Hint, s.Ready, s.StandbyReady = r.State, r.Since, r.Reason.String(), r.Detail, r.Hint, r.Ready, r.StandbyReady
}

func later(times ...time.Time) time.Time {
	var latest time.Time
	for _, t := range times {
		if t.After(latest) {
			latest = t
		}
	}
	return latest
}
