package poll

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// DefaultLease is how long the other instances wait after one has died.
const DefaultLease = 10 * time.Second

// Options say what to read.
type Options struct {
	Config      *pgx.ConnConfig // with pg.Pooled
	Cursor      string          // its name
	Application string          // application_name
	Instance    string          // who takes the lease
	Table       catalog.Table
	// Fits says whether the table's columns make an event; may be nil.
	Fits func(*catalog.Definition) error
	// Begin decides where the session begins. Nil: where the cursor is.
	Begin slot.Begin
	// Changed receives the result of a check for attached partitions that differs from the last. If it is nil, there are no such checks.
	Changed       func(slot.PublicationChange)
	CheckInterval time.Duration
	// NoteGap receives the gap of rows that were deleted before they were read. If it is nil, that is not checked.
	NoteGap func(checkpoint.Gap)
	// Timeline is that of the server; may be nil.
	Timeline func() int32
	// Initial takes also the rows that were there before the cursor, if no relay has polled yet.
	Initial bool
	// Marks is the column with the time when a row was published, for a table without a column tx. Empty: there is none.
	Marks string
	// Roles may be nil, unless Cursor is the name of a share.
	Roles FindRoles
	// Unmoved looks without taking: no lease, and the cursor stays where it is.
	Unmoved bool
	// LongMessage is the size above which a row is handed over as a Reader. Zero: none is.
	LongMessage int
	// ConfirmInterval is the shortest time between two writes of the same window; default 100 ms.
	ConfirmInterval time.Duration
	Lease           time.Duration // default DefaultLease
	Log             *zap.Logger
}

// Roles names columns of a polled table. A name is empty if there is no such column.
type Roles struct {
	ID      string // has the event's id, which tells rows with marks apart
	Key     string // assigns rows to shares
	Payload string
}

// FindRoles returns the roles of a table's columns.
type FindRoles func(*catalog.Definition) Roles

func (find FindRoles) of(def *catalog.Definition) Roles {
	if find == nil {
		return Roles{}
	}
	return find(def)
}

// Open takes the lease, and starts a session at the position that opt.Begin chooses.
func Open(ctx context.Context, opt Options) (*Stream, error) {
	opt.Lease = cmp.Or(max(opt.Lease, 0), DefaultLease)
	opt.ConfirmInterval = cmp.Or(max(opt.ConfirmInterval, 0), 100*time.Millisecond)
	opt.Log = cmp.Or(opt.Log, zap.NewNop())
	if opt.Begin != nil {
		if err := opt.Begin.Before(); err != nil {
			return nil, err
		}
	}
	conn, err := pg.Connect(ctx, opt.Config, opt.Application)
	if err != nil {
		return nil, err
	}
	s := &Stream{opt: opt, done: make(chan struct{}), wakeKeeper: make(chan struct{}, 1), wakeReader: make(chan struct{}, 1)}
	s.cursor = &cursor.Cursor{Name: opt.Cursor, Owner: opt.Instance, Lease: opt.Lease, Unmoved: opt.Unmoved}
	if err := s.open(ctx, conn); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = conn.Close(ctx)
		if s.cursor.Conn != nil {
			_ = s.cursor.Conn.Close(ctx)
		}
		return nil, err
	}
	s.cursor.NoteSaved() // an unmoved session never writes
	s.ctx, s.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	go s.keep()
	return s, nil
}

// open checks the table, claims the cursor and resumes the reader, whose queries use conn.
func (s *Stream) open(ctx context.Context, conn *pgx.Conn) error {
	r, t, err := checkedReader(ctx, conn, s.opt)
	if err != nil {
		return err
	}
	s.reader = r
	s.scanner, err = scan.NewScanner(ctx, conn, t, s.cursor, s.opt.Roles.of(t.Definition).Payload, s.opt.LongMessage)
	if err != nil {
		return err
	}
	s.cursor.ServerNow = s.scanner.ServerNow
	s.cursor.Conn, err = pg.Connect(ctx, s.opt.Config, s.opt.Application)
	if err != nil {
		return err
	}
	if err := s.claim(ctx); err != nil {
		return needsPrimary(err)
	}
	claimed := time.Now()
	err = s.whileRenewing(ctx, func(ctx context.Context) error { return s.resume(ctx, conn, t) })
	if err == nil && !s.opt.Unmoved {
		err = s.cursor.Write(ctx, false)
	}
	s.scanner.SetTimeout(time.Since(claimed))
	if err != nil && !s.opt.Unmoved {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = s.cursor.Write(ctx, true)
	}
	return err
}

// resume starts the reader, unless a migration has changed the order or the payloads of the waiting rows.
// Such a migration ends a running session, so checking at the start is enough.
func (s *Stream) resume(ctx context.Context, conn *pgx.Conn, t *scan.Table) error {
	pending := s.reader.Pending(s.cursor.Done.Snapshot, s.cursor.Newest().Snapshot)
	if err := t.CheckOrder(ctx, conn, pending); err != nil {
		return err
	}
	if payload := s.opt.Roles.of(t.Definition).Payload; payload != "" {
		check := func() error {
			return tablescan.RefuseEmptiedRows(ctx, conn, t.Definition, payload, pending.Unpublished)
		}
		if err := scan.WithoutTimeouts(ctx, conn, check); err != nil {
			return err
		}
	}
	pinned, err := s.scanner.Pin(ctx)
	if err != nil {
		return err
	}
	s.published = &catalog.Published{ // the checkpoint keeps its mark, so that a replaced table becomes a gap
		Publication: catalog.Publication{Name: "poll", Insert: true}, Tables: []catalog.PublishedTable{pinned}, SystemID: s.history.SystemID,
	}
	if s.opt.Changed != nil && t.Partitioned && pinned.Tx != 0 { // marks find every row
		mark, err := checkpoint.Publication(ctx, conn, s.opt.Cursor)
		if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
			return pg.Describe(err)
		}
		s.published.KeepAttachments(mark)
		s.attached = &attachedCheck{conn: conn, last: s.published}
	}
	session := scan.Session{
		Scanner: s.scanner, Cursor: s.cursor, Start: s.chooseStart, Confirmed: s.confirmed.Load, AwaitConfirmation: s.awaitConfirmation,
		Log: s.opt.Log,
	}
	s.watchDeletions(&session)
	s.startEnd, err = s.reader.Resume(ctx, session)
	return err
}

// chooseStart returns the session's first position. The cursor covers the rows before end.
func (s *Stream) chooseStart(end int64) (int64, error) {
	if s.opt.Timeline != nil {
		s.history.Timeline = max(s.opt.Timeline(), 1)
	}
	start := s.cursor.Position
	s.confirmed.Store(start)
	if s.opt.Begin != nil {
		from, delivered, err := s.opt.Begin.At(slot.Found{
			SystemID: s.history.SystemID, Timeline: s.history.Timeline, WALEnd: pglogrepl.LSN(end), Slot: pglogrepl.LSN(start),
			Synced:    true, // the cursor is replicated with the database
			Published: s.published,
			Ended:     func(int32) (pglogrepl.LSN, bool, error) { return 0, false, nil },
			Unused:    func(time.Time) (bool, error) { return false, nil },
		})
		if err != nil {
			return 0, err
		}
		start = max(start, int64(from))
		if delivered {
			s.confirmed.Store(start)
		}
	}
	s.received.Store(start)
	s.history.LSN = pglogrepl.LSN(start)
	return start, nil
}
