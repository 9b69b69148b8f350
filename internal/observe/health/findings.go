package health

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// farBehind is the age of an event from which the alert WalpostEventsLate pages.
const farBehind = 5 * time.Minute

// list collects findings, each cause once.
type list []Finding

func (l *list) add(found ...Finding) { *l = append(*l, found...) }

func (l *list) addErr(code string, err error) {
	if err != nil {
		l.add(findingOf(code, err))
	}
}

func (l *list) addSlotErr(code string, err *slot.Error) {
	if err != nil {
		l.add(findingOf(code, err))
	}
}

func (l list) has(codes ...string) bool {
	return slices.ContainsFunc(l, func(f Finding) bool { return slices.Contains(codes, f.Code) })
}

// singleFault lists the codes that can only stand for one fault at a time, however a finding words it.
var singleFault = []string{
	Clone, SlotMissing, SlotLost, PostgresUnreachable, SynchronousStandby, TableUnpublished, Publication,
	TwoPrimaries, OnlyPrinted, AnotherProgram, "foreign_history", "slot_unfit",
}

// sameFault reports whether a relay's finding is one that the caller has found too.
func sameFault(own, reported Finding) bool {
	sameCode := own.Code == reported.Code && slices.Contains(singleFault, own.Code)
	sameError := reported.Text == own.Text || reported.Text == eventsWait(own.Text) || reported.Text == notPublishing(own.Text)
	return sameCode || sameError
}

// merge adds what a relay reports. A cause that is listed already only gains its time.
func (l *list) merge(reported []Finding) {
	for _, r := range reported {
		i := slices.IndexFunc(*l, func(f Finding) bool { return sameFault(f, r) })
		if i < 0 {
			l.add(r)
		} else if f := &(*l)[i]; r.Impact >= Delays {
			f.Code, f.Since = r.Code, cmp.Or(r.Since, f.Since) // the verdict agrees with /readyz
			f.rate(r.Impact)
		}
	}
}

// findings lists what an operator should fix. Within one impact, a cause comes before its consequences.
func (f *Facts) findings() list {
	var l list
	reported := f.reported()
	switch {
	case f.Unreachable != nil:
		l.add(f.unreachable())
	case f.Polls && f.Cursor == nil:
		l.addErr(sourceCode(f.CursorErr), f.CursorErr)
		return l
	case f.Polls:
		f.cursorFindings(&l)
	default:
		f.slotFindings(&l, reported)
	}
	f.storeFindings(&l, reported)
	if f.Unreachable == nil {
		f.flowFindings(&l, reported)
	}
	l.merge(reported)
	if p := f.probeFinding(); p != nil && !l.has(KafkaUnreachable, KafkaRefuses, KafkaConnecting, KafkaSilent) {
		l.add(*p)
	}
	return l
}

// reported is what the local instance says and, if another one has the slot, what that one has announced.
func (f *Facts) reported() []Finding {
	found := f.Relay.Findings()
	if f.Stall != nil && !f.besideActive() {
		found = slices.Insert(found, 0, *f.Stall)
	}
	return found
}

// Stall rebuilds the finding that the active relay has announced. Its texts are empty for a role that may not see them.
func Stall(instance, code, cause, text, hint string, impact Impact, since time.Time) *Finding {
	f := finding(code, cmp.Or(text, "instance "+instance+" has the slot and is not ready: "+code),
		cmp.Or(hint, `run "walpost status" beside instance `+instance+", or read its log"))
	f.Cause, f.Since = cmp.Or(cause, f.Cause), since
	f.rate(impact)
	return &f
}

// unreachable reports the caller's own failure to query PostgreSQL. Only the relay can say that events have stopped.
func (f *Facts) unreachable() Finding {
	code, state := PostgresRefuses, pg.SQLState(f.Unreachable)
	switch {
	case pg.IsLocked(f.Unreachable):
		code = TableLocked
	case pg.IsPassing(f.Unreachable):
		code = PostgresUnreachable
	case strings.HasPrefix(state, "28"), state == pgerrcode.InsufficientPrivilege:
		code = NotPermitted
	}
	found := findingOf(code, f.Unreachable)
	if state == pgerrcode.InvalidPassword {
		found.Cause = "PostgreSQL refuses the password"
	}
	if f.Relay != nil {
		found.rate(Attention)
		if f.Relay.reason() == "" {
			found.Cause = "this check failed: " + found.Cause
		}
	}
	return found
}

// sourceCode is the reason that a relay gives for a fault of the slot, cursor or publication.
func sourceCode(err error) string {
	for _, k := range []struct {
		err  error
		code string
	}{
		{slot.ErrNotFound, SlotMissing}, {slot.ErrLost, SlotLost}, {slot.ErrForeign, "foreign_history"}, {slot.ErrPublication, Publication},
		{slot.ErrTable, "table"}, {slot.ErrServer, "server_setting"}, {slot.ErrDenied, NotPermitted},
	} {
		if errors.Is(err, k.err) {
			return k.code
		}
	}
	return "slot_unfit"
}

func (f *Facts) slotFindings(l *list, reported []Finding) {
	l.addErr(Clone, f.Clone) // no other hint is right for a clone
	if f.NoStandby != nil {  // no other hint helps until it is back
		l.addErr(StandbyMissing, f.NoStandby)
	}
	if list(reported).has(StandbyMissing) {
		l.merge(reported)
	}
	l.addSlotErr(TwoPrimaries, f.TwoPrimaries)
	l.addErr("wrong_source", f.WrongSource) // the slot may be lost all the same
	if f.SlotErr != nil {
		l.add(f.slotFault())
	}
	l.addErr(sourceCode(f.PublicationErr), f.PublicationErr)
	l.addErr(TableUnpublished, f.Unpublished)
	if r := f.Relay; r != nil && f.Published != nil && f.PublicationErr == nil && slot.MarkedName(r.Publication) == f.Published.Name {
		if err := f.Published.ChangedSince(r.Publication); err != nil {
			l.add(finding("publication_changed", err.Error(), "the relay sees it at its next look (postgres.poll_interval), and notes what may be missing"))
		}
	}
	if other := f.otherKafka(); other != nil && f.Relay.reason() != sink.Moved { // else the relay says it, with the fix
		l.add(*other)
	}
	l.addSlotErr(OnlyPrinted, slot.OnlyPrinted(f.Slot))
	l.addSlotErr(AnotherProgram, slot.Stranger(f.Slot))
	if f.Locked != nil {
		locked := findingOf(TableLocked, f.Locked)
		locked.Planned = false
		l.add(locked)
	}
}

func (f *Facts) slotFault() Finding {
	found := findingOf(sourceCode(f.SlotErr), f.SlotErr)
	switch {
	case found.Code == SlotMissing && !f.HadSlot:
		found.Next, found.Role = "walpost init", byOwner
	case found.Code == SlotMissing, found.Code == SlotLost:
		if !f.Messages {
			found.Next = "walpost recover"
		}
		if f.Relay == nil {
			found.Hint += `. A relay ends without its slot: start it again while recover waits for it. With --offline, recover needs no relay`
			if !f.Messages {
				found.Next = "walpost recover --offline"
			}
		}
	}
	return found
}

func (f *Facts) cursorFindings(l *list) {
	l.addErr(Clone, f.Clone)
	l.addErr(sourceCode(f.CursorErr), f.CursorErr)
	if t, told := f.Owner.Troubles[f.Name]; told && len(*l) == 0 && f.Cursor.Held && !f.besideActive() {
		l.add(finding(t.Reason, f.Owner.Name()+" has the lease, and is not ready: "+t.Detail, t.Hint))
	}
}

// storeFindings come from walpost's tables.
func (f *Facts) storeFindings(l *list, reported []Finding) {
	if f.Unreachable == nil {
		l.addErr("schema", f.Schema.Check())
	}
	l.addErr(CheckpointDenied, f.GapsDenied)
	for _, g := range f.Gaps {
		l.add(f.gapFinding(g, *l))
	}
	if f.Older {
		than, hint := "slot", checkpoint.OlderHint
		if f.Polls {
			than, hint = "cursor", checkpoint.OlderPolledHint
		}
		l.add(finding("older_rows", "the outbox has rows that are older than the "+than+": they may be missing in Kafka, and nobody has decided whether to publish them", hint))
	}
	if r := f.Relay.reason(); !f.Polls && (r == Misnamed || r == sink.NotKept && f.backfills()) {
		l.merge(reported) // no other hint for these events helps
	} else {
		l.add(QuarantineFindings(f.Quarantine, f.Gaps)...)
	}
	for _, e := range f.Stranded {
		l.addSlotErr("stranded", e)
	}
	l.add(DeletedTopics(f.DeletedTopics)...)
	if f.KafkaOnly.Events > 0 {
		text := f.KafkaOnly.String()
		if f.Polls {
			text += "; or their rows are in a table that was the outbox before a swap"
		}
		l.add(finding("kafka_only", text, checkpoint.KafkaOnlyHint))
	}
	l.addErr("ids_reused", f.Reused)
}

// backfills says that a backfill is requested, during which no relay has the slot.
func (f *Facts) backfills() bool {
	return !f.active() && slices.ContainsFunc(f.Gaps, func(g checkpoint.Gap) bool { return g.Requested })
}

// gapFinding does not repeat a cause that one of said has spelled out.
func (f *Facts) gapFinding(g checkpoint.Gap, said list) Finding {
	for _, s := range said {
		if s.Code != Gap && s.Impact == Stops {
			g.Detail = strings.Replace(g.Detail, s.Text, "see above", 1)
		}
		if s.Code == SlotLost && g.Reason == checkpoint.SlotLost { // its text has positions, which have moved since
			_, rest, more := strings.Cut(g.Detail, "; ")
			if g.Detail = "see above"; more {
				g.Detail += "; " + rest
			}
		}
	}
	found := finding(Gap, g.String(), g.Hint())
	found.Since = g.NotedAt
	waits := g.Requested && g.Read == 0 && f.Slot != nil && f.Slot.Active
	switch {
	case said.has("other_kafka"):
		found.advise(`first stop the relay that publishes to another Kafka cluster: "walpost recover" would make it publish these events there`)
	case waits && f.Slot.RestartPinner != nil:
		found.advise(OlderText(f.Slot.RestartPinner))
		found.Next, found.Role = f.Slot.RestartPinner.End(), byDBA
	case waits && f.Slot.Unaged != nil:
		found.Hint += ". " + UnagedText(f.Slot.Unaged)
	}
	return found
}

// flowFindings are about a relay that is absent or late, and about the WAL that this retains.
func (f *Facts) flowFindings(l *list, reported []Finding) {
	explained := slices.ContainsFunc(reported, func(r Finding) bool { return r.Impact >= Delays })
	switch {
	case explained || f.SlotErr != nil || f.CursorErr != nil || f.Clone != nil:
	case !f.active():
		l.add(f.noRelay())
	case f.besideActive():
		f.lagging(l)
	case !slices.ContainsFunc(*l, func(s Finding) bool { return s.Impact >= Delays }):
		f.late(l)
	}
	if f.Polls {
		return
	}
	i := f.Slot
	if i.SyncStandby {
		l.add(finding(SynchronousStandby, slot.SyncStandbyText, slot.SyncStandbyHint))
	}
	if i.WALStatus == "unreserved" {
		l.add(finding(WALNearLimit, fmt.Sprintf("slot %q holds more WAL than max_slot_wal_keep_size allows, and may be lost at the next checkpoint", i.Name),
			"raise max_slot_wal_keep_size and reload the server, then let the relay catch up"))
	}
	if f.WAL.Stage >= guard.Urgent && (i.WALStatus != "unreserved" || f.WAL.ByOther()) {
		near := finding(WALNearLimit, WALText(i, &f.WAL), f.WAL.Hint(i))
		if f.WAL.Fault == guard.Transaction && i.RestartPinner != nil {
			near.Next = i.RestartPinner.End()
		} else if f.WAL.Fault == guard.Ours && i.Active {
			near.Next = f.WAL.RaiseLimit() // a fault of the relay is a finding of its own
		}
		l.add(near)
	}
	for _, s := range f.Standbys {
		if !s.Wrong() { // a failover that loses the slot is no fault unless an operator has set up something else
			continue
		}
		text := "standby " + s.Address + ": " + s.Text
		if !s.Usable && !s.Refuses {
			text += "; a failover to it would lose the slot"
		}
		found := finding("standby_slot", text, s.HintText)
		found.Planned = !s.HoldsWAL && !s.Refuses
		l.add(found)
	}
}

func (f *Facts) noRelay() Finding {
	text, hint := fmt.Sprintf("slot %q is not active: nothing is relayed, and the WAL it holds grows", f.Name), `start "walpost run"; if it runs, its log says why it does not stream`
	if f.Polls {
		text, hint = "no relay has the lease of the cursor: nothing is published", `start "walpost run --source poll"; if it runs, its log says why it does not poll`
	}
	code := NoRelay
	if r := f.Relay; r != nil {
		hint = "the instance that answers says why it does not stream, here or in its log"
		if Known(r.State) {
			code = r.State
		}
	}
	if f.backfills() && !f.Polls {
		hint = "nothing while a relay fills the gap: it takes the slot after that; else " + hint
	}
	found := finding(code, text, hint)
	switch running := f.Relay != nil || len(f.Instances) > 0; {
	case running && f.backfills():
		found.Cause = "the relay is backfilling a gap"
	case running && code == NoRelay:
		found.Cause = "a relay is running, but not streaming"
		if f.Relay == nil {
			found.Next = "read the relay's log"
		}
	}
	return found
}

// lagging reports late events of a relay that knows of no fault, and names the side that they wait for.
func (f *Facts) lagging(l *list) {
	r := f.Relay
	if f.Polls || r.Reason != nil || r.LagSeconds == nil || seconds(*r.LagSeconds) <= farBehind {
		return
	}
	hint := fmt.Sprintf("it publishes %.0f events a second: nothing, if the lag shrinks; else look at the load of the brokers, and at the network", r.PublishedSec)
	if r.InFlight == 0 && f.Slot.ActivePID != nil {
		hint = fmt.Sprintf("no event waits for Kafka now. PostgreSQL may be reading much WAL, as of a large transaction, which ends by itself. "+
			"This tells what it waits for: select wait_event from pg_stat_activity where pid = %d", *f.Slot.ActivePID)
	}
	found := finding("lagging", fmt.Sprintf("the relay is up to %s behind", seconds(*r.LagSeconds).Truncate(time.Second)), hint)
	found.Next, found.Since = hint, r.At.Add(-seconds(*r.LagSeconds))
	l.add(found)
}

// late reports events that wait for a relay that cannot be asked why.
func (f *Facts) late(l *list) {
	if f.WaitingSince.IsZero() || f.At.Sub(f.WaitingSince) <= farBehind {
		return
	}
	const there = `"walpost status" tells it on that machine, and so does its log`
	var found Finding
	if f.Polls {
		found = finding("lagging", "events wait, the oldest since "+Stamp(f.WaitingSince), "ask the relay that has the lease why, "+f.Owner.Name()+": "+there)
	} else {
		hint := "ask that relay why: "
		if f.Relay != nil {
			hint = "the instance that answers here only waits for the slot; ask the one that has it: "
		}
		hint += Holder(f.Slot) + ". " + there
		if pid := f.Slot.ActivePID; pid != nil {
			hint += ". If that relay has ended, " + slot.SilentSenderHint(*pid)
		}
		found = finding("lagging", fmt.Sprintf("events of slot %q wait: only what was committed before %s is known to be published", f.Name, Stamp(f.WaitingSince)), hint)
	}
	found.Since = f.WaitingSince
	l.add(found)
}
