package poll

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// attachedCheck is the state of the periodic check for attached partitions, whose rows the cursor may have passed.
type attachedCheck struct {
	conn *pgx.Conn // the scanner's
	last *catalog.Published
	at   time.Time
}

// checkAttached runs that check between two queries, if it is due.
func (s *Stream) checkAttached() error {
	c := s.attached
	if c == nil || time.Since(c.at) < s.opt.CheckInterval || s.scanner.HasMore() {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	now, err := c.last.CheckPolledAttachments(ctx, c.conn)
	if err != nil {
		return err
	}
	if now.Mark() != c.last.Mark() {
		position := pglogrepl.LSN(s.received.Load())
		s.opt.Changed(slot.PublicationChange{Before: &slot.Info{CurrentLSN: position}, After: position, Now: now})
	}
	c.last, c.at = now, time.Now()
	return nil
}
