package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// Report answers the questions of an incident. Findings is never nil, and begins with the one that the verdict names.
type Report struct {
	Verdict  Verdict
	Missing  string // is anything lost for good?
	WAL      string // how long until the WAL limit?
	Parts    []PartState
	Findings []health.Finding
	// Notes explain a lag, warn early, or say what could not be checked. They do not affect the exit code.
	Notes []health.Finding
}

// First is the finding or note with the next step, or nil.
func (r *Report) First() *health.Finding {
	if all := slices.Concat(r.Findings, r.Notes); len(all) > 0 {
		return &all[0]
	}
	return nil
}

// Verdict says whether events flow and, if not, since when and why.
type Verdict struct {
	// Code is that of the first finding, or "ok".
	Code     health.Code     `json:"code"`
	Severity health.Severity `json:"severity"`
	Text     string          `json:"text"`
	// Headline and Cause are the two halves of Text.
	Headline string `json:"-"`
	Cause    string `json:"-"`
}

// OK is the code of a verdict without findings.
var OK = health.ParseCode("ok")

// PartState sums up one of PostgreSQL, the relay and Kafka.
type PartState struct {
	Part     health.Part
	Severity health.Severity // empty: not checked
	State    string
	Detail   string
}

// Diagnose turns facts into a report.
func Diagnose(f *Facts) Report {
	found := append([]health.Finding{}, f.findings()...)
	if len(found) > 0 {
		i := f.lead(found)
		first := found[i]
		found = slices.Insert(slices.Delete(found, i, i+1), 0, first)
		if first.Since.IsZero() && first.Impact == health.Stops && !f.active() {
			found[0].Since = f.LastActive
		}
	}
	notes := f.notes(found)
	return Report{
		Verdict: f.verdict(found, notes), Notes: notes, Missing: f.missing(), WAL: f.Source.walLimit(f), Findings: found,
		Parts: []PartState{f.postgresState(found), f.relayState(), f.kafkaState(found)},
	}
}

func (f *Facts) notes(found list) (notes []health.Finding) {
	if b := f.bottleneck(); b != nil && !found.has(health.Lagging) {
		notes = append(notes, *b)
	}
	if unseen := UnseenStandbys(f.Name, f.Followers, len(f.Standbys)); unseen != nil {
		notes = append(notes, *unseen)
	}
	if f.WAL.Stage == guard.Notice {
		notes = append(notes, health.NewFinding(health.WALGrowing, WALText(f.Slot, &f.WAL), f.WAL.Hint(f.Slot)))
	}
	return append(notes, f.Notes...)
}

// lead is the first finding with the worst impact.
func (f *Facts) lead(found []health.Finding) (lead int) {
	rank := func(x *health.Finding) int {
		if x.Code == health.NoRelay && (f.Relay != nil || len(f.Instances) > 0) { // something else keeps it from streaming
			return 2*int(health.Stops) - 1
		}
		return 2 * int(x.Impact)
	}
	for i := range found {
		if rank(&found[i]) > rank(&found[lead]) {
			lead = i
		}
	}
	return lead
}

func (f *Facts) verdict(found, notes []health.Finding) Verdict {
	v := Verdict{Code: OK, Severity: health.Pass, Headline: "Publishing", Cause: f.flow()}
	for _, n := range notes {
		v.Cause += "; " + n.Cause
	}
	if len(found) > 0 {
		first := found[0]
		v = Verdict{Code: first.Code, Severity: first.Severity, Cause: first.Cause}
		switch {
		case f.Unreachable != nil && f.mayBeStandby():
			v.Headline, v.Severity = "Publishing status unknown", health.Fail
		case first.Impact == health.Stops:
			v.Headline = "Not publishing" + f.since(first.Since)
		case first.Impact == health.Delays, f.waitsForLostRecords():
			v.Headline = "Events are waiting" + f.since(first.Since)
		default:
			v.Headline = "Publishing, but needs attention"
		}
		if first.Code != health.InitialSnapshot && list(found).has(health.InitialSnapshot) {
			v.Cause += ", during the initial snapshot"
		}
		if first.Code != health.WALNearLimit && list(found).has(health.WALNearLimit) {
			v.Cause += ", and " + health.WALNearLimit.Kind().Cause
		}
		if f.Maintenance != nil && first.Planned {
			v.Cause += " (announced maintenance)"
		}
	}
	if f.Relay.IsStandby() {
		v.Cause += "; this instance is a standby"
	}
	v.Text = v.Headline + ": " + v.Cause
	return v
}

// waitsForLostRecords reports whether all topics wait on another cluster, or events wait because their topic has lost records.
func (f *Facts) waitsForLostRecords() bool {
	holdsAll := func(g checkpoint.Gap) bool { return g.Reason == checkpoint.AnotherKafka && g.HoldsTopics() }
	return f.WaitsOnLoss && slices.ContainsFunc(f.Gaps, holdsAll) ||
		f.Quarantine != nil && slices.ContainsFunc(f.Quarantine.Reasons, func(r checkpoint.QuarantineReason) bool { return r.Reason == sink.RecordsLost })
}

// mayBeStandby reports whether another instance may be publishing, as far as the local one last knew.
func (f *Facts) mayBeStandby() bool {
	r := f.Relay
	return r == nil || r.IsStandby() || f.OtherIsActive() || !r.Slot.Streaming && r.Published.Events == 0 && f.ActiveInstance() == ""
}

func (f *Facts) since(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return " since " + words.Stamp(t) + " (" + words.Age(f.At.Sub(t)) + ")"
}

// flow describes a healthy relay.
func (f *Facts) flow() string {
	r := f.Relay
	switch {
	case !f.besideActive():
		return "instance " + words.OrUnknown(f.InstanceName(f.ActiveInstance())) + " is active"
	case r.State == string(health.CatchingUp) && r.LagSeconds != nil:
		return fmt.Sprintf("catching up at %s, lag %s", words.Rate(r.Published.PerSecond), words.Age(seconds(*r.LagSeconds)))
	case r.State == string(health.CatchingUp):
		return "catching up at " + words.Rate(r.Published.PerSecond)
	case f.bottleneck() != nil:
		return words.Rate(r.Published.PerSecond) + ", lag " + words.Age(seconds(*r.LagSeconds))
	case r.Published.PerSecond == 0 && r.InFlight.Events == 0:
		return "idle, no events are waiting"
	}
	return "up to date, " + words.Rate(r.Published.PerSecond)
}

// missing says whether events may be lost.
func (f *Facts) missing() string {
	var parts []string
	for _, g := range f.Gaps {
		parts = append(parts, fmt.Sprintf("gap %d: %s", g.ID, f.GapExtent(g)))
	}
	if len(parts) > 0 {
		switch {
		case !slices.ContainsFunc(f.Gaps, func(g checkpoint.Gap) bool { return !g.Unproven() }):
			parts = append(parts, "none is missing unless its row was deleted")
		case f.Messages, len(f.Deleting) > 0, slices.ContainsFunc(f.Gaps, func(g checkpoint.Gap) bool {
			return g.Reason == checkpoint.OldPrimary || g.Reason == checkpoint.RowsDeleted || len(g.Dropped) > 0
		}):
			parts = append(parts, "events that are not in the outbox are permanently lost")
		case slices.ContainsFunc(f.Gaps, func(g checkpoint.Gap) bool { return !g.Backfill.Published }):
			parts = append(parts, "recoverable while their rows are in the outbox")
		}
	} else if f.Dropped != nil {
		parts = append(parts, "events that were unpublished when the slot was dropped, and all later ones")
	} else if code := sourceCode(f.SlotErr); code == health.SlotLost || code == health.SlotMissing && f.HadSlot {
		parts = append(parts, "the slot's unpublished events: "+f.GapExtent(checkpoint.Gap{}))
	} else if f.Relay != nil && f.Relay.HasUnwrittenGap() {
		parts = append(parts, "a gap that the relay has not recorded yet")
	} else if f.PublicationErr != nil && f.HadSlot {
		parts = append(parts, "events written until the publication is fixed; recoverable while their rows are in the outbox")
	}
	if n := len(f.DeletedTopics); n > 0 {
		parts = append(parts, "the records of "+words.Plural(int64(n), "deleted topic"))
	}
	if list(f.Found).has(health.TopicCompacted, health.TopicRetention) {
		parts = append(parts, "possibly events that Kafka's compaction or retention has deleted")
	}
	if f.Older {
		parts = append(parts, "possibly rows from before the first start")
	}
	if n := f.KafkaOnly.Events; n > 0 {
		parts = append(parts, words.Plural(n, "published event")+" from the database")
	}
	switch {
	case len(parts) > 0:
		return strings.Join(parts, "; ")
	case f.Unknown(OfGaps), f.GapsDenied != nil, f.NoTables, f.Schema.Outdated():
		return "unknown"
	case f.Quarantine != nil && f.Quarantine.Events > 0:
		return "none detected; the quarantine contains " + words.Plural(f.Quarantine.Events, "event")
	}
	return "none detected"
}

// GapExtent gives the count and times of a gap. The count is an upper bound: it includes rows that were published.
func (f *Facts) GapExtent(g checkpoint.Gap) string {
	text := "an unknown number of events"
	if g.Unproven() {
		text = "backfill complete (" + words.Plural(g.Backfill.Events, "event") + " published)"
	} else if g.Backfill.Published {
		text = "possibly events that the backfill could not find"
	} else if e, counted := f.Exposed[g.ID]; counted && g.Reason != checkpoint.RowsDeleted { // the remaining rows do not bound the deleted ones
		if text = "up to " + words.Plural(e.Rows, "event"); !e.First.IsZero() {
			text += " written from " + words.Stamp(e.First) + " to " + words.Stamp(e.Last)
		} else if e.Rows == 0 {
			text = "no rows in the outbox"
		}
	}
	if !g.NotedAt.IsZero() {
		text += ", detected " + words.Stamp(g.NotedAt)
	}
	return text
}

// rated gives a part the severity of its worst finding.
func rated(s PartState, found []health.Finding) PartState {
	for _, f := range found {
		if f.Part != s.Part || s.Severity == health.Fail {
			continue
		}
		if s.Severity, s.State = f.Severity, "attention"; f.Severity == health.Fail {
			s.State = "failing"
		}
	}
	return s
}

func (f *Facts) postgresState(found []health.Finding) PartState {
	switch {
	case f.Unreachable == nil:
	case pg.SQLState(f.Unreachable) != "":
		return PartState{health.Postgres, health.Fail, "failing", health.PostgresFinding(f.Unreachable).Cause}
	case f.besideActive() && f.Relay.Reason == nil:
		return PartState{health.Postgres, health.Warn, "attention", "the relay is connected, but this check got no response"}
	default:
		return PartState{health.Postgres, health.Fail, "failing", "no connection"}
	}
	s := PartState{health.Postgres, health.Pass, "ok", "responds"}
	if i := f.Slot; i != nil {
		if s.Detail = fmt.Sprintf("version %d, primary", i.ServerVersion/10000); i.InRecovery {
			s.Detail = fmt.Sprintf("version %d, in recovery", i.ServerVersion/10000)
		}
	}
	return rated(s, found)
}

func (f *Facts) relayState() PartState {
	if r := f.Relay; r != nil {
		s := PartState{health.Relay, health.Pass, r.State, "since " + words.Stamp(r.Since)}
		if r.Instance != "" {
			s.Detail += ", instance " + r.Instance
		}
		if r.Reason != nil && *r.Reason != r.State {
			s.Detail += ": " + health.Label(*r.Reason)
		}
		if r.State != string(health.Streaming) && !r.IsStandby() {
			s.Severity = health.Warn
		}
		if u := r.Unready(); u != nil && u.Part == health.Relay {
			s.Severity = u.Severity
		}
		return s
	}
	unasked := "no instance responded at " + f.Listen
	if f.Listen == "" {
		unasked = "admin.listen is off"
	}
	switch id := f.ActiveInstance(); {
	case f.Unreachable != nil:
		return PartState{health.Relay, "", "unknown", unasked}
	case id != "":
		return PartState{health.Relay, health.Pass, "elsewhere", "instance " + f.InstanceName(id) + " is active; " + unasked}
	case f.Snapshot == SnapshotRunning:
		return PartState{health.Relay, health.Pass, "elsewhere", "an instance is running the initial snapshot; " + unasked}
	case f.waiter() != nil:
		return PartState{health.Relay, health.Fail, "waiting", "instance " + f.waiter().ID + " is " + f.waiter().activity() + "; " + unasked}
	case len(f.Instances) > 0:
		return PartState{health.Relay, health.Fail, "not streaming", words.Plural(int64(len(f.Instances)), "instance") + " connected to PostgreSQL; " + unasked}
	case f.SlotErr != nil && f.HadSlot: // a relay may not have announced its wait yet
		return PartState{health.Relay, health.Fail, "not streaming", unasked}
	}
	return PartState{health.Relay, health.Fail, "not running", unasked}
}

func (f *Facts) kafkaState(found []health.Finding) PartState {
	k := f.Kafka
	s := PartState{health.Kafka, health.Pass, "ok", "responds at " + strings.Join(k.Brokers, ",")}
	switch probe := f.probeFinding(); {
	case (k.At.IsZero() || k.Err != nil) && probe == nil && f.kafkaAnswersRelay():
		if s.Detail = "responds to the relay"; k.Err != nil {
			s.Detail += ", but not to this check: " + k.Err.Error()
		}
	case k.At.IsZero():
		s = PartState{health.Kafka, "", "not checked", "no brokers are configured here"}
	case probe != nil:
		s = PartState{health.Kafka, health.Warn, "no response", "no metadata from " + strings.Join(k.Brokers, ",")}
	case k.Err != nil:
		s = PartState{health.Kafka, "", "not checked", "no response with the settings given here: " + k.Err.Error()}
	}
	if at := slices.IndexFunc(found, func(c health.Finding) bool { return c.Code == health.TopicMissing }); at >= 0 {
		s.Detail += "; " + found[at].Cause
	}
	return rated(s, found)
}
