package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/words"
)

func (s *Snapshot) reachesPostgres() bool { return s.SlotErr == nil && s.At.Sub(s.SlotAt) < Silence }

func (s *Snapshot) reachesKafka() bool { return s.At.Sub(s.Sink.LastContact) < Silence }

// canTakeOver reports whether this instance waits for another relay, and reaches PostgreSQL and Kafka.
func (s *Snapshot) canTakeOver() bool {
	return s.State == WaitingForSlot && s.Reason != OnlyPrinted && s.Reason != AnotherProgram && s.reachesPostgres() && s.reachesKafka()
}

// isReadyExceptForGaps reports whether the relay's only faults are gaps that need not block a rollout or a node's drain.
func (s *Snapshot) isReadyExceptForGaps() bool {
	if s.Reason != Gap && s.Reason != GapUnproven || slices.ContainsFunc(s.Gaps, blocksRollout) {
		return false
	}
	without := *s
	without.Gaps = nil
	return without.firstFault() == nil
}

// blocksRollout reports whether a gap exists only in this process, or may come from a rollout of the wrong brokers.
func blocksRollout(g checkpoint.Gap) bool {
	return g.ID == 0 || g.Reason == checkpoint.AnotherKafka
}

// standbyFault returns why an instance that waits for another relay could not take over, or nil.
func (s *Snapshot) standbyFault() *Finding {
	switch hold := worst(s.Sink.Holds, s.At); {
	case s.Reason != SlotInUse:
		return nil
	case s.SlotErr != nil:
		return new(FindingOf(SlotUnchecked, s.SlotErr))
	case s.reachesKafka():
		return nil
	case hold != nil && hold.Err != nil:
		found := NewFinding(holdReason(hold, true), hold.Err.Error(), RemedyOf(hold.Err))
		found.Cause, found.Since = cmp.Or(KafkaCause(hold.Reason), found.Cause), hold.Since
		return &found
	case s.At.Sub(s.Since) < Silence:
		return new(NewFinding(KafkaConnecting, KafkaConnecting.Kind().Cause, ""))
	}
	return new(NewFinding(KafkaUnreachable, fmt.Sprintf("no Kafka broker has responded for %s", Silence), "check kafka.brokers and this instance's network"))
}

// CannotTakeOver restates the fault of an instance that has nothing to publish.
func CannotTakeOver(fault Finding, detail string) Finding {
	found := NewFinding(StandbyRelay, "this standby instance cannot take over: "+words.OrUnknown(detail), fault.Hint)
	found.Cause += " (" + fault.Cause + ")"
	found.Since = fault.Since
	found.Role, found.Origin = fault.Role, RelayOnly
	return found
}
