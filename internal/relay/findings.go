package relay

import (
	"cmp"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// Diagnose returns all findings of the relay: the list that /status.json, /readyz and the gauge show.
func (s *Snapshot) Diagnose() []health.Finding {
	known := &health.Facts{
		At: s.At, Name: s.SlotName, Source: health.SlotSource{}, Relay: s.Facts(), Slot: s.Slot,
		Gaps: s.Gaps, Quarantine: s.Quarantine, KafkaOnly: s.KafkaOnly, DeletedTopics: s.Sink.Deleted,
	}
	if s.SlotErr != nil {
		known.Notes = append(known.Notes, health.FindingOf(health.SlotUnchecked, s.SlotErr))
	}
	return health.Running(known)
}

// Facts returns the snapshot in the form that package health judges.
func (s *Snapshot) Facts() *health.Instance {
	k := &s.Sink
	i := &health.Instance{
		At: s.At.UTC(), Instance: s.Instance, State: string(s.State), Since: s.Since.UTC(), Streaming: s.SlotStreaming,
		Reason: nilIfEmpty(s.Reason), Detail: nilIfEmpty(s.Detail), Hint: s.Hint, Reported: s.Findings,
		Published: s.EventsPublished, PublishedSec: s.PublishedSec,
		SnapshotRows: s.InitialRows, SnapshotTotal: s.InitialTotal, Publication: s.Publication,
		InFlight: int64(k.InFlightRecords), Partitions: k.InFlightPartitions, InFlightBytes: k.InFlightBytes, LimitBytes: k.LimitBytes,
		BufferLimited: k.BufferLimited, RoundTrip: k.RoundTrip, LastAck: cmp.Or(k.LastAck, s.Since).UTC(),
		Cluster: k.Cluster, KafkaContact: k.LastContact.UTC(),
		Protection: health.Protection{
			Fence: nilIfEmpty(k.Protection.Fence), Tail: nilIfEmpty(k.Protection.Tail), Checkpoint: nilIfEmpty(s.CheckpointOff.String()), Copy: nilIfEmpty(s.CopyOff),
		},
	}
	if s.AgeKnown {
		i.LagSeconds = new(s.Age.Seconds())
	}
	if p := s.Poison; p != nil {
		i.Poison = &health.PoisonEvent{
			EventID: p.EventID, Table: p.Table, CommitLSN: p.CommitLSN.String(), Topic: health.OrUnknown(p.Topic), Reason: p.Reason, Since: p.Since.UTC(),
		}
	}
	for _, g := range s.Gaps {
		i.AddGap(g.ID, g.Unproven())
	}
	for _, h := range k.Holds {
		hold := health.Hold{Topic: h.Topic, Reason: h.Reason, Transient: h.Class == sink.Passing, Since: h.Since.UTC()}
		if h.Err != nil {
			hold.Detail, hold.Hint = h.Err.Error(), problem.RemedyOf(h.Err)
		}
		i.Holds = append(i.Holds, hold)
	}
	return i
}

func nilIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
