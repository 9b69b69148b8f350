package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// Remedy returns the hint for the reason of /readyz.
func (l *Status) Remedy() *problem.Remedy { return l.HintSteps.Remedy(words.OrEmpty(l.Hint)) }

// Remedy returns the hold's hint.
func (h Hold) Remedy() *problem.Remedy { return h.HintSteps.Remedy(words.OrEmpty(h.Hint)) }

// HasUnwrittenGap reports whether the instance knows of a gap that is not in the database yet.
func (l *Status) HasUnwrittenGap() bool {
	return slices.ContainsFunc(l.Gaps, func(g Gap) bool { return g.ID == 0 })
}

// lastKafkaContact returns when a broker last answered the instance, or zero.
func (l *Status) lastKafkaContact() time.Time { return *cmp.Or(l.LastKafkaContact, &time.Time{}) }

// InstanceID is the last part of a relay's application_name.
func InstanceID(application string) string {
	return application[strings.LastIndexByte(application, '/')+1:]
}

// Faults are what the instance reports, beginning with the reason of /readyz. l may be nil.
func (l *Status) Faults() (list []health.Finding) {
	if l == nil {
		return nil
	}
	if f := l.Unready(); f != nil {
		list = append(list, *f)
	}
	seen := map[string]bool{}
	for _, h := range l.Holds { // one for each other reason that needs an operator
		if l.State == string(health.Holding) && h.Class != sink.Passing.String() && !seen[h.Reason] && words.OrEmpty(h.Detail) != l.firstDetail() {
			f := health.NewFinding(health.Blocked, health.EventsWait(cmp.Or(words.OrEmpty(h.Detail), h.Reason)), h.Remedy())
			f.Since, f.Subject = h.Since, h.Reason
			list = append(list, f)
		}
		seen[h.Reason] = true
	}
	for _, f := range l.reported() {
		if f.Origin == health.RelayOnly {
			list = append(list, f)
		}
	}
	if l.SnapshotRows != nil {
		progress := SnapshotProgress{*l.SnapshotRows, l.SnapshotTotal}
		list = append(list, snapshotFinding(" ("+progress.String()+" read)"))
	}
	return list
}

func notPublishing(cause string) string { return "the relay is not publishing: " + cause }

func (l *Status) firstDetail() string {
	if l.Poison != nil {
		return l.Poison.Reason
	}
	return words.OrEmpty(l.Detail)
}

// Unready is the finding for the reason of /readyz. It is nil for a standby, and for a gap that the database shows.
func (l *Status) Unready() *health.Finding {
	reason, detail := l.reason(), words.OrEmpty(l.Detail)
	var hold Hold
	if i := slices.IndexFunc(l.Holds, func(h Hold) bool { return words.OrEmpty(h.Detail) == l.firstDetail() }); i >= 0 {
		hold = l.Holds[i]
	}
	var f health.Finding
	switch p := l.Poison; {
	case p != nil:
		f = health.NewFinding(health.Poison, fmt.Sprintf("event %s of table %s at %s cannot be published: %s", p.EventID, p.Table, p.CommitLSN, p.Reason), cmp.Or(hold.Remedy(), l.Remedy()))
		if cause := quarantineCause(hold.Reason, words.OrEmpty(hold.Topic)); cause != "" {
			f.Cause, f.Role = "an event is refused: "+cause, health.ByKafka
		}
	case l.Reason == nil, l.State == string(health.WaitingForSlot), reason == health.GapUnproven, reason == health.Gap && !l.HasUnwrittenGap() && l.State != string(health.Stopped):
		return nil
	case reason == health.Gap && l.State != string(health.Stopped):
		f = health.NewFinding(reason, detail, l.Remedy())
		if i := slices.IndexFunc(l.Gaps, func(g Gap) bool { return !g.Unproven }); i >= 0 { // the gap that Detail describes
			f.Subject = gapSubject(l.Gaps[i].ID)
		}
	case reason == health.KafkaMoved, reason == health.CheckpointDenied, reason == health.RoutingDiffers:
		f = health.NewFinding(reason, detail, l.Remedy())
	case reason == health.TwoPrimaries && l.Slot.Streaming:
		f = health.NewFinding(reason, detail, l.Remedy())
		f.SetImpact(health.Loses)
	case hold.Topic != nil:
		f = health.NewFinding(reason, health.EventsWait(detail), l.Remedy())
	default:
		f = health.NewFinding(reason, notPublishing(words.OrUnknown(detail)), l.Remedy())
	}
	switch {
	case l.State == string(health.Stopped), f.Code == health.DSNChanged, f.Code == health.SchemaOutdated:
		f.SetImpact(health.Stops)
	case f.Code == health.TopicMissing && hold.Topic != nil:
		f.Cause = quarantineCause(sink.TopicMissing, words.OrEmpty(hold.Topic))
	case f.Code == health.KafkaRefuses, f.Code == health.KafkaUnreachable:
		f.Cause = cmp.Or(health.KafkaCause(hold.Reason), f.Cause)
		if hold.Topic != nil && hold.Reason == sink.TopicDenied {
			f.SetImpact(health.Delays)
		}
	}
	if f.Since = l.Since; l.State == string(health.Streaming) || l.State == string(health.CatchingUp) { // the state is older than the reason
		if f.Since = (time.Time{}); l.LagSeconds != nil && f.Impact >= health.Delays {
			f.Since = l.At.Add(-seconds(*l.LagSeconds))
		}
	}
	return &f
}

// StillLooking says that the instance has yet to find out what Kafka has, or to record what it lacks.
func (l *Status) StillLooking() bool {
	return l.HasUnwrittenGap() || l.State == string(health.Starting) || slices.Contains([]health.Code{health.PostgresUnreachable, health.TooManyConnections, health.Recovering, health.KafkaConnecting, health.KafkaUnreachable}, l.reason())
}

// IsStandby says that the instance waits for another one to release the slot. l may be nil.
func (l *Status) IsStandby() bool {
	return l != nil && l.State == string(health.WaitingForSlot) && l.reason() == health.SlotInUse
}

func (l *Status) reason() health.Code {
	if l == nil {
		return health.Code{}
	}
	return health.ParseCode(words.OrEmpty(l.Reason))
}

// clusterHold is the instance's fault with Kafka as a whole, or nil.
func (l *Status) clusterHold() *Hold {
	if i := slices.IndexFunc(l.Holds, func(h Hold) bool { return h.Topic == nil }); i >= 0 {
		return &l.Holds[i]
	}
	return nil
}
