package relay

import (
	"context"

	"github.com/jackc/pglogrepl"
)

// A restore takes events out of the quarantine that the outbox still has. The relay keeps what it has in flight before it reads
// these again. So the quarantine has newer events of a key, and lacks older ones. Until the stream has brought them again,
// nothing is released. That is why the quarantine takes more than its limits meanwhile: no release could make room.

// awaitsOlder says whether older events may still come into quarantine. When the last of them is there, it puts them in their places.
func (q *quarantine) awaitsOlder(ctx context.Context) (bool, error) {
	if !q.lacksOlder.Load() {
		return false, nil
	}
	if !q.confirmer.onProvenStream() || q.term.replaying() {
		return true, nil
	}
	if q.opt.Source.Polls { // those of a slot kept their positions, and Keep has ordered them
		if err := callStore(ctx, q.opt.Quarantine.Store.Reorder); err != nil {
			return true, err
		}
	}
	q.lacksOlder.Store(false)
	return false, nil
}

// keptUpTo is the commit of the newest event that this relay has set aside from the stream; zero: there is none.
func (q *quarantine) keptUpTo() pglogrepl.LSN {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.newestKept
}
