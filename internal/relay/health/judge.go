package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/slot"
)

const (
	// Silence is how long PostgreSQL, or Kafka with events pending, may be silent before the relay is not ready.
	Silence = 30 * time.Second
	// Stuck is how long a transient Kafka fault may last, with events pending, before it is reported.
	Stuck = 5 * time.Second
	// standstill is how long a standby may lag its primary without progress. A query there
	// delays replay for 30 s by default (max_standby_streaming_delay).
	standstill = 45 * time.Second
	// CatchUpAge is the age of the oldest event from which the relay is catching up.
	CatchUpAge = 10 * time.Second
)

// fault is a reason why a relay is not ready, with its explanation.
type fault struct {
	code   Code
	detail string
	hint   *problem.Remedy
	// stall is set if the fault is the pump's stall, which turns the state into Holding.
	stall *Finding
}

func faultOf(code Code, err error) *fault {
	if err == nil {
		return &fault{code: code}
	}
	return &fault{code: code, detail: err.Error(), hint: RemedyOf(err)}
}

func newFault(code Code, detail string, hint *problem.Remedy) *fault {
	return &fault{code: code, detail: detail, hint: hint}
}

// letsEventsFlow reports whether the fault is absent, or concerns only earlier events.
func (f *fault) letsEventsFlow() bool { return f == nil || f.code == Gap || f.code == GapUnproven }

// Judge refines the state and its reason, and decides readiness. It reads nothing but the snapshot.
func (s *Snapshot) Judge() {
	s.StandbyFault = s.standbyFault()
	var stall *Finding
	if s.isConnected() {
		stall = s.Conditions.Pump.Stall(s.At)
		s.refineState()
	}
	symptom := s.firstFault()
	if stall != nil && symptom.code.Kind().Impact != Stops { // its reason would hide that no events flow
		stall.Origin = RelayOnly
		s.Findings = append(s.Findings, *stall)
	}
	if symptom != nil && symptom.stall != nil {
		s.State, s.Since = Holding, symptom.stall.Since
	}
	if found := s.cause(symptom); found != nil {
		s.setFault(found)
	} else {
		s.setReady()
	}
	s.StandbyReady = s.Ready || s.canTakeOver() || s.isReadyExceptForGaps()
	if f := s.StandbyFault; f != nil && f.Part == Kafka && f.Code != KafkaConnecting { // slot_unchecked is a finding already
		s.Findings = append(s.Findings, CannotTakeOver(*f, f.Text))
	}
}

func (s *Snapshot) isConnected() bool { return s.State == CatchingUp || s.State == Streaming }

// refineState tells apart whether a connected relay is stalled, catching up or streaming.
func (s *Snapshot) refineState() {
	c, hold := &s.Conditions, worst(s.Sink.Holds, s.At)
	waited := s.unacknowledgedFor() > Stuck
	switch {
	case c.PumpPoisoned:
		s.State, s.Since, s.Reason = Holding, s.Poison.Since, Poison
	case c.Scanning && doubtsTopic(hold): // that ends by itself
		s.State = CatchingUp
	case hold != nil && (waited || s.Sink.LastContact.IsZero() || stands(hold, s.At, c.Scanning)):
		s.State, s.Since = Holding, hold.Since
		s.setFault(faultOf(holdReason(hold, waited), hold.Err))
	case c.Recurring != nil:
		s.State, s.Since = Holding, c.Recurring.Since
		s.setFault(faultOf(c.Recurring.Reason, c.Recurring.Err))
	case s.AgeKnown && (s.AgeExact || s.PendingEvents > 0) && s.Age < CatchUpAge:
		s.State = Streaming
	default:
		s.State = CatchingUp
	}
}

// firstFault returns the first reason that applies, or nil. The order of its cases is the precedence of the reasons.
func (s *Snapshot) firstFault() *fault {
	c := &s.Conditions
	switch {
	case c.OpenTransaction != nil:
		return newFault(OpenTransaction, EventsWait(c.OpenTransaction.Error()), RemedyOf(c.OpenTransaction))
	case !s.isConnected():
		return newFault(s.Reason, s.Detail, s.Hint)
	case s.Sink.LastContact.IsZero():
		return newFault(KafkaConnecting, "no broker has responded yet", problem.Do("check kafka.brokers, and that the brokers are running; the relay keeps retrying"))
	case c.Scanning:
		return s.scanFault()
	case s.isServerSilent():
		return s.serverSilence()
	case s.unacknowledgedFor() > Silence && s.At.Sub(s.Since) > Silence:
		return s.kafkaSilence()
	case s.PublicationOK != nil && !*s.PublicationOK:
		return newFault(Publication, "the publication does not publish the outbox tables", problem.Do("%q shows the cause and the fix", walpost.Status))
	case s.Slot != nil && s.Slot.Standstill != nil && s.At.Sub(s.Slot.Standstill.Since) > standstill:
		return newFault(StandbyBehind, s.Slot.Standstill.String(), problem.Plain(s.Slot.Standstill.Hint()))
	case s.Sink.Moved != nil: // before a gap: "walpost recover" would publish to the previous cluster
		return faultOf(KafkaMoved, s.Sink.Moved)
	case c.Unpublished != nil:
		return faultOf(TableUnpublished, c.Unpublished)
	case len(s.Gaps) > 0: // events flow, and earlier ones may be missing (I9)
		return s.gapFault()
	case c.GapsDenied != nil:
		return faultOf(CheckpointDenied, c.GapsDenied)
	case s.Slot != nil && s.Slot.SyncStandby && s.SlotStreaming:
		return newFault(SynchronousStandby, slot.SyncStandbyText, problem.Plain(slot.SyncStandbyHint))
	}
	if stall := c.Pump.Stall(s.At); stall != nil {
		return &fault{code: stall.Code, detail: stall.Text, hint: stall.Hint, stall: stall}
	}
	return nil
}

// cause returns the fault to report for a symptom, which may be nil. A fault of the servers replaces the symptoms that
// follow from it, and those that claim that events flow.
func (s *Snapshot) cause(symptom *fault) *fault {
	c, found := &s.Conditions, symptom
	switch {
	case c.CommitWithheld != nil && (symptom.letsEventsFlow() || s.mayAwaitCommit(symptom.code)):
		found = faultOf(StandbyMissing, c.CommitWithheld)
	case c.StreamWithheld != nil && symptom.letsEventsFlow():
		found = faultOf(StandbyMissing, c.StreamWithheld)
	case c.Elsewhere != nil && symptom.letsEventsFlow():
		found = faultOf(c.Elsewhere.Reason, c.Elsewhere.Err)
	}
	i := slices.IndexFunc(s.Findings, func(f Finding) bool { return f.Code == DSNChanged })
	if i >= 0 && s.State == Holding && !s.SlotStreaming && found.code.Kind().Part == Postgres { // the former address is of no use
		found = newFault(DSNChanged, s.Findings[i].Text+": "+found.detail, s.Findings[i].Hint)
		s.Findings = slices.Delete(s.Findings, i, i+1)
	}
	return found
}

// mayAwaitCommit reports whether a reason can follow from a commit that does not return.
func (s *Snapshot) mayAwaitCommit(reason Code) bool {
	return s.State != WaitingForSlot && slices.Contains([]Code{{}, Recovering, PostgresUnreachable, Stalled, QuarantineFails, TableLocked}, reason)
}

func (s *Snapshot) setFault(f *fault) { s.Reason, s.Detail, s.Hint = f.code, f.detail, f.hint }

// setReady makes the relay ready. Quarantined events need an operator, but all others are published meanwhile.
func (s *Snapshot) setReady() {
	s.Ready = true
	if s.Quarantine != nil && len(s.Quarantine.Reasons) > 0 {
		s.Detail, s.Hint = s.Quarantine.String(), problem.Do("%q shows the fix for each reason", walpost.Status)
	}
}

// unacknowledgedFor returns how long events have been pending without any acknowledgement.
func (s *Snapshot) unacknowledgedFor() time.Duration {
	if s.PendingEvents == 0 {
		return 0
	}
	return min(s.At.Sub(s.Conditions.LastSettled), s.At.Sub(s.OldestPending.Add(-s.ClockSkew)))
}

// isServerSilent reports whether a message from PostgreSQL is overdue. None is due while the stream is closed for a
// snapshot or a backfill.
func (s *Snapshot) isServerSilent() bool {
	if s.Conditions.PumpBlocked || s.Conditions.WithoutStream || !s.SlotStreaming && len(s.Gaps) > 0 {
		return false
	}
	return s.At.Sub(cmp.Or(s.LastServerMessage, s.Since)) > Silence
}

// scanFault explains why the deduplication scan has not finished.
func (s *Snapshot) scanFault() *fault {
	switch c := &s.Conditions; {
	case doubtsTopic(worst(s.Sink.Holds, s.At)):
		return newFault(Recovering, "a previously written topic or partition is missing from Kafka's metadata: it was deleted, or a broker has just started",
			problem.Do("no action is needed: after a few seconds walpost logs its name and continues without it"))
	case c.Locked != nil: // this session is likely to wait for the same lock
		return faultOf(TableLocked, c.Locked)
	case s.InitialRows != nil:
		return newFault(Recovering, "the initial snapshot is counting its rows and checking which of them Kafka has",
			problem.Do("no action is needed: the time depends on the size of the tables and topics"))
	case c.FollowsSnapshot:
		return newFault(Recovering, "the deduplication scan is reading the snapshot's events that the slot will send again",
			problem.Do("no action is needed: the time depends on the events committed between the slot's creation and the snapshot"))
	case s.At.Sub(s.Since) > Silence:
		return newFault(Recovering, "startup is slow: Kafka is responding slowly, or the deduplication scan has many records to read",
			problem.Do("check the brokers' load and the network; %s", client.SlowBrokersHint))
	}
	return newFault(Recovering, "the deduplication scan is reading what the previous instance delivered",
		problem.Do("no action is needed: the log shows when the scan is complete"))
}

func (s *Snapshot) serverSilence() *fault {
	detail := fmt.Sprintf("no message from PostgreSQL for %s", Silence)
	if s.reachesPostgres() && s.Slot != nil && s.Slot.ActivePID != nil {
		return newFault(PostgresSilent, detail+" or more, though it responds to queries", problem.Plain(slot.SilentSenderHint(*s.Slot.ActivePID)))
	}
	return newFault(PostgresSilent, detail, problem.Do("check the PostgreSQL server and the network; the relay reconnects automatically"))
}

func (s *Snapshot) kafkaSilence() *fault {
	detail := fmt.Sprintf("events are pending and Kafka acknowledged none for %s", Silence)
	if s.Sink.Unsent != "" {
		detail += "; " + s.Sink.Unsent
	}
	return newFault(KafkaSilent, detail, problem.Do("check the brokers' logs"))
}

// UnwrittenGapHint is the hint for a gap that was never stored.
var UnwrittenGapHint = problem.Do("If the next relay does not report the gap, %q lists the missing events and the command to publish them", walpost.VerifyNow)

// gapFault describes the first gap that lacks more than a proof, or else the first gap.
func (s *Snapshot) gapFault() *fault {
	gap := s.Gaps[max(0, slices.IndexFunc(s.Gaps, func(g checkpoint.Gap) bool { return !g.Unproven() }))]
	hint := gaphint.Remedy(gap)
	if gap.ID == 0 && s.CheckpointOff != nil {
		hint = problem.Do("the gap is recorded only in this process's memory, and %q needs the checkpoint, which is off: %s",
			walpost.Recover, s.CheckpointOff.Append(UnwrittenGapHint))
	}
	return newFault(GapCode(gap), gaphint.Describe(gap), hint)
}

// GapCode returns the code of an open gap's finding.
func GapCode(g checkpoint.Gap) Code {
	if g.Unproven() {
		return GapUnproven
	}
	return Gap
}

// EventsWait is the text of a finding whose cause delays events.
func EventsWait(cause string) string { return "events are waiting: " + cause }
