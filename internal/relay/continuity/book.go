package continuity

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/ctxlock"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/silence"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/relay/gaphint"
)

// Store is the part of checkpoint.Store that holds gaps.
type Store interface {
	NoteGap(context.Context, checkpoint.Gap) error
	Gaps(context.Context) ([]checkpoint.Gap, error)
	Forgotten(context.Context, []checkpoint.Gap) ([]checkpoint.Gap, error)
}

// readInterval is how often open gaps are read, because an operator may have closed one.
const readInterval = 2 * time.Second

// StoreTimeout bounds a call of the store by any part of the relay, and one synchronization of the Book.
const StoreTimeout = 10 * time.Second

// ClockDifference is how far apart PostgreSQL's clock and the records' timestamps may be.
const ClockDifference = 5 * time.Minute

// CallStore runs a call of the store, and ends it if the server is silent for StoreTimeout. The call may wait for a long
// read of the quarantine.
func CallStore(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := silence.WithTimeout(ctx, StoreTimeout)
	defer cancel()
	return call(ctx)
}

// ReadStore is CallStore for a call with a result.
func ReadStore[R any](ctx context.Context, read func(context.Context) (R, error)) (R, error) {
	ctx, cancel := silence.WithTimeout(ctx, StoreTimeout)
	defer cancel()
	return read(ctx)
}

// BookOptions configure a Book.
type BookOptions struct {
	// Store may be nil if Sync, Reload and Change are never called.
	Store Store
	// Describe sets the fields of a gap that depend on the source, and that its hint needs.
	Describe func(*checkpoint.Gap)
	// IdleInterval is the least time between two reads while no gap is open.
	IdleInterval time.Duration
	Log          *zap.Logger
	Now          func() time.Time
}

// Book holds the open gaps as last read from the database, and those that are not written yet. It is
// safe for concurrent use.
type Book struct {
	opt BookOptions
	// writer admits one caller to the store at a time, so an older list never replaces a newer one.
	writer ctxlock.Mutex

	mu        sync.Mutex
	open      []checkpoint.Gap
	unwritten []checkpoint.Gap
	readAt    time.Time     // zero: the next Sync reads
	start     pglogrepl.LSN // where the stream began; zero: there is none
}

// NewBook returns an empty book.
func NewBook(opt BookOptions) *Book {
	return &Book{opt: opt, writer: ctxlock.New()}
}

// Note makes a gap visible at once. The next Sync writes it.
func (b *Book) Note(gap checkpoint.Gap) {
	gap.NotedAt = b.opt.Now()
	b.opt.Describe(&gap)
	b.mu.Lock()
	same := gap.Same
	if i := slices.IndexFunc(b.unwritten, same); i >= 0 {
		gap = merged(b.unwritten[i], gap)
		b.unwritten = slices.Delete(b.unwritten, i, i+1)
	}
	b.unwritten = append(b.unwritten, gap)
	for i := range b.open {
		if gap.Lengthened && same(b.open[i]) && !b.open[i].Backfill.Published {
			b.open[i].To = gap.To
		}
	}
	b.mu.Unlock()
	if !gap.Lengthened {
		hint := gaphint.Remedy(gap)
		if gap.Refillable() && !gap.Polled && !gap.Messages {
			hint = problem.Do("run %q unless the relay backfills the gap automatically", walpost.Recover)
		}
		b.opt.Log.Error("events may be missing in Kafka", zap.String("reason", gap.Reason), zap.String("detail", gap.Detail),
			zap.Stringer("from_lsn", gap.From), zap.Stringer("to_lsn", gap.To), zap.Stringer("hint", hint))
	}
}

// merged combines two notes of one gap.
func merged(older, newer checkpoint.Gap) checkpoint.Gap {
	if newer.Lengthened {
		older.To = newer.To
		return older
	}
	if len(older.Lost) > 0 {
		lost := maps.Clone(older.Lost)
		maps.Copy(lost, newer.Lost)
		newer.Lost = lost
	}
	return newer
}

// StreamBegan records where the stream begins, or zero when it has ended. That position is the end of
// the gaps that were noted while the slot was gone.
func (b *Book) StreamBegan(at pglogrepl.LSN) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.start, b.readAt = at, time.Time{}
}

// Open returns the open gaps, oldest first.
func (b *Book) Open() []checkpoint.Gap {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := slices.Clone(b.open)
	for _, gap := range b.unwritten {
		if !gap.Lengthened {
			list = append(list, gap)
		}
	}
	for i := range list {
		b.opt.Describe(&list[i])
	}
	return list
}

// Any reports whether an open gap matches.
func (b *Book) Any(match func(checkpoint.Gap) bool) bool { return slices.ContainsFunc(b.Open(), match) }

// Unwritten reports whether only this process knows of a gap. Neither the slot nor the checkpoint may
// pass such a gap.
func (b *Book) Unwritten() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.unwritten) > 0
}

// Sync writes the unwritten gaps, and reads the open ones if that is due.
func (b *Book) Sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, StoreTimeout)
	defer cancel()
	if err := b.writer.LockContext(ctx); err != nil {
		return err
	}
	defer b.writer.Unlock()
	if !b.due() {
		return nil
	}
	return b.exchange(ctx)
}

func (b *Book) due() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	every := readInterval
	if len(b.open) == 0 {
		every = max(every, b.opt.IdleInterval)
	}
	return len(b.unwritten) > 0 || b.opt.Now().Sub(b.readAt) >= every
}

// Invalidate makes the next Sync read.
func (b *Book) Invalidate() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.readAt = time.Time{}
}

// Change runs a call that changes stored gaps, then reloads them.
func (b *Book) Change(ctx context.Context, call func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, StoreTimeout)
	defer cancel()
	if err := call(limited); err != nil {
		return err
	}
	return b.Reload(ctx)
}

// Reload writes the unwritten gaps and reads the open ones.
func (b *Book) Reload(ctx context.Context) error {
	b.Invalidate()
	return b.Sync(ctx)
}

// exchange writes and reads. The caller holds writer.
func (b *Book) exchange(ctx context.Context) error {
	b.mu.Lock()
	writing, known, start := slices.Clone(b.unwritten), slices.Clone(b.open), b.start
	b.readAt = b.opt.Now() // before the read, so that an Invalidate during it counts
	b.mu.Unlock()

	for _, gap := range writing {
		if err := b.opt.Store.NoteGap(ctx, gap); err != nil {
			return err
		}
	}
	open, err := b.opt.Store.Gaps(ctx)
	if err == nil {
		err = b.endAt(ctx, open, start)
	}
	var forgotten []checkpoint.Gap
	if err == nil {
		forgotten, err = b.forgotten(ctx, known, open)
	}
	if err != nil {
		b.Invalidate() // a caller that waited for this read must not take it for done
		return err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.open = open
	b.unwritten = slices.DeleteFunc(b.unwritten, func(gap checkpoint.Gap) bool {
		return slices.ContainsFunc(writing, func(written checkpoint.Gap) bool {
			return written.Same(gap) && written.To == gap.To && maps.Equal(written.Lost, gap.Lost)
		})
	})
	b.unwritten = append(b.unwritten, forgotten...)
	return nil
}

// endAt ends the open-ended gaps where the stream began.
func (b *Book) endAt(ctx context.Context, open []checkpoint.Gap, start pglogrepl.LSN) error {
	for i := range open {
		if start > 0 && OpenEnded(open[i]) {
			open[i].To = start
			if err := b.opt.Store.NoteGap(ctx, open[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// forgotten returns the known gaps of which the database has no trace, ready to be written again. A
// promoted standby may not have received them.
func (b *Book) forgotten(ctx context.Context, known, open []checkpoint.Gap) ([]checkpoint.Gap, error) {
	gone := slices.DeleteFunc(known, func(was checkpoint.Gap) bool { return slices.ContainsFunc(open, was.Same) })
	if len(gone) == 0 {
		return nil, nil
	}
	gone, err := b.opt.Store.Forgotten(ctx, gone)
	for i := range gone {
		gone[i] = gone[i].Anew()
	}
	return gone, err
}

// OpenEnded reports whether a gap was noted while the slot was gone, and no stream has begun since.
func OpenEnded(g checkpoint.Gap) bool { return g.To == 0 && !g.Unconfigured() }
