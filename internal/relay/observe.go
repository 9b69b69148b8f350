package relay

import (
	"cmp"
	"maps"
	"time"

	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// decoding is how long the server usually takes at most until we have received what it
// has written, or know that there is no event in it.
const decoding = time.Second

// Snapshot returns the relay's state and readiness. It is safe for concurrent use, and waits for nothing.
func (r *Relay) Snapshot() health.Snapshot {
	t, observed := r.current(), r.monitor.Latest()
	s := health.Snapshot{At: r.now(), Instance: r.opt.Instance, SlotName: r.opt.SlotName}
	r.observeDelivery(&s, t)
	r.observeSource(&s, observed)
	r.observeFindings(&s)
	r.status.observe(&s, r.backlog.undated(), isAhead(observed, s.Received) && s.At.Sub(observed.At) > decoding)
	if s.Poison == nil {
		s.Poison = t.sinkPoison(s.Sink.Holds)
	}
	if s.State == health.WaitingForSlot || s.Reason == health.RoutingDiffers {
		s.Sink.Protection = sink.Protection{}
	} else {
		r.observeAsHolder(&s, t)
	}
	s.Judge()
	r.status.dateRecovery(&s)
	return s
}

// observeDelivery adds the state of the pump and the sink, and the gaps.
func (r *Relay) observeDelivery(s *health.Snapshot, t *term) {
	c := &s.Conditions
	c.Scanning, c.FollowsSnapshot = t.starting(), t.followsSnapshot.Load() // before the gaps, which the scan can find
	s.Sink = r.sink.Status()
	for i, hold := range s.Sink.Holds {
		if hold.Reason == sink.PartitionerUndecided && r.opt.Placement != nil {
			s.Sink.Holds[i].Err = r.opt.Placement.Revise(hold.Err)
		}
	}
	s.Sink.Deleted = r.chores.forgotten.Exclude(s.Sink.Deleted)
	s.Pending, s.PendingEvents, s.OldestPending = t.tracker.Pending()
	s.LowWater = t.tracker.Mark()
	s.EventsReceived, s.EventsPublished = r.status.received.Load(), r.status.published.Load()
	s.Gaps = r.gaps.Open()
	s.Maintenance, s.MaintenanceKnown = r.chores.maintenance.At(s.At)
	if size := r.status.snapshotting.Load(); size != nil {
		s.InitialRows, s.InitialTotal = new(size.resumedAt+t.pump.turns.Load()), size.total
	}
	c.Pump, c.PumpBlocked = r.pumpWait(s.At), t.pump.wait.Load() != forServer
	c.GapsDenied = r.checkpointer.GapsDenied()
	c.CommitWithheld = r.opt.Store.HeldBack()
}

// observeSource adds the state of the stream, the slot or cursor, and the publication.
func (r *Relay) observeSource(s *health.Snapshot, observed slot.Observation) {
	s.Slot, s.SlotErr, s.SlotAt, s.SlotTook = observed.Info, observed.Err, observed.At, observed.Took
	if r.opt.Source.Cursor != nil {
		s.Cursor = r.opt.Source.Cursor()
	}
	if !r.publication.outdated.Load() {
		s.Publication = r.publication.mark()
	}
	if observed.Published != nil || observed.PublicationErr != nil {
		s.PublicationOK = new(observed.PublicationErr == nil && r.confirmer.PublicationError() == nil)
	}
	c := &s.Conditions
	c.Unpublished = observed.SelectionErr
	stream, confirmed := r.confirmer.Current()
	s.SlotStreaming, s.Confirmed = stream != nil, confirmed
	if stream != nil {
		s.Received, s.Confirmed, s.LastServerMessage = stream.Positions()
		c.StreamWithheld = stream.HeldBack()
	}
	if i := observed.Info; c.StreamWithheld == nil && i != nil && i.HeldBack != nil && i.Ahead(s.Received) {
		c.StreamWithheld = i.HeldBack
	}
	if r.opt.Source.CommitsElsewhere != nil {
		if err := r.opt.Source.CommitsElsewhere(); err != nil {
			c.Elsewhere = &health.Failure{Reason: classify(err).reason, Err: err}
		}
	}
}

// observeFindings adds the findings of the work that runs beside the stream.
func (r *Relay) observeFindings(s *health.Snapshot) {
	if r.opt.Placement != nil {
		s.Report(health.OtherPartitioner, r.opt.Placement.Mismatch())
	}
	if r.opt.Cleanup != nil && !r.WaitsForSlot() {
		s.Report(health.CleanupFailed, r.opt.Cleanup())
	}
	if r.opt.Findings != nil {
		s.Findings = append(s.Findings, r.opt.Findings()...)
	}
	s.Report(health.CertificateInvalid, s.Sink.Certificate)
}

// observeAsHolder adds what only the relay that has the slot keeps up to date.
func (r *Relay) observeAsHolder(s *health.Snapshot, t *term) {
	s.Quarantine, s.KafkaOnly = r.census.Snapshot(), r.kafkaOnly.Summary()
	s.CheckpointOff = r.checkpointer.WhyOff()
	s.CopyOff, _ = r.copies.off()
	s.CleanupWaits = t.cleanupWaits(&s.Sink)
	s.Report(health.BackfillLate, r.backfills.Late(s.Gaps))
}

// observe adds what the supervisor and the pump have reported. undated and ahead are those of setAge.
func (s *status) observe(to *health.Snapshot, undated, ahead bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	to.StartedAt, to.State, to.Since, to.Reason = s.started, s.state, s.since, s.reason
	to.SystemID, to.Timeline = s.known.SystemID, s.known.Timeline
	to.LastEventCommit, to.Ignored = s.newest, maps.Clone(s.ignored)
	to.PublishedSec = s.rate(to.At, to.EventsPublished)
	s.setAge(to, undated, ahead)
	if err := cmp.Or(s.poisonErr, s.err); err != nil {
		to.Detail, to.Hint = err.Error(), health.RemedyOf(err)
	}
	if s.poison != nil {
		to.Poison = new(*s.poison)
	}
	if kafkaAhead := to.Sink.ClockAhead; kafkaAhead != nil && to.SkewKnown {
		to.Report(health.ClockWrong, wrongClock(to.ClockSkew+*kafkaAhead, *kafkaAhead))
	}
	to.Report(health.HeadersAbsent, s.headers.err())

	c := &to.Conditions
	c.WithoutStream, c.PumpPoisoned, c.LastSettled = s.initial, s.poison != nil, s.lastAck
	c.OpenTransaction, c.Locked = s.openTransaction, s.locked
	if f := s.unresolved(to.LowWater); f != nil && f.recurs {
		c.Recurring = &health.Failure{Reason: f.reason, Err: f.err, Since: f.since}
	}
}

// dateRecovery moves the beginning of a healthy state to the end of the previous state. A session can outlast a
// state that only Judge knows, such as a stall during Kafka's outage.
func (s *status) dateRecovery(judged *health.Snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if judged.State != s.judged && s.judged != "" && judged.At.After(s.judgedSince) {
		s.judgedSince = judged.At
	}
	s.judged = judged.State
	if judged.State == health.Streaming || judged.Ready {
		judged.Since = later(judged.Since, s.judgedSince)
	}
}

// WaitsForSlot reports whether another process has the slot or cursor.
func (r *Relay) WaitsForSlot() bool {
	r.status.mu.Lock()
	defer r.status.mu.Unlock()
	return r.status.state == health.WaitingForSlot
}

// InOutage reports whether the relay cannot query its slot, or has a fault that stops all events.
func (r *Relay) InOutage() bool {
	s := r.Snapshot()
	return s.SlotErr != nil || !s.StandbyReady && s.Reason.Kind().Impact == health.Stops
}

// sinkPoison returns the first event that blocks one of the sink's partitions, or nil.
func (t *term) sinkPoison(holds []sink.Hold) *health.PoisonedEvent {
	for i := range holds {
		h := &holds[i]
		if h.Class != sink.Poison || h.Poison == nil {
			continue
		}
		p := &health.PoisonedEvent{
			EventID: route.EventID(t.opt.Translator, h.Poison.Headers), Ordinal: h.Poison.Tag.Ordinal,
			Topic: h.Topic, Partition: h.Partition, Reason: h.Reason, Since: h.Since,
		}
		if h.Err != nil {
			p.Reason = h.Err.Error()
		}
		p.CommitLSN, _ = t.tracker.CommitLSN(h.Poison.Tag.Tx)
		if tables := t.opt.Translator.Tables(); int(h.Poison.Tag.Source) < len(tables) {
			p.Table = tables[h.Poison.Tag.Source]
		}
		return p
	}
	return nil
}
