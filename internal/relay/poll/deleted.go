package poll

import (
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/poll/scan"
)

// maxDeletionInterval limits the time between two checks for deleted rows. A purge and a rollback look like a loss if
// no check lies between them.
const maxDeletionInterval = 5 * time.Second

// watchDeletions makes a session report rows that were deleted unread, if the options ask for that.
func (s *Stream) watchDeletions(session *scan.Session) {
	if s.opt.NoteGap == nil || s.opt.Unmoved {
		return
	}
	session.DeletionInterval = min(s.opt.CheckInterval, maxDeletionInterval)
	session.OnDeleted = func(loss scan.Loss) {
		detail := fmt.Sprintf("rows of %s seem to have been deleted before the relay read them: most recently, it found no row for %d of the sequence numbers %d to %d",
			s.opt.Table, loss.Missing, loss.First, loss.Last)
		if loss.Restarted {
			detail = fmt.Sprintf("%s was truncated and its sequence restarted while no relay was reading it: any rows from the sequence number %d on were not read",
				s.opt.Table, loss.First)
		}
		s.opt.NoteGap(continuity.RowsDeleted(pglogrepl.LSN(loss.Position), detail))
	}
}
