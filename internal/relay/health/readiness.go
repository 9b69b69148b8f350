package health

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// State is what a relay is doing; exactly one applies at a time.
type State string

// The states, in the order in which a healthy start passes them.
const (
	Starting       State = "starting"
	WaitingForSlot State = "waiting_for_slot" // another instance streams from it
	CatchingUp     State = "catching_up"      // the relay streams, and lags
	Streaming      State = "streaming"
	Holding        State = "holding" // no progress until an operator acts, or a fault passes
	Draining       State = "draining"
	Stopped        State = "stopped"
)

const (
	// Silence is how long PostgreSQL, or Kafka with events pending, may be silent before the relay is not ready.
	Silence = 30 * time.Second
	// stuck is how long a transient Kafka fault may last, with events pending, before it is reported.
	stuck = 5 * time.Second
	// standstill is how long a standby may lag its primary without progress. A query there
	// delays replay for 30 s by default (max_standby_streaming_delay).
	standstill = 45 * time.Second
)

// Readiness is the answer of /readyz. Reason is the code of the finding that "walpost status" shows for it.
type Readiness struct {
	State               State
	Since               time.Time
	Reason              Code
	Detail              string
	Hint                *problem.Remedy
	Ready, StandbyReady bool
}

// Process is what a relay knows about itself at one instant.
type Process struct {
	Now       time.Time
	Readiness // as the supervisor has set it

	Recovering bool // the deduplication scan is running
	Initial    bool // table rows are being published, so there is no stream
	Streaming  bool // this instance has the slot
	Blocked    bool // the pump is not reading, so silence proves nothing
	CaughtUp   bool

	OpensSnapshot   bool // Recovering precedes the initial snapshot
	FollowsSnapshot bool // Recovering precedes the stream after that snapshot

	Events            int       // pending
	Moved             time.Time // of the last acknowledgement or the oldest pending event, whichever is later
	LastServerMessage time.Time
	Pump              PumpWait

	Sink              *sink.Status
	Slot              *slot.Info // nil before the first poll
	SlotErr           error
	SlotAt            time.Time
	PublicationBroken bool
	Unpublished       error // a selected table is not published
	Gaps              []checkpoint.Gap
	CheckpointOff     *problem.Remedy // why no checkpoint is written

	Poisoned     bool // an event blocks the pump
	PoisonSince  time.Time
	FailedReason Code // the last session failed at a position that is still ahead
	FailedErr    error
	FailedSince  time.Time // of the first such failure

	Unread          error // the role cannot read the gaps
	OpenTransaction error // a snapshot waits for it
	Locked          error // a lock ended the last session

	HintOf func(error) *problem.Remedy
}

// Judge refines the state and decides readiness.
func (p Process) Judge() Readiness {
	if p.connected() {
		p.refineState()
	}
	if p.OpenTransaction != nil {
		p.tell(OpenTransaction, eventsWait(p.OpenTransaction.Error()), p.HintOf(p.OpenTransaction))
	} else if p.connected() {
		p.findReason()
	}
	p.StandbyReady = p.Ready || p.canTakeOver() || p.isReadyExceptForGaps()
	return p.Readiness
}

// canTakeOver reports whether this instance waits for another relay, and reaches PostgreSQL and Kafka.
func (p *Process) canTakeOver() bool {
	return p.State == WaitingForSlot && p.Reason != OnlyPrinted && p.Reason != AnotherProgram &&
		p.SlotErr == nil && p.Now.Sub(p.SlotAt) < Silence && p.Now.Sub(p.Sink.LastContact) < Silence
}

// isReadyExceptForGaps reports whether the relay's only faults are gaps that need not block a rollout or a node's drain.
func (p *Process) isReadyExceptForGaps() bool {
	if p.Reason != Gap && p.Reason != GapUnproven || slices.ContainsFunc(p.Gaps, blocksRollout) {
		return false
	}
	without := *p
	without.Gaps = nil
	without.findReason()
	return p.connected() && without.Ready
}

// blocksRollout reports whether a gap exists only in this process, or may come from a rollout of the wrong brokers.
func blocksRollout(g checkpoint.Gap) bool {
	return g.ID == 0 || g.Reason == checkpoint.AnotherKafka
}

// StandbyFault returns why an instance that waits for another relay could not take over, or nil.
func (p *Process) StandbyFault() *Finding {
	switch hold := worst(p.Sink.Holds, p.Now); {
	case p.Reason != SlotInUse:
		return nil
	case p.SlotErr != nil:
		return new(FindingOf(SlotUnchecked, p.SlotErr))
	case p.Now.Sub(p.Sink.LastContact) < Silence:
		return nil
	case hold != nil && hold.Err != nil:
		found := finding(holdReason(hold, true), hold.Err.Error(), p.HintOf(hold.Err))
		found.Cause, found.Since = cmp.Or(kafkaCause(hold.Reason), found.Cause), hold.Since
		return &found
	case p.Now.Sub(p.Since) < Silence:
		return new(finding(KafkaConnecting, KafkaConnecting.Kind().Cause, ""))
	}
	return new(finding(KafkaUnreachable, fmt.Sprintf("no Kafka broker has responded for %s", Silence), "check kafka.brokers and this instance's network"))
}

func (p *Process) connected() bool { return p.State == CatchingUp || p.State == Streaming }

// refineState tells streaming, catching up and stalled apart.
func (p *Process) refineState() {
	hold := worst(p.Sink.Holds, p.Now)
	waited := p.Events > 0 && p.Now.Sub(p.Moved) > stuck
	switch {
	case p.Poisoned:
		p.State, p.Since, p.Reason = Holding, p.PoisonSince, Poison
	case p.Recovering && doubtsTopic(hold): // that ends by itself
		p.State = CatchingUp
	case hold != nil && (waited || p.Sink.LastContact.IsZero() || stands(hold, p.Now, p.Recovering)):
		p.State, p.Since = Holding, hold.Since
		p.explain(holdReason(hold, waited), hold.Err)
	case p.FailedReason != Code{}:
		p.State, p.Since = Holding, p.FailedSince
		p.explain(p.FailedReason, p.FailedErr)
	case p.CaughtUp:
		p.State = Streaming
	default:
		p.State = CatchingUp
	}
}

// findReason says why a relay that is not stalled is not ready either, if it is not.
func (p *Process) findReason() {
	now, k := p.Now, p.Sink
	stall := p.Pump.Stall(now)
	switch {
	case k.LastContact.IsZero():
		p.tell(KafkaConnecting, "no broker has responded yet", problem.Do("check kafka.brokers, and that the brokers are running; the relay keeps retrying"))
	case p.Recovering && doubtsTopic(worst(k.Holds, now)):
		p.tell(Recovering, "a previously written topic or partition is missing from Kafka's metadata: it was deleted, or a broker has just started",
			problem.Do("no action is needed: after a few seconds walpost logs its name and continues without it"))
	case p.Recovering && p.Locked != nil: // this session is likely to wait for the same lock
		p.explain(TableLocked, p.Locked)
	case p.Recovering && p.OpensSnapshot:
		p.tell(Recovering, "the initial snapshot is counting its rows and checking which of them Kafka has",
			problem.Do("no action is needed: the time depends on the size of the tables and topics"))
	case p.Recovering && p.FollowsSnapshot:
		p.tell(Recovering, "the deduplication scan is reading the snapshot's events that the slot will send again",
			problem.Do("no action is needed: the time depends on the events committed between the slot's creation and the snapshot"))
	case p.Recovering && now.Sub(p.Since) > Silence:
		p.tell(Recovering, "startup is slow: Kafka is responding slowly, or the deduplication scan has many records to read",
			problem.Do("check the brokers' load and the network; %s", client.SlowBrokersHint))
	case p.Recovering:
		p.tell(Recovering, "the deduplication scan is reading what the previous instance delivered",
			problem.Do("no action is needed: the log shows when the scan is complete"))
	case p.isServerSilent():
		p.tell(PostgresSilent, fmt.Sprintf("no message from PostgreSQL for %s", Silence),
			problem.Do("check the PostgreSQL server and the network; the relay reconnects automatically"))
		if p.SlotErr == nil && now.Sub(p.SlotAt) < Silence && p.Slot != nil && p.Slot.ActivePID != nil {
			p.Detail, p.Hint = p.Detail+" or more, though it responds to queries", problem.Plain(slot.SilentSenderHint(*p.Slot.ActivePID))
		}
	case p.Events > 0 && now.Sub(p.Moved) > Silence && now.Sub(p.Since) > Silence:
		p.tell(KafkaSilent, fmt.Sprintf("events are pending and Kafka acknowledged none for %s", Silence), problem.Do("check the brokers' logs"))
		if k.Unsent != "" {
			p.Detail += "; " + k.Unsent
		}
	case p.PublicationBroken:
		p.tell(Publication, "the publication does not publish the outbox tables", problem.Do("%q shows the cause and the fix", walpost.Status))
	case p.Slot != nil && p.Slot.Standstill != nil && now.Sub(p.Slot.Standstill.Since) > standstill:
		p.tell(StandbyBehind, p.Slot.Standstill.String(), problem.Plain(p.Slot.Standstill.Hint()))
	case k.Moved != nil: // before a gap: "walpost recover" would publish to the previous cluster
		p.explain(KafkaMoved, k.Moved)
	case p.Unpublished != nil:
		p.explain(TableUnpublished, p.Unpublished)
	case len(p.Gaps) > 0: // events flow, and earlier ones may be missing (I9)
		worst := p.Gaps[max(0, slices.IndexFunc(p.Gaps, func(g checkpoint.Gap) bool { return !g.Unproven() }))]
		p.tell(gapCode(worst), worst.String(), worst.Remedy())
		if worst.ID == 0 && p.CheckpointOff != nil {
			p.Hint = problem.Do("the gap is recorded only in this process's memory, and %q needs the checkpoint, which is off: %s",
				walpost.Recover, p.CheckpointOff)
		}
	case p.Unread != nil:
		p.explain(CheckpointDenied, p.Unread)
	case p.Slot != nil && p.Slot.SyncStandby && p.Streaming:
		p.tell(SynchronousStandby, slot.SyncStandbyText, problem.Plain(slot.SyncStandbyHint))
	case stall != nil:
		p.State = Holding
		p.Since = stall.Since
		p.tell(stall.Code, stall.Text, stall.Hint)
	default:
		p.Ready = true
	}
}

// OutrankedStall returns the pump's stall if the relay has a reason under which events would flow, such as a gap.
func (p *Process) OutrankedStall(reason Code) *Finding {
	stall := p.Pump.Stall(p.Now)
	if stall == nil || !p.connected() || reason.Kind().Impact == Stops {
		return nil
	}
	stall.Origin = RelayOnly
	return stall
}

// isServerSilent reports whether a message from PostgreSQL is overdue. None is due while the stream is closed for a
// snapshot or a backfill.
func (p *Process) isServerSilent() bool {
	if p.Blocked || p.Initial || !p.Streaming && len(p.Gaps) > 0 {
		return false
	}
	return p.Now.Sub(cmp.Or(p.LastServerMessage, p.Since)) > Silence
}

func (r *Readiness) tell(reason Code, detail string, hint *problem.Remedy) {
	r.Reason, r.Detail, r.Hint = reason, detail, hint
}

func (p *Process) explain(reason Code, err error) {
	if p.Reason = reason; err != nil {
		p.Detail, p.Hint = err.Error(), p.HintOf(err)
	}
}

// WithStandby names a standby that delays the stream or the relay's commits. It outranks a gap, which says
// that events flow. While a commit waits, it also outranks the reasons that follow from that wait.
func (r Readiness) WithStandby(stream, commit error, hintOf func(error) *problem.Remedy) Readiness {
	why := stream
	if commit != nil {
		why = commit
	}
	follows := commit != nil && r.State != WaitingForSlot && slices.Contains([]Code{{}, Recovering, PostgresUnreachable, Stalled}, r.Reason)
	if why != nil && (r.Ready || r.Reason == Gap || r.Reason == GapUnproven || follows) {
		r.Ready, r.StandbyReady = false, false
		r.tell(StandbyMissing, why.Error(), hintOf(why))
	}
	return r
}

// ofOnePartition says whether a hold concerns one partition while the cluster answers. waited says that
// Kafka has acknowledged nothing for a while.
func ofOnePartition(h *sink.Hold, waited bool) bool {
	if h.Topic == "" {
		return h.Reason == sink.NoLeader || h.Reason == sink.NoEnd // a start waits for it
	}
	return h.Class == sink.Passing && (!waited || sink.Answered(h.Reason))
}

// doubtsTopic says whether a start waits to see if a topic is really deleted. h may be nil.
func doubtsTopic(h *sink.Hold) bool {
	return h != nil && h.Topic == "" && h.Class == sink.Passing && h.Reason == sink.TopicMissing
}

// stands says whether a hold stalls something, though other events may flow.
func stands(h *sink.Hold, now time.Time, recovering bool) bool {
	held := now.Sub(h.Since)
	switch {
	case h.Class != sink.Passing:
		return !h.InQuarantine
	case h.Topic != "" || recovering:
		return held > stuck
	}
	return held > Silence && h.Reason != sink.Throttled
}

// worst is the hold to fix first. An unreachable cluster comes before a fault of one of its topics.
func worst(holds []sink.Hold, now time.Time) *sink.Hold {
	if len(holds) == 0 {
		return nil
	}
	for i := range holds {
		if h := &holds[i]; h.Topic == "" && h.Class == sink.Passing && holds[0].Topic != "" && stands(h, now, false) {
			return h
		}
	}
	return &holds[0] // the sink sorts them
}

func holdReason(h *sink.Hold, waited bool) Code {
	cause, _ := errors.AsType[*sink.DeliveryError](h.Err)
	switch {
	case h.Reason == sink.TopicMissing && cause != nil && cause.Class == sink.Passing && !sink.Answered(cause.Reason): // no broker could be asked to create it
		return KafkaUnreachable
	case ofOnePartition(h, waited):
		return PartitionUnavailable
	case h.Class == sink.Poison:
		return Poison
	case h.Reason == sink.NotKept:
		return QuarantineFails
	case h.Reason == sink.NotRegistered:
		return PostgresRefuses
	case h.IsThrottled():
		return KafkaThrottled
	case h.Class == sink.Passing:
		return KafkaUnreachable
	case h.Reason == sink.TopicMissing:
		return TopicMissing
	default:
		return KafkaRefuses
	}
}
