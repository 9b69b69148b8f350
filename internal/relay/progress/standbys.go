package progress

import (
	"context"
	"math"

	"github.com/jackc/pglogrepl"
)

// An event that is set aside, or that lies in a gap, is not in Kafka, but in a row of a table. The slot
// may pass the event only when the standbys have that row: otherwise it would be lost when one is
// promoted. A server with synchronized_standby_slots sends no WAL that the standbys lack. So the slot
// moves when the stream has come past the row. Without that setting, the stream tells nothing of the
// standbys.
type standbys struct {
	rowsEnd pglogrepl.LSN // below it are all such rows that were written
	waiting pglogrepl.LSN // a mark that is confirmed when the stream has reached until
	until   pglogrepl.LSN
}

// confirmable is the newest mark that may be confirmed; zero: none, for now.
func (s *standbys) confirmable(mark, received pglogrepl.LSN) pglogrepl.LSN {
	switch {
	case received >= s.rowsEnd:
		s.waiting = 0
		return mark
	case s.waiting == 0 || received >= s.until:
		mark, s.waiting, s.until = s.waiting, mark, s.rowsEnd
		return mark
	}
	return 0
}

// notKnown is the position of rows while the server does not tell it.
const notKnown = pglogrepl.LSN(math.MaxUint64)

// NoteStandbyRow is called when such a row was written, and before its event counts as settled. If it
// fails, nothing is confirmed until it has succeeded.
func (c *Confirmer) NoteStandbyRow(ctx context.Context) error {
	end, err := c.standbysNeed(ctx)
	if err != nil {
		end = notKnown
	}
	c.mu.Lock()
	if end > c.standbys.rowsEnd || c.standbys.rowsEnd == notKnown { // an older answer may come later
		c.standbys.rowsEnd = end
	}
	c.mu.Unlock()
	return err
}

// StandbyRowUnknown says that the last NoteStandbyRow has failed.
func (c *Confirmer) StandbyRowUnknown() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.standbys.rowsEnd == notKnown
}

// PassedStandbyRows says whether the stream has come past all such rows.
func (c *Confirmer) PassedStandbyRows(stream Stream) bool {
	received, _, _ := stream.Positions()
	c.mu.Lock()
	defer c.mu.Unlock()
	return received >= c.standbys.rowsEnd
}
