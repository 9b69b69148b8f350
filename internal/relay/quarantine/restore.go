package quarantine

import "context"

// A restore can remove quarantined events that the outbox still has. The relay quarantines what is in flight
// before it reads those again, so the quarantine has newer events of a key and lacks older ones. Nothing is
// released until the stream has brought them again. Meanwhile the limits do not apply, because no release could
// make room.

// restored reports whether there is a sign that the database went back in time.
func (q *Keeper) restored() bool { return q.term.WentBackAt() > 0 }

// ExpectOlder sets whether the quarantine may lack older events. It is called before Begin.
func (q *Keeper) ExpectOlder(lacks bool) { q.lacksOlder.Store(lacks) }

// awaitsOlder reports whether older events may still be quarantined. Once the last has arrived, it restores their
// order.
func (q *Keeper) awaitsOlder(ctx context.Context) (bool, error) {
	if !q.lacksOlder.Load() {
		return false, nil
	}
	if !q.term.Proven() || q.term.Replaying() {
		return true, nil
	}
	if q.polls { // those of a slot kept their positions, and Keep has ordered them
		if err := callStore(ctx, q.opt.Store.Reorder); err != nil {
			return true, err
		}
	}
	q.lacksOlder.Store(false)
	return false, nil
}
