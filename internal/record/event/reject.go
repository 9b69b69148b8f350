package event

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pglogrepl"
)

// Reject says why a row, or a whole table, does not make events. It names the
// event but holds no value of any other column.
type Reject struct {
	Table   string
	Column  string // empty when no single one is at fault
	EventID string // as the row has it; empty when there is none to name
	LSN     pglogrepl.LSN
	Err     error // what is wrong, with its remedy
	// Passing says that something outside did not answer, so that the row may do later.
	Passing bool
	// SchemaRefused says that a schema registry has refused the subject or the schema.
	SchemaRefused bool
	// TooLarge says that the row is larger than an event may be.
	TooLarge bool
	// Unmapped says that the configuration does not name enough of the table's columns.
	Unmapped bool
	// Unfit marks a row that waits in quarantine because its table does not fit the mapping.
	Unfit bool
	// LacksHeader says that the relation has an event's columns but lacks that of an optional header, so Mapper.CompileOlder may accept it.
	LacksHeader bool
}

func (e *Reject) Error() string {
	var b strings.Builder
	if e.EventID != "" {
		b.WriteString("event ")
		b.WriteString(printable(e.EventID))
		b.WriteString(" in ")
	}
	b.WriteString("table ")
	b.WriteString(e.Table)
	if e.LSN != 0 {
		b.WriteString(" at ")
		b.WriteString(e.LSN.String())
	}
	if e.Column != "" {
		b.WriteString(": column ")
		b.WriteString(e.Column)
	}
	return fmt.Sprintf("%s: %v", &b, e.Err)
}

// Unwrap returns what is wrong.
func (e *Reject) Unwrap() error { return e.Err }

// printable keeps an id fit for a line of text: a long one is cut, and one that
// holds anything odd is quoted.
func printable(id string) string {
	const most = 100
	if len(id) > most {
		return strconv.Quote(id[:most]) + "…"
	}
	quoted := strconv.Quote(id)
	if len(quoted) != len(id)+2 || strings.Contains(id, " ") {
		return quoted
	}
	return id
}

// IsRegistryAway says that an event waits for something outside, such as a schema registry.
func IsRegistryAway(err error) bool {
	reject, ok := errors.AsType[*Reject](err)
	return ok && reject.Passing
}

// LacksHeader reports whether err is a Reject with that flag.
func LacksHeader(err error) bool {
	reject, ok := errors.AsType[*Reject](err)
	return ok && reject.LacksHeader
}
