package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// SlotSource is the Source of a relay that streams from a replication slot. It needs Facts.Slot.
type SlotSource struct{}

func (SlotSource) addFaults(f *Facts, l *list, reported []health.Finding) bool {
	l.addErr(health.Clone, f.Clone) // no other hint is right for a clone
	if f.NoStandby != nil {         // no other hint helps until it is back
		l.addErr(health.StandbyMissing, f.NoStandby)
	}
	if list(reported).has(health.StandbyMissing) {
		l.merge(reported)
	}
	l.addSlotErr(health.TwoPrimaries, f.TwoPrimaries)
	l.addErr(health.WrongSource, f.WrongSource) // the slot may be lost all the same
	if f.Serving != nil {
		l.add(*f.Serving)
	}
	// "walpost recover" needs the publication, which the relay's role may be unable to create.
	publicationFirst := f.HadSlot && f.Dropped == nil && sourceCode(f.SlotErr) == health.SlotMissing && sourceCode(f.PublicationErr) == health.Publication
	if f.SlotErr != nil && !publicationFirst && !f.awaitsFirstStart() {
		l.add(f.slotFault())
	}
	l.addErr(sourceCode(f.PublicationErr), f.PublicationErr)
	if publicationFirst {
		l.add(f.slotFault())
	}
	l.addErr(health.TableUnpublished, f.Unpublished)
	if r := f.Relay; r != nil && f.Published != nil && f.PublicationErr == nil && catalog.MarkedName(words.OrEmpty(r.Publication)) == f.Published.Name {
		if err := f.Published.ChangedSince(words.OrEmpty(r.Publication)); err != nil {
			l.add(health.NewFinding(health.PublicationChanged, err.Error(), "the relay detects the change at its next check (postgres.poll_interval) and records a gap if events may be missing"))
		}
	}
	if other := f.otherKafka(); other != nil && f.Relay.reason() != health.KafkaMoved { // else the relay says it, with the fix
		l.add(*other)
	}
	l.addSlotErr(health.OnlyPrinted, slot.OnlyPrinted(f.Slot))
	l.addSlotErr(health.AnotherProgram, slot.Stranger(f.Slot))
	if f.Locked != nil {
		locked := health.FindingOf(health.TableLocked, f.Locked)
		locked.Planned = false
		l.add(locked)
	}
	return false
}

func (f *Facts) slotFault() health.Finding {
	found := health.FindingOf(sourceCode(f.SlotErr), f.SlotErr)
	if d := f.Dropped; d != nil {
		found.Cause, found.Since, found.Part = "an operator dropped the slot", d.At, health.Relay
		found.Text = fmt.Sprintf("slot %q was dropped at %s by %s", f.Name, words.Stamp(d.At), d.Operator)
		if d.Reason != "" {
			because := fmt.Sprintf(" with the reason %q", d.Reason)
			found.Cause, found.Text = found.Cause+because, found.Text+because
		}
	}
	switch w := f.waiter(); {
	case w.recovers():
		return w.finding()
	case f.Dropped != nil && len(f.Gaps) == 0:
		found.Advise(problem.Do("no action is needed unless you want to publish again: %q creates a new slot", walpost.Init))
		found.Role = health.ByOwner
	case f.Serving != nil:
		found.Advise(f.Serving.Hint)
	case f.GapsDenied != nil && !f.HadSlot:
		f.adviseGrant(&found)
	case found.Code == health.SlotMissing && !f.HadSlot:
		found.SetCommand(walpost.Init)
		found.Role = health.ByOwner
	case found.Code == health.SlotMissing, found.Code == health.SlotLost:
		found.Advise(found.Hint.After(problem.Run(walpost.Init))) // this is not a first setup
		if !f.Messages {
			found.SetCommand(walpost.Recover)
		}
		if f.Relay == nil && w == nil {
			found.Hint = found.Hint.Then("A relay exits without its slot: restart it while recover is waiting, or use --offline, which needs no relay")
			if !f.Messages {
				found.SetCommand(walpost.RecoverOffline)
			}
		}
	}
	return found
}

// addLag names the side that the events wait for.
func (SlotSource) addLag(f *Facts, l *list) {
	r := f.Relay
	if r.Reason != nil || r.LagSeconds == nil || seconds(*r.LagSeconds) <= farBehind {
		return
	}
	found := health.NewFinding(health.Lagging, fmt.Sprintf("the relay is lagging by up to %s", seconds(*r.LagSeconds).Truncate(time.Second)),
		"if the lag does not shrink, check the load of PostgreSQL, the relay and the brokers")
	blame(&found, f.bottleneck())
	found.Since = r.At.Add(-seconds(*r.LagSeconds))
	l.add(found)
}

func (SlotSource) addWALFindings(f *Facts, l *list) {
	i := f.Slot
	if i.SyncStandby {
		l.add(health.NewFinding(health.SynchronousStandby, slot.SyncStandbyText, slot.SyncStandbyHint))
	}
	if i.WALStatus == "unreserved" {
		l.add(health.NewFinding(health.WALNearLimit, fmt.Sprintf("slot %q retains more WAL than max_slot_wal_keep_size allows, and may be lost at the next checkpoint", i.Name),
			"raise max_slot_wal_keep_size and reload the server, then let the relay catch up"))
	}
	if f.WAL.Stage >= guard.Urgent && (i.WALStatus != "unreserved" || f.WAL.ByOther()) {
		near := health.NewFinding(health.WALNearLimit, WALText(i, &f.WAL), f.WAL.Hint(i))
		if f.WAL.Fault == guard.Transaction && i.RestartPinner != nil {
			near.EndTransaction(i.RestartPinner)
		} else if f.WAL.Fault == guard.Ours && i.Active {
			near.Next = problem.Plain(f.WAL.RaiseLimit()) // a fault of the relay is a finding of its own
		}
		l.add(near)
	}
	for _, s := range f.Standbys {
		if !s.Wrong() { // a failover that loses the slot is no fault unless an operator has set up something else
			continue
		}
		text := "standby " + s.Address + ": " + s.Fault.Text
		if !s.Usable && !s.Refuses {
			text += "; a failover to it would lose the slot"
		}
		found := health.NewFinding(health.StandbySlot, text, s.Fault.Fix)
		found.Planned = !s.HoldsWAL && !s.Refuses
		l.add(found)
	}
}

func (SlotSource) relayExplainsQuarantine(f *Facts) bool {
	reason := f.Relay.reason()
	return reason == health.Misnamed || reason == health.QuarantineFails && f.backfills()
}

func (SlotSource) inactive(f *Facts, relayHint *problem.Remedy) (text string, hint *problem.Remedy) {
	hint = cmp.Or(relayHint, problem.Describe("start %q", walpost.Run).Or("if a relay is already running, its log shows why it is not streaming"))
	if f.Snapshot == SnapshotOwed && !f.Slot.Exists {
		return fmt.Sprintf("the initial snapshot is owed, and no relay has created slot %q yet", f.Name), hint
	}
	return fmt.Sprintf("slot %q is not active: no events are streamed, and its retained WAL is growing", f.Name), hint
}

func (SlotSource) runCommand() walpost.Command { return walpost.Run }

func (SlotSource) late(f *Facts) (text string, hint *problem.Remedy) {
	hint = problem.Do("check the active relay, %s: %s", Holder(f.Slot), askThere)
	if pid := f.Slot.ActivePID; pid != nil {
		hint = hint.Or("If that relay has exited, %s", slot.SilentSenderHint(*pid))
	}
	return fmt.Sprintf("events of slot %q are waiting: only those committed before %s are known to be published", f.Name, words.Stamp(f.WaitingSince)), hint
}

func (SlotSource) olderRows() (noun string, hint *problem.Remedy) {
	return "slot", retention.OlderThanSlotHint
}

func (SlotSource) kafkaOnlyText(f *Facts) string { return f.KafkaOnly.String() }

func (SlotSource) walLimit(f *Facts) string {
	v, i := &f.WAL, f.Slot
	switch {
	case f.Unreachable != nil:
		return "unknown"
	case v.Limit == "" && i.RetainedBytes == nil:
		return "the slot retains no WAL"
	case v.Limit == "" && i.LimitBytes == nil:
		return "none is set, so an outage can fill the disk"
	case v.Share < .01: // too little for a forecast
		return "less than 1 % used"
	case v.Stage == guard.Calm && v.Fault == guard.NoFault && i.Active && !slices.ContainsFunc(f.reported(), func(r health.Finding) bool { return r.Impact >= health.Delays }):
		return fmt.Sprintf("%.0f %% used", 100*v.Share) // retained WAL rises and falls with checkpoints, so its growth predicts nothing
	}
	text := fmt.Sprintf("%.0f %% used, ", 100*v.Share)
	if v.Left < 0 {
		text += "no growth measured"
	} else {
		text += v.String() + " at this rate"
	}
	if v.Stage > guard.Calm {
		text += " (" + v.Stage.String() + ")"
	}
	return text
}
