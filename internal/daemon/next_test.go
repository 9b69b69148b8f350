package daemon

import (
	"errors"
	"slices"
	"testing"
	"time"
)

var (
	errCause  = errors.New("the cause")
	allowsAll = Policy{StayAlive: true, Recover: true, Release: true, AwaitTable: true}
)

// TestNext checks each result under each combination of policies, with and without a signal.
func TestNext(t *testing.T) {
	t.Parallel()
	const stayAlive, recovers, releases, awaitsTable = 1, 2, 4, 8
	type rule struct {
		policy int // 0: any
		want   Action
	}
	fail := Action{Verb: Exit, Err: errCause}
	wait := Action{Verb: Wait, Delay: 2 * time.Second}
	retry := Action{Verb: Recover, Delay: time.Second}
	for _, row := range []struct {
		result   Result
		rules    []rule // the first that applies; without one, the process fails
		stopping Action // replaces the action of a rule
	}{
		{Stopped, []rule{{0, Action{Verb: Exit}}}, Action{Verb: Exit}},
		{Failed, nil, fail},
		{NeedsOperator, []rule{{stayAlive, wait}}, fail},
		{SlotLost, []rule{{recovers, Action{Verb: Recover}}, {stayAlive, wait}}, fail},
		{OutOfRoom, []rule{{releases, Action{Verb: Release}}}, Action{Verb: Release}},
		{Unreachable, []rule{{0, Action{Verb: Run, Delay: 200 * time.Millisecond}}}, Action{Verb: Exit}},
		{NoTable, []rule{{awaitsTable, Action{Verb: Run, Delay: time.Second}}}, Action{Verb: Exit}},
		{TableUnfit, nil, fail},
		{Recovered, []rule{{0, Action{Verb: Run}}}, Action{Verb: Exit}},
		{Postponed, []rule{{0, retry}}, Action{Verb: Exit}},
		{TwoPrimaries, []rule{{stayAlive, retry}}, Action{Verb: Exit}},
		{Released, []rule{{0, Action{Verb: Run}}}, Action{Verb: Exit}},
		{ReleaseFailed, []rule{{0, Action{Verb: Run, GuardPause: time.Minute}}}, Action{Verb: Exit}},
		{Resolved, []rule{{0, Action{Verb: Run}}}, Action{Verb: Exit}},
		{Replaced, []rule{{0, Action{Verb: Run}}}, Action{Verb: Exit}},
	} {
		for bits := range 16 {
			p := Policy{StayAlive: bits&stayAlive > 0, Recover: bits&recovers > 0, Release: bits&releases > 0, AwaitTable: bits&awaitsTable > 0}
			wants := map[bool]Action{false: fail, true: fail}
			if i := slices.IndexFunc(row.rules, func(r rule) bool { return bits&r.policy == r.policy }); i >= 0 {
				wants = map[bool]Action{false: row.rules[i].want, true: row.stopping}
			}
			for stopping, want := range wants {
				o := Outcome{Result: row.result, Stopping: stopping}
				if row.result != Stopped {
					o.Err = errCause
				}
				if got := Next(o, History{}.With(o), p); got != want {
					t.Errorf("%+v under %+v: got %+v, want %+v", o, p, got, want)
				}
			}
		}
	}
}

func TestNextDependsOnHistory(t *testing.T) {
	t.Parallel()
	times := func(n int, results ...Result) []Result { return slices.Repeat(results, n) }
	for name, test := range map[string]struct {
		before []Result
		last   Outcome
		want   Action
	}{
		"starts back off":              {times(20, Unreachable), Outcome{Result: Unreachable}, Action{Verb: Run, Delay: 10 * time.Second}},
		"a migration is under way":     {times(1, NoTable, Unreachable), Outcome{Result: TableUnfit}, Action{Verb: Run, Delay: time.Second}},
		"a migration was long ago":     {times(1, NoTable, OutOfRoom, Released), Outcome{Result: TableUnfit}, Action{Verb: Exit}},
		"attempts have no limit":       {times(1000, Postponed), Outcome{Result: Postponed}, Action{Verb: Recover, Delay: 5 * time.Second}},
		"fifth restart":                {times(4, SlotLost, Postponed, Recovered), Outcome{Result: SlotLost}, Action{Verb: Recover}},
		"sixth restart":                {times(5, SlotLost, Recovered), Outcome{Result: SlotLost}, Action{Verb: Wait, Delay: 2 * time.Second}},
		"sixth restart, an hour later": {times(5, SlotLost, Recovered), Outcome{Result: SlotLost, Took: time.Hour}, Action{Verb: Recover}},
		"an operator has acted":        {append(times(5, SlotLost, Recovered), SlotLost, Resolved), Outcome{Result: SlotLost}, Action{Verb: Recover}},
		"waits back off":               {times(9, NeedsOperator, Resolved), Outcome{Result: NeedsOperator}, Action{Verb: Wait, Delay: time.Minute}},
		"after a steady instance":      {times(9, NeedsOperator, Resolved), Outcome{Result: NeedsOperator, Took: time.Hour}, Action{Verb: Wait, Delay: 2 * time.Second}},
		"releases back off":            {times(9, ReleaseFailed, OutOfRoom), Outcome{Result: ReleaseFailed}, Action{Verb: Run, GuardPause: 16 * time.Minute}},
		"after a release":              {times(3, ReleaseFailed, Released), Outcome{Result: ReleaseFailed}, Action{Verb: Run, GuardPause: time.Minute}},
	} {
		var h History
		for _, r := range test.before {
			h = h.With(Outcome{Result: r})
		}
		if got := Next(test.last, h.With(test.last), allowsAll); got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}
