package admin

import (
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/observe/diagnosis"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/relay/health"
)

// values is what the gauges show of a snapshot.
func values(s health.Snapshot) metrics.Values {
	v := metrics.Values{
		State: string(s.State), Ready: s.Ready, Waiting: s.State == health.WaitingForSlot, SlotStreaming: s.SlotStreaming,
		LastEvent: s.LastEventCommit, LastServerMessage: s.LastServerMessage,
		InFlightEvents: s.Sink.InFlightRecords, InFlightBytes: s.Sink.InFlightBytes, InFlightLimitBytes: s.Sink.LimitBytes,
		Held: s.Sink.HoldCount, DeletedTopics: len(s.Sink.Deleted), Gaps: len(s.Gaps), Maintenance: s.Maintenance != nil, MaintenanceKnown: s.MaintenanceKnown, KafkaOnly: s.KafkaOnly.Events, Poison: s.Poison != nil,
		FenceOff: client.IsFenceFault(s.Sink.Protection.Fence), TailOff: s.Sink.Protection.Tail != "", CheckpointOff: s.CheckpointOff != nil, CopyOff: s.CopyOff != "",
		Received: uint64(s.Received), LowWater: uint64(s.LowWater),
		Slot: s.Slot, PollSuccess: s.SlotErr == nil, PollTook: s.SlotTook, PollAt: s.SlotAt,
		PublicationOK: s.PublicationOK,
	}
	for _, g := range s.Gaps {
		if g.Unproven() {
			v.GapsUnproven++
		}
	}
	v.Findings = map[metrics.Finding]bool{}
	for _, f := range diagnosis.OfRelay(&s) {
		v.Findings[metrics.Finding{Code: f.Code.String(), Severity: string(f.Alert())}] = true
	}
	if m := s.Maintenance; m != nil {
		v.MaintenanceEnd = m.Until
	}
	if c := s.Cursor; c != nil {
		v.Cursor = &metrics.Cursor{Held: c.Held, Windows: c.Windows, WindowAge: c.WindowAge}
	}
	if q := s.Quarantine; q != nil {
		refused, behind := q.Events-q.Behind, q.Behind
		v.Refused, v.Behind, v.OldestRefused = &refused, &behind, q.Oldest
		v.WaitingByTopic = make(map[string]int64)
		for _, r := range q.Reasons {
			if r.WholeTopic && !v.Waiting { // a standby's counts are stale
				v.WaitingByTopic[r.Topic] += r.Events
			}
		}
	}
	for _, state := range health.States {
		v.States = append(v.States, string(state))
	}
	if s.AgeKnown {
		age := s.Age
		v.Age = &age
		if !s.AgeAtLeast {
			v.PublishedThrough = s.At.Add(s.ClockSkew).Add(-age)
		}
	}
	if s.SkewKnown {
		skew := s.ClockSkew
		v.ClockSkew = &skew
	}
	return v
}
