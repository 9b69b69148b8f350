package health

import (
	"cmp"
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
)

// Running returns the findings of a running relay: the list that /status.json, /readyz and the gauge show. f has only
// what that relay keeps in memory.
func Running(f *Facts) []Finding {
	l := append(f.current(), f.Notes...)
	p := f.Relay.Protection
	if why := cmp.Or(p.Checkpoint, p.Fence, p.Tail, p.Copy); why != nil {
		l.add(finding(ProtectionOff, *why, ""))
	}
	for _, found := range f.Relay.Reported {
		if found.Origin == Surveyed {
			l.add(found)
		}
	}
	return l
}

// current returns the findings that follow from the relay's memory.
func (f *Facts) current() (l list) {
	r, reported := f.Relay, f.Relay.Findings()
	f.storeFindings(&l, reported)
	l.merge(reported)
	if r.Streaming {
		SlotSource{}.addLag(f, &l)
	}
	switch code := r.reason(); {
	case r.IsStandby(), l.has(code), code == Gap && len(f.Gaps) > 0:
	case r.Reason != nil:
		l.add(finding(code, deref(r.Detail), r.Hint))
	case r.State == string(Starting), r.State == string(Draining), r.State == string(Stopped):
		code = Code{r.State}
		l.add(finding(code, code.Kind().Cause, ""))
	}
	return l
}

// Survey returns the findings of "walpost status" that the relay does not know from its own state, which is in known.
// Stalls are left out: the relay reports their beginning and end at once.
func Survey(f *Facts, known []Code) (found []Finding) {
	for _, x := range append(f.findings(), f.notes(nil)...) {
		if x.Impact < Delays && x.Alert() != NoAlert && !slices.Contains(known, x.Code) {
			x.Origin = Surveyed
			found = append(found, x)
		}
	}
	return found
}

// Received rebuilds a finding that a relay has sent.
func Received(code Code, origin Origin, text string, hint *problem.Remedy) Finding {
	f := finding(code, text, hint)
	f.Origin = origin
	return f
}
