package outbox

import "time"

// verdict is the decision about a message.
type verdict int

const (
	isNext      verdict = iota // the handler is to run
	isIgnored                  // the event is next, and no instance has a handler for it
	isUnhandled                // the event is next, and another instance has its handler
	isDuplicate
	isReused // the version is the next, but an event with this id and another version was applied
	isStale
	isGap
	isHeld
	isTooOld
	isParked // the event is already parked, and its reason still holds
)

// claim is what the database returned for a message, and the resulting verdict.
type claim struct {
	newID        bool
	advanced     bool // the claim moved the aggregate to the message's version
	newAggregate bool
	position     *int64     // the aggregate's version after the claim; nil if it has none
	othersSince  *time.Time // when the aggregate's first other parked event was parked; nil if there is none
	parkedFor    string     // the Reason, if the event itself is parked
	belowFloor   bool
	maybeSwept   bool // a sweep may have deleted the event's id
	oldSnapshot  bool // the transaction cannot see events that were parked since it began

	followsUnversioned bool // the aggregate's earliest other parked event has no version

	typeState typeState // read only if this instance has no handler for the event
	hasFailed bool      // read with typeState

	verdict verdict
}

// decide returns the verdict on a message. An event that is being released from parked_events does not
// wait for its aggregate's other parked events, and its age was checked when it was parked.
func (c *Consumer) decide(m *Message, cl *claim, releasing bool) verdict {
	versioned := c.checksVersion(m)
	hasPosition := cl.position != nil || c.opt.FirstVersion == FirstOne
	reused := !cl.newID && versioned && hasPosition && cl.previousVersion() == m.Version-1
	gapClosed := Reason(cl.parkedFor) == Gap && cl.advanced
	switch {
	case !cl.newID && !reused:
		return isDuplicate
	case versioned && cl.previousVersion() >= m.Version:
		return isStale
	case cl.wasParked() && !releasing && !gapClosed:
		return isParked
	case reused:
		return isReused
	case versioned && !cl.advanced:
		return isGap
	case releasing:
		return c.decideHandler(m, cl)
	case cl.belowFloor && (!versioned || cl.newAggregate): // a known aggregate's next version is new at any age
		return isTooOld
	case !versioned && cl.othersSince != nil && m.AggregateID != "":
		return isHeld
	case cl.followsUnversioned && !cl.wasParked() && (m.Version == 1 || cl.newAggregate): // that event may be version 0
		return isHeld
	}
	return c.decideHandler(m, cl)
}

// previousVersion returns the aggregate's version before the claim, or 0.
func (cl *claim) previousVersion() int64 {
	if cl.position != nil && cl.advanced {
		return *cl.position - 1
	}
	return valueOrZero(cl.position)
}

func (cl *claim) wasParked() bool { return cl.parkedFor != "" }

func (cl *claim) isRepeat() bool { return cl.verdict == isDuplicate || cl.verdict == isStale }

// takesTurn reports whether the event is next in its aggregate, and is to be applied or ignored.
func (cl *claim) takesTurn() bool { return cl.verdict == isNext || cl.verdict == isIgnored }

// waitedInVain reports whether a parked event is ignored although its type has lately had a handler.
func (cl *claim) waitedInVain() bool {
	return cl.verdict == isIgnored && cl.wasParked() && cl.typeState == typeRetired
}

// needsCommit reports whether the claim's transaction has an effect or resolves a parked event.
func (cl *claim) needsCommit() bool {
	return cl.takesTurn() || cl.verdict == isStale && cl.wasParked()
}

// mayUnblock reports whether parked events of the aggregate may be next once the message is applied or skipped.
// That includes repeats, because the process that applied the first copy may have exited before it released them.
func (cl *claim) mayUnblock() bool {
	if cl.takesTurn() {
		return cl.othersSince != nil || cl.oldSnapshot
	}
	return cl.othersSince != nil && cl.isRepeat()
}

// outcome returns the verdict's outcome, and its reason if the event is or will be parked.
func (cl *claim) outcome() (Outcome, Reason) {
	reason := Reason(cl.parkedFor)
	switch cl.verdict {
	case isNext:
		return Applied, ""
	case isIgnored:
		return Ignored, ""
	case isUnhandled:
		reason = Unhandled
	case isDuplicate:
		return Duplicate, ""
	case isStale:
		return Stale, ""
	case isGap:
		reason = Gap
	case isHeld:
		reason = Behind
	case isTooOld:
		reason = Age
	case isReused:
		reason = Failed
	}
	return reason.outcome(), reason
}

func valueOrZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}
