package outbox

import "time"

// Outcome is what happened to a message. After every outcome, the offset may be committed.
type Outcome int

// The outcomes.
const (
	Applied   Outcome = iota + 1 // the handler ran, and its transaction is committed
	Duplicate                    // the event was applied or discarded before
	Stale                        // the aggregate is already at this version or a later one; the handler did not run
	Parked                       // the event is in parked_events, for the Reason
	Held                         // the event is in parked_events, because an earlier event of its aggregate is
	TooOld                       // the event is in parked_events, because it is too old to deduplicate
	Ignored                      // the event is recorded like an applied one, but no instance has a handler for its type
)

// String returns the outcome's label in metrics.
func (o Outcome) String() string {
	if o < Applied || o > Ignored {
		return "none"
	}
	return [...]string{
		Applied: "applied", Duplicate: "duplicate", Stale: "stale", Parked: "parked", Held: "held", TooOld: "too_old", Ignored: "ignored",
	}[o]
}

// Reason is why an event is parked.
type Reason string

// The reasons.
const (
	Gap       Reason = "gap"       // its version is not the next
	Failed    Reason = "failed"    // the handler cannot apply it, or another event had its id
	Crash     Reason = "crash"     // the process exited in its handler three times
	Behind    Reason = "held"      // an earlier event of its aggregate is parked
	Age       Reason = "too_old"   // it is older than the floor
	Unhandled Reason = "unhandled" // only another instance has a handler for its type
)

// outcome returns the outcome of an event that is parked for this reason.
func (r Reason) outcome() Outcome {
	switch r {
	case Behind:
		return Held
	case Age:
		return TooOld
	}
	return Parked
}

// Result describes what a consumer did with a message.
type Result struct {
	Consumer string
	Message  Message
	Outcome  Outcome // 0 when there is an error
	Reason   Reason  // set when the event is parked; Unhandled for an ignored event that has waited for a handler in vain
	// Position is the aggregate's version before the message, if it has one.
	Position int64
	// Since is when the aggregate's first parked event was parked, if it has any.
	Since    time.Time
	Attempts int   // calls of the handler
	Err      error // the error for which the event was parked, or the one that Process returns
	// Released is set if the event came from parked_events.
	Released bool
	Took     time.Duration
}

// report completes a result, and passes it to Observe and the log.
func (c *Consumer) report(r Result, began time.Time) Result {
	r.Consumer = c.opt.Name
	r.Took = c.now().Sub(began)
	c.opt.Observe(r)
	c.logResult(&r)
	return r
}
