package sim

import (
	"slices"
	"testing"
	"testing/synctest"
)

// TestKillAtARecreatedTopic plays an open fault that the steps otherwise avoid, because only the topic's id shows
// the successor that records are lost. Events repeat, and nothing else may go wrong.
func TestKillAtARecreatedTopic(t *testing.T) {
	t.Parallel()
	p := drawIncidents(652)
	p.Avoid = slices.DeleteFunc(slices.Clone(openFaults), func(f openFault) bool { return f == scanPastRecreated })
	var w *world
	synctest.Test(t, func(*testing.T) { w = run(p) })
	if len(w.failures) == 0 {
		t.Errorf("the plan does not show %s: delete the fault if it is fixed", scanPastRecreated)
	}
	for _, f := range w.failures {
		if f.rule != "duplicate" {
			t.Errorf("%v\n%s", f, w.history(f))
		}
	}
}
