package slot

import (
	"errors"
	"fmt"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot/catalog"
)

// The kinds of error that only a slot or its stream can have.
var (
	ErrNotFound    = errors.New("slot not found")
	ErrOnlyPrinted = fmt.Errorf("%w by a relay that only prints", catalog.ErrInUse)
	ErrStranger    = fmt.Errorf("%w by another program", catalog.ErrInUse)
	ErrOwnSender   = fmt.Errorf("%w by this relay's previous session", catalog.ErrInUse)
	ErrLost        = errors.New("slot lost") // invalidated: WAL it needed is gone
	ErrForeign     = errors.New("foreign history")
	ErrProtocol    = errors.New("unexpected replication message")
	ErrUnsendable  = errors.New("row that the server cannot send")
)

const moreSlotsHint = "raise max_replication_slots and restart the server; to remove an unused slot instead, see docs/operator-commands.md#drain-and-drop"

// protocolError is for a message that no PostgreSQL sends.
func protocolError(text string) *problem.Error {
	return &problem.Error{Kind: ErrProtocol, Text: text, Fix: problem.Plain("check that no proxy alters the replication connection; if there is none, report a bug and include the PostgreSQL version")}
}
