package sim

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// changed returns a script after a change.
func changed(p *plan, change func(*plan)) *plan {
	change(p)
	return p
}

// TestOpenFaults plays a schedule for each open fault. The first of its rules must break, and none but its rules may.
func TestOpenFaults(t *testing.T) {
	t.Parallel()
	const s, ms = time.Second, time.Millisecond
	const produce = 6 // as step.N: delay only Produce requests
	shown := map[openFault]struct {
		rules []string
		plan  *plan
	}{
		lateAcrossUpgrade: {[]string{"last"}, script([]step{
			{At: 22 * s, For: s, Kind: "delay", N: produce, Delay: 8 * s},
			{At: 22*s + 500*ms, For: 500 * ms, Kind: "upgrade"},
		})},
		deletedWhileWaiting: {[]string{"order", "duplicate"}, script([]step{
			{At: 6 * s, Kind: "topic-lost"},
			{At: 15 * s, For: 5 * s, Kind: "outage"},
			{At: 16 * s, Kind: "delete-rows", Flag: true},
			{At: 18 * s, Kind: "recover"},
		})},
		deletedBeforeStreamed: {[]string{"order", "duplicate"}, script([]step{
			{At: 9 * s, For: 8 * s, Kind: "outage"},
			{At: 10 * s, For: s, Kind: "slot-drop", N: 2},
			{At: 14 * s, Kind: "delete-rows", Flag: true},
		})},
		decidedInFlight: {[]string{"decision"}, changed(spreadKeys(script([]step{
			{At: 4 * s, For: 32 * s, Kind: "delay", N: produce, Delay: 35 * s},
			{At: 18 * s, Kind: "discard"},
		})), func(p *plan) { p.Brokers = 2 })},
		expiredProducer: {[]string{"last"}, changed(script([]step{
			{At: 21*s + 900*ms, For: 500 * ms, Kind: "delay", N: produce, Delay: 3 * s},
			{At: 22*s + 300*ms, Kind: "kill"},
		}), func(p *plan) { p.Expiry = ms })},
		scanPastRecreated:     {[]string{"duplicate"}, drawIncidents(652)},
		releasedInFlight:      {[]string{"duplicate"}, drawIncidents(333686762)},
		replacedAndRestored:   {[]string{"duplicate"}, drawIncidents(333695331)},
		backfilledAndRestored: {[]string{"duplicate"}, drawIncidents(3514)},
		releasedAfterRestore:  {[]string{"last"}, drawIncidents(1319802582)},
		repeatedAndMirrored:   {[]string{"last"}, drawIncidents(1319806441)},
		requeuedAndDeleted:    {[]string{"order"}, drawIncidents(1319802671)},
	}
	for _, fault := range openFaults {
		t.Run(string(fault), func(t *testing.T) {
			t.Parallel()
			test, found := shown[fault]
			if !found {
				t.Fatal("no schedule shows it")
			}
			var w *world
			synctest.Test(t, func(*testing.T) { w = run(withoutAvoiding(fault, test.plan)) })
			if !slices.Contains(w.brokenRules(), test.rules[0]) {
				t.Errorf("rule %q holds: delete the fault if it is fixed", test.rules[0])
			}
			if i := slices.IndexFunc(w.failures, func(f failure) bool { return !slices.Contains(test.rules, f.rule) }); i >= 0 {
				t.Errorf("%v\n%s", w.failures[i], w.history(w.failures[i]))
			}
		})
	}
}

// withoutAvoiding lets a plan's steps meet one open fault.
func withoutAvoiding(fault openFault, p *plan) *plan {
	p.Avoid = slices.DeleteFunc(slices.Clone(openFaults), func(f openFault) bool { return f == fault })
	return p
}
