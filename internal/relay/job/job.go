package job

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/relay/health"
)

// Role is an instance's relation to the slot or cursor, or a set of those.
type Role uint8

// The roles. An instance has exactly one at a time.
const (
	Active   Role = 1 << iota // it has a session on the slot or cursor
	Standby                   // another process has the slot or cursor
	Detached                  // neither: it is starting, reconnecting, or publishing table rows

	Always = Active | Standby | Detached
)

// Job is one piece of periodic work. Name, When, Every and Run are required.
type Job struct {
	Name    string
	When    Role
	Every   time.Duration // from the start of one turn to the start of the next
	Timeout time.Duration // of one turn; zero: none

	// Wake requests a turn ahead of the schedule.
	Wake Signal
	// Delay is the least time from a start or a takeover to the first turn, and the time from Wake to its turn.
	Delay time.Duration
	// DuringDrain keeps the job running until the relay has stopped. Other jobs stop before the relay drains, because
	// a later write would stay unread in the slot.
	DuringDrain bool
	// Optional marks a job that the operator did not ask for. It may lack a privilege or walpost's tables, and its
	// failures are only logged at debug level until they become a finding.
	Optional bool
	// Conn is the connection that the job keeps between turns, if any.
	Conn *Conn

	// Run takes one turn. Its findings replace those of the last turn, unless it fails.
	Run func(context.Context, *Turn) ([]health.Finding, error)
}

// Turn describes one call of Job.Run.
type Turn struct {
	Role Role
	// First is set for the first turn since the instance got this role.
	First bool
	// Next, if Run sets it, is the time from the end of this turn to the next.
	Next time.Duration
}

// Signal wakes one job.
type Signal chan struct{}

// NewSignal returns a signal that remembers one request.
func NewSignal() Signal { return make(Signal, 1) }

// Send requests a turn. It never blocks.
func (s Signal) Send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// appliesTo reports whether the job's findings are valid in a role. Those of an active relay outlast a reconnect.
func (j *Job) appliesTo(role Role) bool {
	return j.When&role != 0 || role == Detached && j.When&Active != 0
}
