package health

import (
	"cmp"
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
)

// PumpWait describes how a relay's pump is getting on with its current message.
type PumpWait struct {
	Since time.Time // it has held the message since then, and Kafka has acknowledged nothing; zero: not known
	What  string    // what it waits for; empty: it has not said
	Err   error     // the last failure of that wait, or nil
	// Reason is set for a wait that is known to be overdue, and so is reported at once.
	Reason Code
}

// Stall returns the finding for a pump that has made no progress for Silence, or nil. Holding a message is the proof
// that work waits, so this rule needs no list of faults.
func (w PumpWait) Stall(now time.Time) *Finding {
	if w.Reason != (Code{}) {
		found := NewFinding(w.Reason, fmt.Sprintf("the relay is waiting for %s: %v", w.What, w.Err), w.Reason.Kind().Next)
		found.Since = w.Since
		return &found
	}
	if w.Since.IsZero() || now.Sub(w.Since) < Silence {
		return nil
	}
	text := fmt.Sprintf("the relay has been waiting for %s for more than %s", cmp.Or(w.What, "a record to be built"), Silence)
	if w.Err != nil {
		text += ": " + w.Err.Error()
	}
	found := NewFinding(stallCode(w.Err), text, cmp.Or(problem.RemedyOf(w.Err), Stalled.Kind().Next))
	found.Since = w.Since
	return &found
}

// stallCode returns the code for a lock or a refused login, and Stalled for any other error or none.
func stallCode(err error) Code {
	if err == nil {
		return Stalled
	}
	if code := PostgresFinding(err).Code; code == TableLocked || code == TooManyConnections || code == NotPermitted {
		return code
	}
	return Stalled
}
