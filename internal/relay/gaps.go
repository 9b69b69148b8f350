package relay

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// gapInterval is how often the open gaps are read: an operator may have closed one.
const gapInterval = 2 * time.Second

// gaps are the ranges of the WAL from which events may be missing in Kafka (I9). They
// are kept in the database; here is what was read last, and what could not be written
// yet.
type gaps struct {
	*env

	mu            sync.Mutex
	open          []checkpoint.Gap
	unwrittenGaps []checkpoint.Gap
	readAt        time.Time
	start         pglogrepl.LSN // of the newest session
	refillAt      time.Time     // when the relay looks again whether the tables are small enough for a refill
}

// slotBegan notes where the stream begins. That is the end of gaps that were noted when the slot
// was gone. The next update reads the open gaps.
func (g *gaps) slotBegan(at pglogrepl.LSN) {
	g.mu.Lock()
	g.start, g.readAt = at, time.Time{}
	g.mu.Unlock()
}

// note shows a gap at once. recovery.run writes it to the database.
func (g *gaps) note(gap checkpoint.Gap) {
	gap.NotedAt, gap.Messages, gap.Polled, gap.Marks = g.now(), g.opt.Messages, g.opt.Polls, g.opt.Marks
	g.mu.Lock()
	same := gap.Same
	if i := slices.IndexFunc(g.unwrittenGaps, same); i >= 0 {
		if gap.Lengthened { // the other one has all the rest, and may not be written yet
			end := gap.To
			gap = g.unwrittenGaps[i]
			gap.To = end
		}
		for p, offset := range g.unwrittenGaps[i].Lost {
			if _, again := gap.Lost[p]; !again {
				gap.Lost[p] = offset
			}
		}
		g.unwrittenGaps = slices.Delete(g.unwrittenGaps, i, i+1)
	}
	g.unwrittenGaps = append(g.unwrittenGaps, gap)
	g.readAt = time.Time{}
	for i := range g.open {
		if gap.Lengthened && same(g.open[i]) {
			g.open[i].To = gap.To
		}
	}
	g.mu.Unlock()
	if gap.Lengthened {
		return
	}
	g.log.Error("events may be missing in Kafka", zap.String("reason", gap.Reason), zap.String("detail", gap.Detail),
		zap.Stringer("from_lsn", gap.From), zap.Stringer("to_lsn", gap.To), zap.String("hint", gap.Hint()))
}

// afterRestart is what to do about a gap that was never written.
const afterRestart = `If the next relay does not show the gap, "walpost verify --settle 0s" names the missing events, and the command that publishes them`

// NoteGap takes a gap that was found outside of the stream.
func (r *Relay) NoteGap(gap checkpoint.Gap) { r.gaps.note(gap) }

// requestRefillAt sets when the relay may request a refill again; zero: at once.
func (g *gaps) requestRefillAt(at time.Time) {
	g.mu.Lock()
	g.refillAt = at
	g.mu.Unlock()
}

// mayRequestRefill says that this time has come.
func (g *gaps) mayRequestRefill() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.opt.TablesSmall != nil && g.now().After(g.refillAt)
}

// change makes a call that changes gaps, for a limited time, and reads them again.
func (g *gaps) change(ctx context.Context, call func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	if err := call(limited); err != nil {
		return err
	}
	g.refresh()
	return g.update(ctx)
}

// requested are the gaps that can be refilled now.
func (g *gaps) requested() (list []checkpoint.Gap) {
	for _, gap := range g.all() {
		if gap.Requested && gap.To > 0 {
			list = append(list, gap)
		}
	}
	return list
}

// refresh makes the next update read the open gaps.
func (g *gaps) refresh() {
	g.mu.Lock()
	g.readAt = time.Time{}
	g.mu.Unlock()
}

// all are the open gaps, oldest first.
func (g *gaps) all() []checkpoint.Gap {
	g.mu.Lock()
	defer g.mu.Unlock()
	list := slices.Clone(g.open)
	for _, gap := range g.unwrittenGaps {
		if !gap.Lengthened {
			list = append(list, gap)
		}
	}
	if g.opt.Messages {
		return checkpoint.OfMessages(list)
	}
	return checkpoint.OfMarks(list, g.opt.Marks)
}

func (g *gaps) refillable() bool {
	return slices.ContainsFunc(g.all(), func(gap checkpoint.Gap) bool { return gap.ID > 0 && gap.Refillable() })
}

func (g *gaps) unwritten() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.unwrittenGaps) > 0
}

// update writes the gaps that are not written yet. It reads the open gaps, at most every
// gapInterval.
func (g *gaps) update(ctx context.Context) error {
	store, now := g.opt.Store, g.now()
	g.mu.Lock()
	every := gapInterval
	if g.opt.Polls && len(g.open) == 0 {
		every = emptyInterval
	}
	unkept, due, start := slices.Clone(g.unwrittenGaps), now.Sub(g.readAt) >= every, g.start
	g.mu.Unlock()
	if len(unkept) == 0 && !due {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	for _, gap := range unkept {
		if err := store.NoteGap(ctx, gap); err != nil {
			return err
		}
	}
	open, err := store.Gaps(ctx)
	if err != nil {
		g.mu.Lock()
		g.readAt = now
		g.mu.Unlock()
		return err
	}
	for i := range open {
		if open[i].To == 0 && start > 0 && !open[i].Unconfigured() {
			open[i].To = start
			if err := store.NoteGap(ctx, open[i]); err != nil {
				return err
			}
		}
	}
	forgotten, err := g.forgotten(ctx, store, open)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open, g.readAt = open, now
	g.unwrittenGaps = slices.DeleteFunc(g.unwrittenGaps, func(gap checkpoint.Gap) bool {
		return slices.ContainsFunc(unkept, func(kept checkpoint.Gap) bool {
			return kept.Same(gap) && kept.To == gap.To && maps.Equal(kept.Lost, gap.Lost)
		})
	})
	g.unwrittenGaps = append(g.unwrittenGaps, forgotten...)
	return nil
}

// forgotten are gaps that were open, and of which the database has no trace now: a standby was
// promoted that did not have them yet. They are to be noted again.
func (g *gaps) forgotten(ctx context.Context, store Store, open []checkpoint.Gap) ([]checkpoint.Gap, error) {
	g.mu.Lock()
	gone := slices.Clone(g.open)
	g.mu.Unlock()
	gone = slices.DeleteFunc(gone, func(was checkpoint.Gap) bool {
		return slices.ContainsFunc(open, was.Same)
	})
	if len(gone) == 0 {
		return nil, nil
	}
	gone, err := store.Forgotten(ctx, gone)
	for i := range gone {
		gone[i] = gone[i].Anew()
	}
	return gone, err
}

// noteSlotLost makes it durable that the slot is gone, with the position up to which
// everything is published: what comes next may be a new slot, which hides that.
func (r *recovery) noteSlotLost(ctx context.Context, cause error) {
	reason := ""
	switch {
	case r.opt.Store == nil:
		return
	case errors.Is(cause, slot.ErrNotFound):
		reason = checkpoint.SlotMissing
	case errors.Is(cause, slot.ErrLost):
		reason = checkpoint.SlotLost
	default:
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkpointTimeout)
	defer cancel()
	c, err := r.opt.Store.Load(ctx)
	if err != nil || !c.Known() {
		return // nothing tells that it was there, or nothing can be written
	}
	detail := cause.Error()
	if !r.opt.Polls && uint64(c.LSN) < r.saved.Load() { // the next relay cannot tell that
		detail += "; the database also lacks what the relay had written to it, as after a restore, so Kafka may have events that it has lost"
		r.log.Warn("Kafka may have events that the database has lost", zap.Time("newest_event", r.status.newestEvent()), zap.Time("checkpoint_saved", c.SavedAt),
			zap.String("hint", `after "walpost recover", "walpost kafka-only" names them; "walpost verify" shows them as unknown`))
	}
	r.gaps.slotBegan(0) // where it ends is known when there is a slot again
	r.gaps.note(checkpoint.Gap{
		// Not from our own mark: the server may have been restored.
		From: max(c.LSN, c.Began), Reason: reason, Detail: detail, PublishedBefore: c.PublishedBefore,
	})
	if err := r.gaps.update(ctx); err != nil {
		r.log.Warn("the gap could not be noted in the database", zap.Error(err))
	}
}
