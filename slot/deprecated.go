package slot

import (
	"errors"
	"fmt"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
)

// The deprecated fields are Error.Way, Column.NotNull, History.Reach, StreamOptions.Known and
// StreamOptions.Remembered.

// withWay renders the remedy, also into the deprecated field Way. Every Error with a hint passes through it.
func withWay(e *Error) *Error {
	e.setHint(e.Remedy())
	return e
}

// setHint replaces the remedy and its renderings.
func (e *Error) setHint(remedy *problem.Remedy) {
	e.Fix = remedy
	e.HintText = remedy.String()
	e.HintSQL = remedy.First().SQL
	e.Way = e.HintText
}

// beginAtKnown turns Known and Remembered into a Begin.
func (o *StreamOptions) beginAtKnown() error {
	if o.Known == (History{}) && o.Remembered == nil {
		return nil
	}
	if o.Begin != nil {
		return errors.New("StreamOptions has Begin together with Known or Remembered: set only Begin")
	}
	o.Begin = &knownBegin{known: o.Known, read: o.Remembered, log: o.Log}
	return nil
}

// knownBegin starts at the newest of the slot's, the known and the remembered position.
type knownBegin struct {
	known, remembered History
	read              func() (History, error)
	log               *zap.Logger
}

func (b *knownBegin) Before() (err error) {
	if b.read != nil {
		b.remembered, err = b.read()
	}
	return err
}

func (b *knownBegin) At(f Found) (pglogrepl.LSN, bool, error) {
	if err := b.known.within(f); err != nil {
		return 0, false, err
	}
	from := max(f.Slot, b.known.LSN)
	if b.remembered.SystemID == "" || b.remembered.LSN <= from {
		return from, true, nil
	}
	err := b.remembered.within(f)
	if errors.Is(err, ErrForeign) {
		b.log.Warn("ignoring the remembered position, which is not in this server's WAL", zap.Error(err))
		return from, true, nil
	}
	return b.remembered.LSN, true, err
}

// within returns ErrForeign unless the server's WAL contains h. PostgreSQL itself accepts any start
// position, and skips every commit before it.
func (h History) within(f Found) error {
	foreign := func(format string, args ...any) error {
		return withWay(&Error{
			Kind: ErrForeign, Text: fmt.Sprintf(format, args...),
			HintText: "if the database was moved or restored on purpose, open the stream without Known: it then starts at the slot's position",
		})
	}
	newest := max(h.LSN, h.Reach)
	switch {
	case h.SystemID != "" && h.SystemID != f.SystemID:
		return foreign("the server is another database cluster: system identifier %s, was %s", f.SystemID, h.SystemID)
	case f.WALEnd < newest:
		return foreign("the server's WAL ends at %s, before the known position %s", f.WALEnd, newest)
	case h.SystemID == "" || h.Timeline == f.Timeline:
		return nil
	}
	switch end, ok, err := f.Ended(h.Timeline); {
	case err != nil:
		return err
	case !ok:
		return foreign("timeline %d of the server does not descend from timeline %d", f.Timeline, h.Timeline)
	case end < newest:
		return foreign("timeline %d of the server left timeline %d at %s, before the known position %s", f.Timeline, h.Timeline, end, newest)
	}
	return nil
}
