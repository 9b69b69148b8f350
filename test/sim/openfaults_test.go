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

// endingWith keeps the first n events of a script, and adds one for a new topic at the given time.
func endingWith(p *plan, n int, at time.Duration) *plan {
	p.Transactions = append(p.Transactions[:n], transaction{At: at, Events: []row{{ID: "last", Topic: "new", Aggregate: "k", Payload: 1}}})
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
			{At: 18 * s, Kind: "delete-rows", Flag: true},
			{At: 20 * s, Kind: "recover"},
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
		scanPastRecreated: {[]string{"duplicate"}, drawIncidents(652)},
		savedBeforeStream: {[]string{"I9"}, endingWith(script([]step{
			{At: 2790 * ms, Kind: "pg-save"},
			{At: 2802 * ms, For: 1200 * ms, Kind: "pg-crash"},
			{At: 3500 * ms, For: 2 * s, Kind: "pg-hold"},
			{At: 5501 * ms, Kind: "kill"},
		}), 10, 2800*ms)},
		leapAtStop: {[]string{"I9"}, changed(endingWith(script([]step{
			{At: 560 * ms, For: s, Kind: "kafka-hold"},
			{At: 570 * ms, Kind: "stop"},
			{At: 2290 * ms, For: s, Kind: "kafka-hold"},
			{At: 2300 * ms, Kind: "stop"},
		}), 3, 2300*ms), func(p *plan) { p.Polls = true })},
		releasedInFlight:    {[]string{"duplicate"}, drawIncidents(333686762)},
		replacedAndRestored: {[]string{"duplicate"}, drawIncidents(333695331)},
	}
	for _, fault := range openFaults {
		t.Run(string(fault), func(t *testing.T) {
			t.Parallel()
			test, found := shown[fault]
			if !found {
				t.Fatal("no schedule shows it")
			}
			test.plan.Avoid = slices.DeleteFunc(slices.Clone(openFaults), func(f openFault) bool { return f == fault })
			var w *world
			synctest.Test(t, func(*testing.T) { w = run(test.plan) })
			if !slices.Contains(w.brokenRules(), test.rules[0]) {
				t.Errorf("rule %q holds: delete the fault if it is fixed", test.rules[0])
			}
			if i := slices.IndexFunc(w.failures, func(f failure) bool { return !slices.Contains(test.rules, f.rule) }); i >= 0 {
				t.Errorf("%v\n%s", w.failures[i], w.history(w.failures[i]))
			}
		})
	}
}
