package diagnosis

import (
	"cmp"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// OfRelay returns all findings of a running relay: the list that /status.json, /readyz and the gauge show.
func OfRelay(s *health.Snapshot) []health.Finding {
	known := &Facts{
		At: s.At, Name: s.SlotName, Source: SlotSource{}, Relay: InstanceOf(s), Slot: s.Slot,
		Gaps: s.Gaps, Quarantine: s.Quarantine, KafkaOnly: s.KafkaOnly, DeletedTopics: s.Sink.Deleted,
	}
	if s.SlotErr != nil {
		known.Notes = append(known.Notes, health.FindingOf(health.SlotUnchecked, s.SlotErr))
	}
	return Running(known)
}

// InstanceOf returns a relay's snapshot in the form in which "walpost status" receives it.
func InstanceOf(s *health.Snapshot) *Instance {
	k := &s.Sink
	i := &Instance{
		At: s.At.UTC(), Instance: s.Instance, State: string(s.State), Since: s.Since.UTC(), Streaming: s.SlotStreaming,
		Reason: words.NilIfEmpty(s.Reason.String()), Detail: words.NilIfEmpty(s.Detail), Hint: s.Hint, Reported: s.Findings,
		Published: s.EventsPublished, PublishedSec: s.PublishedSec,
		SnapshotRows: s.InitialRows, SnapshotTotal: s.InitialTotal, Publication: s.Publication,
		InFlight: int64(k.InFlightRecords), Partitions: k.InFlightPartitions, InFlightBytes: k.InFlightBytes, LimitBytes: k.LimitBytes,
		BufferLimited: k.BufferLimited, RoundTrip: k.RoundTrip, LastAck: cmp.Or(k.LastAck, s.Since).UTC(),
		Cluster: k.Cluster, KafkaContact: k.LastContact.UTC(),
		Protection: Protection{
			Fence: words.NilIfEmpty(k.Protection.Fence), Tail: words.NilIfEmpty(k.Protection.Tail), Checkpoint: words.NilIfEmpty(s.CheckpointOff.String()), Copy: words.NilIfEmpty(s.CopyOff),
		},
	}
	if s.AgeKnown {
		i.LagSeconds = new(s.Age.Seconds())
	}
	if p := s.Poison; p != nil {
		i.Poison = &PoisonEvent{
			EventID: p.EventID, Table: p.Table, CommitLSN: p.CommitLSN.String(), Topic: words.OrUnknown(p.Topic), Reason: p.Reason, Since: p.Since.UTC(),
		}
	}
	for _, g := range s.Gaps {
		i.AddGap(g.ID, g.Unproven())
	}
	for _, h := range k.Holds {
		hold := Hold{Topic: h.Topic, Reason: h.Reason, Transient: h.Class == sink.Passing, Since: h.Since.UTC()}
		if h.Err != nil {
			hold.Detail, hold.Hint = h.Err.Error(), problem.RemedyOf(h.Err)
		}
		i.Holds = append(i.Holds, hold)
	}
	return i
}
