package daemon

import (
	"time"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/health"
)

// Result is the way in which a step has ended.
type Result string

// The results.
const (
	Stopped       Result = "stopped"        // cleanly
	Failed        Result = "failed"         // with an error for which the process has no remedy
	NeedsOperator Result = "needs operator" // exit code 4
	SlotLost      Result = "slot lost"      // the slot is missing or invalidated
	OutOfRoom     Result = "out of room"    // the guard has ended the instance
	Replaced      Result = "replaced"       // the instance had no fence, and has left its events to another one

	Unreachable Result = "unreachable" // a connector's start met a transient error
	NoTable     Result = "no table"    // a connector's start found no outbox table
	TableUnfit  Result = "table unfit" // a connector's start found an unsuitable table

	Recovered    Result = "recovered"     // the slot is usable again
	Postponed    Result = "postponed"     // the recovery met a transient obstacle
	TwoPrimaries Result = "two primaries" // the recovery cannot choose a server

	Released      Result = "released"
	ReleaseFailed Result = "release failed"
	Resolved      Result = "resolved" // the wait for an operator or a migration is over
)

// Outcome is the end of one step.
type Outcome struct {
	Result   Result
	Err      error
	Reason   health.Code // the readiness reason of Err
	Took     time.Duration
	Stopping bool // a signal has arrived
}

// Policy lists what the process may do instead of exiting.
type Policy struct {
	StayAlive  bool // wait for an operator
	Recover    bool // recreate a lost slot
	Release    bool // release retained WAL
	AwaitTable bool // wait for the application to create a connector's outbox
}

// Verb is the kind of an action.
type Verb string

// The verbs.
const (
	Run     Verb = "run"
	Wait    Verb = "wait"
	Recover Verb = "recover"
	Release Verb = "release"
	Exit    Verb = "exit"
)

// Action is the process's next step.
type Action struct {
	Verb Verb
	// Delay is the pause before Run or Recover. For Wait, it is the duration if the database does not show the cause.
	Delay time.Duration
	// GuardPause is how long the guard may not end the instance of Run.
	GuardPause time.Duration
	// Err is the error of Exit.
	Err error
}

// History is what Next needs to know of the steps before an outcome.
type History struct {
	Retries        int           // consecutive starts or recoveries that had to be repeated
	AwaitedTable   bool          // one of those starts found no table
	Waits          int           // waits for an operator since an instance last ran for steadyAfter
	FailedReleases int           // since the last successful one
	Restarts       int           // after recoveries, within Window
	Window         time.Duration // less than an hour
}

const (
	// maxHourlyRestarts ends the restarts of instances that keep failing on a slot which the catalog shows as usable.
	maxHourlyRestarts = 5
	// decisionInterval is how often a process that stays alive checks whether the operator has acted.
	decisionInterval = 2 * time.Second
	// steadyAfter is how long an instance must run to reset the backoff of waits.
	steadyAfter = time.Minute
)

// Next returns the action that follows an outcome. h already includes that outcome.
func Next(o Outcome, h History, p Policy) Action {
	action := choose(o, h, p)
	switch {
	case !o.Stopping, action.Verb == Exit, action.Verb == Release: // an unreleased slot would be lost while no relay runs
		return action
	case o.Result == NeedsOperator, o.Result == SlotLost:
		return Action{Verb: Exit, Err: o.Err}
	}
	return Action{Verb: Exit}
}

// choose returns the action of a process that has received no signal.
func choose(o Outcome, h History, p Policy) Action {
	switch r := o.Result; {
	case r == Recovered, r == Released, r == Resolved, r == Replaced:
		return Action{Verb: Run}
	case r == ReleaseFailed:
		return Action{Verb: Run, GuardPause: retry.Doubled(time.Minute, 16*time.Minute, h.FailedReleases-1)}
	case r == Unreachable:
		return Action{Verb: Run, Delay: retry.Doubled(200*time.Millisecond, 10*time.Second, h.Retries-1)}
	case (r == NoTable || r == TableUnfit) && h.AwaitedTable && p.AwaitTable: // a later migration may add the columns
		return Action{Verb: Run, Delay: time.Second}
	case r == OutOfRoom && p.Release:
		return Action{Verb: Release}
	case r == SlotLost && p.Recover && h.Restarts < maxHourlyRestarts:
		return Action{Verb: Recover}
	case r == Postponed, r == TwoPrimaries && p.StayAlive: // a process that is restarted outwaits a second primary too
		return Action{Verb: Recover, Delay: retry.Doubled(time.Second, 5*time.Second, h.Retries-1)}
	case (r == NeedsOperator || r == SlotLost) && p.StayAlive:
		return Action{Verb: Wait, Delay: retry.Doubled(decisionInterval, time.Minute, h.Waits)}
	}
	return Action{Verb: Exit, Err: o.Err}
}

// With returns the history that includes an outcome.
func (h History) With(o Outcome) History {
	h.Window += o.Took
	if h.Window >= time.Hour || o.Result == Resolved {
		h.Window = 0
		h.Restarts = 0
	}
	if o.Took > steadyAfter && o.Result != Resolved {
		h.Waits = 0
	}
	switch o.Result {
	case Unreachable, NoTable, TableUnfit, Postponed, TwoPrimaries:
		h.Retries++
		h.AwaitedTable = h.AwaitedTable || o.Result == NoTable
		return h
	case Recovered:
		h.Restarts++
	case Resolved:
		h.Waits++
	case ReleaseFailed:
		h.FailedReleases++
	case Released:
		h.FailedReleases = 0
	}
	h.Retries = 0
	h.AwaitedTable = false
	return h
}
