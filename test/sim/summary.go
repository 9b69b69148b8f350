package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// tally counts what the judge has checked, and what it has exempted.
type tally struct {
	events        int // those in Kafka
	late          int // checked for neither order nor repeats; see fate.lateUntil
	mayRepeat     int // checked for order alone
	keys          int
	lastChecked   int // keys that must end with their newest event
	excusedLosses int // see postgres.isExcusedLoss
	lateRepeats   int // see world.judgeRepeats
	saves         int // of the checkpoint
	exactSaves    int
}

func (t *tally) count(late, once bool) {
	t.events++
	if late {
		t.late++
	} else if !once {
		t.mayRepeat++
	}
}

// summary is the result of many schedules.
type summary struct {
	tally
	schedules int
	failed    map[string][]uint64 // the seeds that broke each rule
}

func (s *summary) add(w *world) {
	s.schedules++
	s.events += w.judged.events
	s.late += w.judged.late
	s.mayRepeat += w.judged.mayRepeat
	s.keys += w.judged.keys
	s.lastChecked += w.judged.lastChecked
	s.excusedLosses += w.judged.excusedLosses
	s.lateRepeats += w.judged.lateRepeats
	s.saves += w.judged.saves
	s.exactSaves += w.judged.exactSaves
	if s.failed == nil {
		s.failed = map[string][]uint64{"lost": nil, "last": nil}
	}
	for _, rule := range w.brokenRules() {
		s.failed[rule] = append(s.failed[rule], w.plan.Seed)
	}
}

func (s *summary) String() string {
	percent := func(part, whole int) float64 { return 100 * float64(part) / float64(max(whole, 1)) }
	var b strings.Builder
	fmt.Fprintf(&b, "%d schedules, %d events, %d keys\n", s.schedules, s.events, s.keys)
	fmt.Fprintf(&b, "exempt: %.1f%% of the events from order and repeats, another %.1f%% from repeats, %.1f%% of the keys from their last record\n",
		percent(s.late, s.events), percent(s.mayRepeat, s.events), percent(s.keys-s.lastChecked, s.keys))
	fmt.Fprintf(&b, "exact: %.1f%% of %d saves\n", percent(s.exactSaves, s.saves), s.saves)
	fmt.Fprintf(&b, "excused: %d events lost after an operator advanced the slot, %d repeats from a predecessor's late requests", s.excusedLosses, s.lateRepeats)
	for _, rule := range slices.Sorted(maps.Keys(s.failed)) {
		seeds := slices.Sorted(slices.Values(s.failed[rule]))
		fmt.Fprintf(&b, "\nrule %q: broken in %d schedules %v", rule, len(seeds), seeds)
	}
	return b.String()
}

// brokenRules returns the rules of the failures, sorted.
func (w *world) brokenRules() (rules []string) {
	for _, f := range w.failures {
		rules = append(rules, f.rule)
	}
	slices.Sort(rules)
	return slices.Compact(rules)
}
