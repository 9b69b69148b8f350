package outboxkafka

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/walpost/walpost/outbox"
)

// closeTimeout bounds how long the database can delay a rebalance or a shutdown.
const closeTimeout = 3 * time.Second

// bookmarks is a partition's place at its three stages. A bookmark is stored only after Kafka has
// its offset; otherwise a recreated topic's sample could vouch for an offset in the old topic.
type bookmarks struct {
	opened      bool // stored was read from the database
	uncommitted bool // Kafka does not have finished yet

	finished  outbox.Bookmark // all records below Next are finished
	committed outbox.Bookmark
	stored    outbox.Bookmark
}

func (a *assignment) bookmarks() bookmarks {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.place
}

func (a *assignment) updateBookmarks(change func(*bookmarks)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.place)
}

// finishBelow records that all records below next are finished.
func (a *assignment) finishBelow(next int64) {
	a.updateBookmarks(func(b *bookmarks) {
		b.uncommitted = b.uncommitted || next != b.finished.Next
		b.finished.Next = next
	})
}

// commitOffsets commits the offsets that have moved, or else checks the coordinator.
// After a failure the next call repeats them, or else the next owner deduplicates their events.
func (r *Runner) commitOffsets(ctx context.Context, group *membership, assignments []*assignment) {
	sent := map[*assignment]outbox.Bookmark{}
	for _, a := range assignments {
		if b := a.bookmarks(); b.uncommitted {
			sent[a] = b.finished
		}
	}
	if len(sent) == 0 {
		group.checkCoordinator(ctx, assignments)
		return
	}
	group.lastCommit = time.Now()
	accepted, err := group.commit(ctx, sent)
	if r.noteCommit(err) {
		r.log.WarnContext(ctx, "cannot commit offsets", "err", err)
	}
	for a, committed := range sent {
		if !slices.Contains(accepted[a.topic], a.partition) {
			continue
		}
		a.updateBookmarks(func(b *bookmarks) {
			b.committed = committed
			b.uncommitted = b.finished != committed
		})
	}
}

// saveBookmarks copies the committed offsets to the database until ctx ends.
func (r *Runner) saveBookmarks(ctx context.Context, assignments []*assignment) {
	var last lastError
	for wait := r.opt.CommitEvery; sleep(ctx, wait); {
		wait = r.opt.CommitEvery
		for _, a := range assignments {
			place := a.bookmarks()
			if place.committed == place.stored {
				continue
			}
			wait = r.bookmarkEvery
			err := r.consumer.SaveBookmark(ctx, place.committed)
			if ctx.Err() == nil && last.update(err) {
				r.log.WarnContext(ctx, "cannot store offsets in the database", errorAttrs(err)...)
			}
			if err != nil {
				break
			}
			a.updateBookmarks(func(b *bookmarks) { b.stored = place.committed })
		}
	}
}

// closePartitions stores the last bookmarks, and tells the crash guard that the handlers have ended.
func (r *Runner) closePartitions(ctx context.Context, assignments []*assignment) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	var failure error
	for _, a := range assignments {
		if b := a.bookmarks(); b.opened && (r.opt.Workers > 0 || b.committed != b.stored) {
			failure = cmp.Or(failure, r.consumer.ClosePartition(ctx, b.committed))
		}
	}
	return failure
}
