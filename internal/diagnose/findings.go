package diagnose

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// farBehind is the age of an event from which the alert WalpostEventsLate pages.
const farBehind = 5 * time.Minute

// list collects findings, each cause once.
type list []health.Finding

func (l *list) add(found ...health.Finding) { *l = append(*l, found...) }

func (l *list) addErr(code health.Code, err error) {
	if err != nil {
		l.add(health.FindingOf(code, err))
	}
}

func (l *list) addSlotErr(code health.Code, err *problem.Error) {
	if err != nil {
		l.add(health.FindingOf(code, err))
	}
}

func (l list) has(codes ...health.Code) bool {
	return slices.ContainsFunc(l, func(f health.Finding) bool { return slices.Contains(codes, f.Code) })
}

// delaysEvents reports whether one of the findings makes events wait.
func (l list) delaysEvents() bool {
	return slices.ContainsFunc(l, func(f health.Finding) bool { return f.Impact >= health.Delays })
}

// isCatchAll reports whether a code stands for many unrelated errors, and so identifies no fault.
func isCatchAll(c health.Code) bool {
	return c == health.NotPermitted || c == health.PostgresRefuses || c == health.Unexpected
}

// sameFault reports whether a relay's finding is one that the caller has found too. Under a catch-all code, the relay
// must have met the very same error.
func sameFault(own, reported health.Finding) bool {
	if reported.Origin == "" && (isCatchAll(own.Code) || isCatchAll(reported.Code)) {
		return strings.HasSuffix(reported.Text, own.Text)
	}
	return own.SameAs(reported)
}

// merge adds what a relay reports. A cause that is listed already only gains its time.
func (l *list) merge(reported []health.Finding) {
	for _, r := range reported {
		i := slices.IndexFunc(*l, func(f health.Finding) bool { return sameFault(f, r) })
		if i < 0 {
			l.add(r)
		} else if f := &(*l)[i]; r.Impact >= health.Delays {
			f.Code, f.Since = r.Code, cmp.Or(r.Since, f.Since) // the verdict agrees with /readyz
			f.SetImpact(r.Impact)
		}
	}
}

// findings lists what an operator should fix. Within one impact, a cause comes before its consequences.
func (f *Facts) findings() list {
	var l list
	reported := f.reported()
	if f.Unreachable != nil {
		l.add(f.unreachable())
	} else if final := f.Source.addFaults(f, &l, reported); final {
		return l
	} else {
		l.addErr(health.SchemaOutdated, f.Schema.Check())
	}
	f.storeFindings(&l, reported)
	if f.Unreachable == nil {
		f.flowFindings(&l, reported)
	}
	l.add(f.Found...)
	l.merge(reported)
	f.addFailedQueries(&l)
	f.explainFullLimit(&l)
	if p := f.probeFinding(); p != nil && !l.has(health.KafkaUnreachable, health.KafkaRefuses, health.KafkaConnecting, health.KafkaSilent) && !list(f.Relay.Faults()).has(health.StandbyRelay) {
		l.add(*p)
	}
	f.limitToStandby(l)
	if f.Snapshot == SnapshotRunning && !l.has(health.InitialSnapshot) { // no instance reports its progress
		l.add(snapshotFinding(""))
	}
	return l
}

// reported is what the local instance says and, if another one has the slot, what that one has announced.
func (f *Facts) reported() []health.Finding {
	found := f.Relay.Faults()
	if f.Unreachable == nil && f.OtherIsActive() && len(found) > 0 && found[0].Impact == health.Stops {
		found[0] = health.CannotTakeOver(found[0], words.OrEmpty(f.Relay.Detail))
	}
	if w := f.waiter(); w != nil && w.Kind == ForObstacle && len(found) > 0 && f.localAwaitsNewSlot() {
		found[0] = w.finding() // only the process that recreates the slot knows what delays it
	}
	found = append(withoutRecalled(f.OfActive), found...)
	for _, a := range withoutRecalled(f.Announced) {
		if a.Impact == health.Attention || !f.active() && !list(found).has(a.Code) { // a relay releases the slot between its retries
			found = append(found, a)
		}
	}
	found = append(found, f.waiterFindings(found)...)
	if i := slices.IndexFunc(found, func(x health.Finding) bool { return x.Code == health.RoutingDiffers }); i >= 0 && !f.active() && !f.backfills() && f.Snapshot != SnapshotRunning {
		found[i].Cause = "the relay would route events differently"
		found[i].SetImpact(health.Stops)
	}
	if len(f.Gaps) == 0 && f.Unreachable == nil && f.GapsDenied == nil && !f.Unknown(OfGaps) { // a relay learns of a closed gap later
		found = slices.DeleteFunc(found, func(x health.Finding) bool { return x.Code == health.BackfillLate })
	}
	return found
}

// OtherIsActive reports whether the slot or lease belongs to a relay other than the instance that answered.
func (f *Facts) OtherIsActive() bool {
	active := f.ActiveInstance()
	return f.Relay != nil && !f.Relay.Slot.Streaming && active != "" && active != f.Relay.Instance
}

// limitToStandby downgrades the faults that a standby finds with its own settings, because the active relay may have others.
func (f *Facts) limitToStandby(l list) {
	for i := range l {
		x := &l[i]
		ofSettings := slices.Contains([]health.Code{health.Publication, health.TableUnfit, health.KafkaDiffers, health.KafkaUnreachable, health.KafkaRefuses}, x.Code)
		if ofSettings && f.OtherIsActive() && !list(f.OfActive).has(x.Code) {
			x.Cause = "with this standby's settings, " + x.Cause
			x.SetImpact(health.Attention)
		}
	}
}

// sourceCode is the reason that a relay gives for a fault of the slot, cursor or publication.
func sourceCode(err error) health.Code {
	for _, k := range []struct {
		err  error
		code health.Code
	}{
		{slot.ErrNotFound, health.SlotMissing}, {slot.ErrLost, health.SlotLost}, {slot.ErrForeign, health.ForeignHistory}, {catalog.ErrPublication, health.Publication},
		{catalog.ErrTable, health.TableUnfit}, {catalog.ErrServer, health.ServerSetting}, {catalog.ErrDenied, health.NotPermitted},
	} {
		if errors.Is(err, k.err) {
			return k.code
		}
	}
	return health.SlotUnfit
}

// storeFindings come from walpost's tables.
func (f *Facts) storeFindings(l *list, reported []health.Finding) {
	if !l.has(health.SchemaOutdated) {
		l.addErr(health.CheckpointDenied, f.GapsDenied)
	}
	if f.HadTables {
		found := health.NewFinding(health.SchemaOutdated, "walpost's tables were dropped, and with them any quarantined events and recorded gaps",
			problem.Do("stop the relay, run %q with --grant-relay, and follow docs/troubleshooting.md#when-walposts-tables-were-dropped", walpost.Init))
		found.Cause = "walpost's tables were dropped"
		l.add(found)
	}
	for _, g := range f.Gaps {
		l.add(f.gapFinding(g, *l))
	}
	if f.Older {
		l.add(f.olderRowsFinding())
	}
	if f.Source.relayExplainsQuarantine(f) {
		l.merge(reported) // no other hint for these events helps
	} else {
		l.add(QuarantineFindings(f.Quarantine, f.Gaps, f.Topics)...)
	}
	for _, e := range f.Stranded {
		l.addErr(health.Stranded, e)
	}
	l.add(DeletedTopics(f.DeletedTopics)...)
	if f.KafkaOnly.Events > 0 {
		found := health.NewFinding(health.KafkaOnly, f.Source.kafkaOnlyText(f), health.KafkaOnlyHint)
		found.SetCommand(walpost.KafkaOnly)
		l.add(found)
	}
	l.addErr(health.IDsReused, f.Reused)
	if len(f.RoutingChanges) > 0 {
		l.add(routingChanged(f.RoutingChanges))
	}
}

func routingChanged(changes []checkpoint.RoutingChange) health.Finding {
	var texts []string
	for _, c := range changes {
		texts = append(texts, c.Text+" at "+words.Stamp(c.At))
	}
	found := health.NewFinding(health.RoutingChanged, "the routing has changed, so consumers may have missed events or read them out of order: "+words.FirstNames(texts),
		problem.Do("revert the change if it is unintended, check the consumers, and run %q", walpost.Acknowledge).
			Then("%q lists events in the wrong topic", walpost.Verify))
	found.Cause, found.Since = found.Cause+" ("+changes[len(changes)-1].Text+")", changes[0].At
	return found
}

// backfills says that a backfill is requested, during which no relay has the slot.
func (f *Facts) backfills() bool {
	return !f.active() && slices.ContainsFunc(f.Gaps, func(g checkpoint.Gap) bool { return g.Requested })
}

// gapReasons maps the code of a fault to the reason of the gap that it opens.
var gapReasons = map[health.Code]string{
	health.SlotMissing: checkpoint.SlotMissing, health.SlotLost: checkpoint.SlotLost, health.Publication: checkpoint.PublicationChanged, health.TableUnfit: checkpoint.PublicationChanged,
}

// recoverable reports whether "walpost recover" is the next step for a gap, with nothing to decide or fix first.
func recoverable(g checkpoint.Gap) bool {
	return !g.OutOfReach() && !g.Messages && !g.Polled && !g.Backfill.Ended() && g.Reason != checkpoint.AnotherKafka
}

func gapSubject(id int64) string { return fmt.Sprintf("gap %d", id) }

// gapFinding does not repeat a cause that one of said has spelled out.
func (f *Facts) gapFinding(g checkpoint.Gap, said list) health.Finding {
	for _, s := range said {
		if gapReasons[s.Code] == g.Reason && (g.To == 0 || g.Detail == s.Text) { // a gap with an end can be from an earlier fault
			g.Detail = "see above"
		}
	}
	found := health.NewFinding(health.GapCode(g), gaphint.Describe(g), gaphint.Remedy(g))
	found.Since, found.Subject = g.NotedAt, gapSubject(g.ID)
	if recoverable(g) {
		found.SetCommand(walpost.Recover)
		if g.Apart {
			found.SetCommand(walpost.Recover.ForGap(g.ID))
		}
	}
	waits := g.Requested && g.Read == 0 && f.Slot != nil && (f.Slot.Active || len(f.Instances) > 0) // a relay backfills before it streams
	switch {
	case said.has(health.KafkaDiffers):
		found.Advise(problem.Do("first stop the relay that publishes to another Kafka cluster: %q would make it publish these events there", walpost.Recover))
	case waits && f.Slot.RestartPinner != nil:
		found.Advise(problem.Plain(OlderText(f.Slot.RestartPinner)))
		found.EndTransaction(f.Slot.RestartPinner)
	case waits && f.Slot.Unaged != nil:
		found.Hint = found.Hint.Then("%s", UnagedText(f.Slot.Unaged))
	}
	return found
}

// flowFindings are about a relay that is absent or late, and about the WAL that this retains.
func (f *Facts) flowFindings(l *list, reported []health.Finding) {
	explained := list(reported).delaysEvents()
	switch {
	case explained || f.SlotErr != nil || f.CursorErr != nil || f.Clone != nil || f.Snapshot == SnapshotRunning:
	case !f.active():
		l.add(f.noRelay())
	case f.besideActive():
		f.Source.addLag(f, l)
	case !l.delaysEvents():
		f.late(l)
	}
	f.Source.addWALFindings(f, l)
}

func (f *Facts) noRelay() health.Finding {
	code := health.NoRelay
	var hint *problem.Remedy
	if r := f.Relay; r != nil {
		hint = problem.Do("check the responding instance's other findings, or its log, for why it is not streaming")
		if slices.Contains(health.Codes(), health.ParseCode(r.State)) {
			code = health.ParseCode(r.State)
		}
	}
	text, hint := f.Source.inactive(f, hint)
	found := health.NewFinding(code, text, hint)
	switch running := f.Relay != nil || len(f.Instances) > 0; {
	case !running && f.Takeover != nil:
		found.Advise(problem.Describe("Debezium still reads the connector's own slot, so a relay would publish each event again: start %q, and stop the connector", *f.Takeover))
		found.SetCommand(*f.Takeover)
	case !running && f.Older: // a plain start would publish newer events before these rows
		found.Advise(f.olderRowsFinding().Hint)
	case !running && f.GapsDenied != nil:
		f.adviseGrant(&found)
	case !running:
		found.SetCommand(f.Source.runCommand())
	case f.backfills():
		found.Cause = "the relay is backfilling a gap"
		found.Advise(problem.Do("wait for the backfill to finish").Or("if it does not, read the relay's log"))
	case code == health.NoRelay:
		found.Cause = "a relay is running, but not streaming"
		if f.Relay == nil {
			found.Advise(problem.Do("read the relay's log"))
		}
	}
	return found
}

// adviseGrant makes access to walpost's tables the next step of a finding whose remedy depends on their contents.
func (f *Facts) adviseGrant(found *health.Finding) {
	found.Advise(health.RemedyOf(f.GapsDenied))
	found.Role = health.ByOwner
}

// late reports events that wait for a relay that cannot be asked why.
func (f *Facts) late(l *list) {
	if f.WaitingSince.IsZero() || f.At.Sub(f.WaitingSince) <= farBehind {
		return
	}
	text, hint := f.Source.late(f)
	found := health.NewFinding(health.Lagging, text, hint)
	if found.Since = f.WaitingSince; f.Sender.Samples > 0 {
		blame(&found, f.decoding())
	}
	l.add(found)
}
