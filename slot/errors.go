package slot

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// What callers branch on. Every *Error of this package wraps exactly one.
var (
	ErrNotFound    = errors.New("slot not found")
	ErrInUse       = errors.New("slot in use") // passing: another instance streams
	ErrOnlyPrinted = fmt.Errorf("%w by a relay that only prints", ErrInUse)
	ErrStranger    = fmt.Errorf("%w by another program", ErrInUse)
	ErrOwnSender   = fmt.Errorf("%w by this relay's previous session", ErrInUse)
	ErrLost        = errors.New("slot lost") // invalidated: WAL it needed is gone
	ErrForeign     = errors.New("foreign history")
	ErrUnfit       = errors.New("unsuitable slot")           // two_phase, plugin, database, physical
	ErrPublication = errors.New("unsuitable publication")    // missing, re-created, table not in it
	ErrTable       = errors.New("unsuitable outbox table")   // missing, re-created, not readable as an outbox
	ErrServer      = errors.New("unsuitable server setting") // wal_level, no free slot, standby
	ErrDenied      = errors.New("not permitted")             // authentication or privileges
	ErrProtocol    = errors.New("unexpected replication message")
	ErrUnsendable  = errors.New("row that the server cannot send")
)

// Error says in one line what is wrong and in another what to do about it.
// Neither holds a password.
type Error struct {
	Kind     error
	Text     string
	HintText string // the hint as plain text, used if Fix is nil; may be empty
	SQLState string // of the server's error, when there is one
	Err      error  // the cause, may be nil
	// Fix is the hint as steps. It takes precedence over HintText.
	Fix *problem.Remedy
	// At is the change that the server could not decode; zero: it is none of that, or the server did not say.
	At pglogrepl.LSN
	// MessageEnd is the end of the logical message that the server could not send; zero: it failed on something else.
	MessageEnd pglogrepl.LSN
	// Unpublished is the outbox table that the publication lacks; nil: the error is another one.
	Unpublished *Unpublished
}

func (e *Error) Error() string {
	if e.Err == nil {
		return e.Text
	}
	cause := e.Err.Error()
	if strings.Contains(e.Text, cause) {
		return e.Text
	}
	return e.Text + ": " + cause
}

// Hint is the line printed below the error.
func (e *Error) Hint() string { return e.Remedy().String() }

// Remedy returns the hint as steps, for walpost's own output.
func (e *Error) Remedy() *problem.Remedy { return cmp.Or(e.Fix, problem.Plain(e.HintText)) }

// Unwrap gives the kind and the cause.
func (e *Error) Unwrap() []error {
	if e.Err == nil {
		return []error{e.Kind}
	}
	return []error{e.Kind, e.Err}
}

// describeOnSlot is describe for a statement that needs the slot for itself.
func describeOnSlot(name, doing string, err error) error {
	if pg.SQLState(err) == pgerrcode.ObjectInUse {
		return &Error{Kind: ErrInUse, Text: "slot " + quote(name) + " is in use", SQLState: pgerrcode.ObjectInUse, Err: err,
			HintText: "stop the program that streams from it"}
	}
	return describe(doing, err)
}

const moreSlotsHint = "raise max_replication_slots and restart the server; to remove an unused slot instead, see docs/operator-commands.md#drain-and-drop"
