package diagnose

import (
	"cmp"
	"slices"

	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/health"
)

// OfRelay returns all findings of a running relay: the list that /status.json, /readyz and the gauge show.
func OfRelay(s *health.Snapshot) []health.Finding {
	known := &Facts{
		At: s.At, Name: s.SlotName, Source: SlotSource{}, Relay: StateOf(s, nil), Slot: s.Slot,
		Gaps: s.Gaps, Quarantine: s.Quarantine, KafkaOnly: s.KafkaOnly, DeletedTopics: s.Sink.Deleted,
	}
	if s.SlotErr != nil {
		known.Notes = append(known.Notes, health.FindingOf(health.SlotUnchecked, s.SlotErr))
	}
	return Running(known)
}

// Running returns the findings of a running relay: the list that /status.json, /readyz and the gauge show. f has only
// what that relay keeps in memory.
func Running(f *Facts) []health.Finding {
	l := append(f.current(), f.Notes...)
	p := f.Relay.Protection
	if !client.IsFenceFault(words.OrEmpty(p.Fence)) {
		p.Fence = nil
	}
	if why := cmp.Or(p.Checkpoint, p.Fence, p.Tail, p.Copy); why != nil {
		l.add(health.NewFinding(health.ProtectionOff, *why, ""))
	}
	for _, found := range f.Relay.reported() {
		if found.Origin == health.Surveyed {
			l.add(found)
		}
	}
	return l
}

// current returns the findings that follow from the relay's memory.
func (f *Facts) current() (l list) {
	r, reported := f.Relay, f.Relay.Faults()
	f.storeFindings(&l, reported)
	l.merge(reported)
	if r.Slot.Streaming {
		SlotSource{}.addLag(f, &l)
	}
	switch code := r.reason(); {
	case r.IsStandby(), l.has(code), code == health.Gap && len(f.Gaps) > 0:
	case r.Reason != nil:
		l.add(health.NewFinding(code, words.OrEmpty(r.Detail), r.Remedy()))
	case r.State == string(health.Starting), r.State == string(health.Draining), r.State == string(health.Stopped):
		code = health.ParseCode(r.State)
		l.add(health.NewFinding(code, code.Kind().Cause, ""))
	}
	return l
}

// Survey returns the findings of "walpost status" that the relay does not know from its own state, which is in known.
// Stalls are left out: the relay reports their beginning and end at once.
func Survey(f *Facts, known []health.Code) (found []health.Finding) {
	for _, x := range append(f.findings(), f.notes(nil)...) {
		if x.Impact < health.Delays && x.Alert() != health.NoAlert && !slices.Contains(known, x.Code) {
			x.Origin = health.Surveyed
			found = append(found, x)
		}
	}
	return found
}
