package admin

import (
	"slices"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/observe/diagnosis"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// Finding is an entry of a relay's list of findings. docs/reference/codes.md explains the codes.
type Finding struct {
	Code       health.Code    `json:"code"`
	Alert      health.Alert   `json:"alert"`
	Origin     health.Origin  `json:"origin,omitempty"`
	Subject    string         `json:"subject,omitempty"` // tells findings with one code apart
	Detail     *string        `json:"detail"`
	Hint       *string        `json:"hint"`
	HintLayout problem.Layout `json:"hint_layout,omitempty"`
}

// mostOfOneCode bounds the findings with the same code and alert in a Status.
const mostOfOneCode = 3

// addFindings fills in the list of findings.
func (s *Status) addFindings(from *health.Snapshot, flags problem.Flags) {
	s.Findings = []Finding{}
	count := map[Finding]int{}
	for _, f := range diagnosis.OfRelay(from) {
		entry := Finding{Code: f.Code, Alert: f.Alert(), Origin: f.Origin}
		if count[entry]++; count[entry] > mostOfOneCode {
			continue
		}
		if f.Origin != "" { // a reader derives the other findings itself
			entry.Subject = f.Subject
		}
		entry.Detail = text(f.Text)
		entry.Hint, entry.HintLayout = render(f.Hint, flags)
		s.Findings = append(s.Findings, entry)
	}
}

// Codes returns the distinct codes of the findings, apart from those that have one of the origins in except.
func (s *Status) Codes(except ...health.Origin) (codes []health.Code) {
	for _, f := range s.Findings {
		if !slices.Contains(except, f.Origin) && !slices.Contains(codes, f.Code) {
			codes = append(codes, f.Code)
		}
	}
	return codes
}

// Live converts the status to facts. s may be nil.
func (s *Status) Live() *diagnosis.Instance {
	if s == nil {
		return nil
	}
	live := &diagnosis.Instance{
		Instance: s.Instance, State: s.State, Since: s.Since, Reason: s.Reason, Detail: s.Detail, Hint: s.HintLayout.Restore(words.OrEmpty(s.Hint)),
		LagSeconds: s.LagSeconds, InFlight: int64(s.InFlight.Events), Partitions: s.InFlight.Partitions,
		Published: s.Published.Events, PublishedSec: s.Published.PerSecond, Protection: s.Protection,
		At: s.At, Streaming: s.Slot.Streaming, Publication: words.OrEmpty(s.Publication), Cluster: words.OrEmpty(s.KafkaCluster),
		InFlightBytes: s.InFlight.Bytes, LimitBytes: s.InFlight.LimitBytes, BufferLimited: s.InFlight.BufferLimited,
		RoundTrip: time.Duration(s.InFlight.RoundTrip * float64(time.Second)), LastAck: s.Since,
		SnapshotRows: s.SnapshotRows, SnapshotTotal: s.SnapshotTotal,
	}
	if s.Published.LastAck != nil {
		live.LastAck = *s.Published.LastAck
	}
	if s.LastKafkaContact != nil {
		live.KafkaContact = *s.LastKafkaContact
	}
	if p := s.Poison; p != nil {
		live.Poison = &diagnosis.PoisonEvent{
			EventID: p.EventID, Table: p.Table, CommitLSN: p.CommitLSN, Topic: words.OrUnknown(words.OrEmpty(p.Topic)), Reason: p.Reason, Since: p.Since,
		}
	}
	for _, g := range s.Gaps {
		live.AddGap(g.ID, g.Unproven)
	}
	for _, h := range s.Holds {
		live.Holds = append(live.Holds, diagnosis.Hold{
			Topic: words.OrEmpty(h.Topic), Reason: h.Reason, Detail: words.OrEmpty(h.Detail), Hint: h.HintLayout.Restore(words.OrEmpty(h.Hint)), Transient: h.Class == sink.Passing.String(), Since: h.Since,
		})
	}
	for _, f := range s.Findings {
		if f.Origin != "" {
			found := diagnosis.Received(f.Code, f.Origin, words.OrEmpty(f.Detail), f.HintLayout.Restore(words.OrEmpty(f.Hint)))
			found.Subject = f.Subject
			live.Reported = append(live.Reported, found)
		}
	}
	return live
}
