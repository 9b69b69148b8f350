package sim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// leap is the distance that package poll leaves after a window that another session has opened.
const leap = 1 << 32

// cursor is the row of walpost.poll_cursor. It is durable, and guarded by the server's mutex.
type cursor struct {
	// rows are those that a window has given a position, in order. Each is a transaction of its own to the relay.
	rows     []polledRow
	seen     int           // transactions of the WAL that the windows cover
	position pglogrepl.LSN // of the first row that may not be published
	end      pglogrepl.LSN // after the newest window
	open     bool          // there are windows
	proven   int           // rows that the judge has found in Kafka or in quarantine

	owner      *instance
	epoch      int
	leaseUntil time.Time
	session    *pollSession // the owner's, while its connection lasts
}

type polledRow struct {
	*row
	position pglogrepl.LSN
	xid      pglogrepl.LSN
}

// from returns the rows from a position on.
func (c *cursor) from(position pglogrepl.LSN) []polledRow {
	i, _ := slices.BinarySearchFunc(c.rows, position, func(r polledRow, p pglogrepl.LSN) int { return cmp.Compare(r.position, p) })
	return c.rows[i:]
}

// openWindow gives the rows that were committed since the last window their positions, and reports whether there are any.
func (c *cursor) openWindow(wal []*committed, leaps bool) bool {
	start, before := c.end, len(c.rows)
	if leaps {
		start += leap
	}
	for _, t := range wal[c.seen:] {
		for i := range t.events {
			c.rows = append(c.rows, polledRow{&t.events[i], start + pglogrepl.LSN(len(c.rows)-before), t.commit})
		}
	}
	if c.seen = len(wal); len(c.rows) == before {
		return false
	}
	if !c.open {
		c.position, c.open = start, true
	}
	c.end = c.rows[len(c.rows)-1].position + 1
	return true
}

// checkCursor is invariant I1 for a position of the cursor. The server's mutex is held.
func (pg *postgres) checkCursor(what string, who *instance, position pglogrepl.LSN) {
	pg.world.cluster.with(func() {
		for c := pg.cursor; c.proven < len(c.rows) && c.rows[c.proven].position < position; c.proven++ {
			if r := c.rows[c.proven]; !pg.safe(r.ID) && pg.fate(r.ID).missed == 0 {
				pg.world.failEvent("I1", r.ID, "%s: %s of %v although %s, at %v, is neither in Kafka nor in quarantine", who.name, what, position, r.ID, r.position)
				return
			}
		}
	})
}

// passed is the position in the WAL below which the slot or cursor will deliver nothing again. The server's mutex is held.
func (pg *postgres) passed() pglogrepl.LSN {
	c := pg.cursor
	if c == nil {
		return pg.confirmed
	}
	if pending := c.from(c.position); len(pending) > 0 {
		return pending[0].xid
	}
	for _, t := range pg.wal[c.seen:] {
		if len(t.events) > 0 {
			return t.commit
		}
	}
	return pg.end
}

// pollSession is relay.Stream as poll.Stream implements it.
type pollSession struct {
	pg      *postgres
	who     *instance
	conn    *store
	ctx     context.Context
	cancel  context.CancelCauseFunc
	epoch   int
	opened  time.Time
	history slot.History
	walEnd  pglogrepl.LSN

	// Of the goroutine that receives.
	page  []polledRow // read, and not handed over yet
	queue []message   // of the row under way
	leaps bool
	pause time.Duration

	// Guarded by the server's mutex.
	next, confirmed, flushed pglogrepl.LSN
	renewed                  atomic.Pointer[time.Time] // the sink reads it under its own mutex
}

// openCursor is poll.Open: it takes the lease, and opens a window for the rows that are there.
func (i *instance) openCursor(ctx context.Context, begin slot.Begin, _ *catalog.Published, _ streaming.Consumer) (relay.Stream, error) {
	if err := begin.Before(); err != nil {
		return nil, err
	}
	pg, c := i.world.postgres, i.world.postgres.cursor
	s := &pollSession{pg: pg, who: i, conn: pg.connect(i), opened: time.Now()}
	var found slot.Found
	s.renewed.Store(new(time.Now()))
	err := s.conn.do(ctx, "take the lease", func() error {
		if c.owner != i && time.Now().Before(c.leaseUntil) {
			return &problem.Error{Kind: catalog.ErrInUse, Text: c.owner.name + " has the lease"}
		}
		c.epoch++
		c.owner, c.session, c.leaseUntil, s.epoch = i, s, time.Now().Add(poll.DefaultLease), c.epoch
		found = slot.Found{
			SystemID: pg.systemID, Timeline: pg.timeline, WALEnd: c.end, Slot: c.position, Synced: true, Published: published(),
			Ended:  func(int32) (pglogrepl.LSN, bool, error) { return 0, false, nil },
			Unused: func(time.Time) (bool, error) { return false, nil },
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	start, delivered, err := begin.At(found)
	if err == nil {
		err = s.write(ctx, "open a window", func() {
			if s.next, s.confirmed = max(start, c.position), c.position; delivered {
				s.confirmed = s.next
				pg.check("start", i, s.next)
			}
			s.leaps = c.open
			s.leaps = !c.openWindow(pg.wal, s.leaps) && s.leaps
			s.page, s.walEnd, s.history = c.from(s.next), c.end, pg.history(s.next)
			s.history.Server = fmt.Sprint(pg.runs)
			i.sent = max(i.sent, s.next)
			i.world.log("postgres", "%s polls from %v, the cursor is at %v", i.name, s.next, c.position)
		})
	}
	if err != nil {
		_ = s.write(context.WithoutCancel(ctx), "return the lease", s.returnLease)
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	i.world.spawn(s.keep)
	return s, nil
}

// ours fails once the connection is broken or another session has the cursor. The server's mutex is held.
func (s *pollSession) ours() error {
	switch c := s.pg.cursor; {
	case c.epoch != s.epoch:
		return &problem.Error{Kind: catalog.ErrInUse, Text: c.owner.name + " has the lease"}
	case c.session != s:
		return errReset
	}
	return nil
}

// write stores the confirmed position, renews the lease and runs change, in one transaction.
func (s *pollSession) write(ctx context.Context, doing string, change func()) error {
	ctx, cancel := context.WithTimeout(ctx, poll.DefaultLease/2)
	defer cancel()
	return s.conn.do(ctx, doing, func() error {
		if err := s.ours(); err != nil {
			return err
		}
		c := s.pg.cursor
		if s.confirmed > c.position {
			c.position = s.confirmed
			s.pg.check("cursor", s.who, c.position)
			s.pg.world.log("postgres", "cursor at %v, by %s", c.position, s.who.name)
		}
		s.renewed.Store(new(time.Now()))
		c.leaseUntil = time.Now().Add(poll.DefaultLease)
		change()
		s.flushed = c.position
		return nil
	})
}

func (s *pollSession) returnLease() { s.pg.cursor.leaseUntil = time.Time{} }

// keep stores confirmed positions and renews the lease until the session ends.
func (s *pollSession) keep() {
	for s.sleep(100 * time.Millisecond) { // poll.Options.ConfirmInterval
		s.pg.mu.Lock()
		moved, expiring, doing := s.confirmed > s.flushed, time.Since(*s.renewed.Load()) >= poll.DefaultLease/2, "write the cursor"
		if moved && len(s.pg.quarantine) > 0 {
			doing = "confirm" // a trap
		}
		s.pg.mu.Unlock()
		if !moved && !expiring {
			continue
		}
		if err := s.write(s.ctx, doing, func() {}); err != nil {
			s.cancel(err)
		}
	}
}

func (s *pollSession) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.ctx.Done():
		return false
	}
}

// Receive hands over the rows that it has read without asking whether the lease still lasts.
func (s *pollSession) Receive() (slot.Message, error) {
	if len(s.queue) == 0 && len(s.page) == 0 && s.sleep(s.pause) {
		if err := s.look(); err != nil {
			s.cancel(err)
		}
	}
	if s.ctx.Err() != nil {
		return slot.Message{}, context.Cause(s.ctx)
	}
	s.pg.mu.Lock()
	defer s.pg.mu.Unlock()
	if len(s.queue) == 0 && len(s.page) == 0 {
		return slot.Message{Keepalive: true, ServerWALEnd: s.next, ServerTime: time.Now()}, nil
	}
	if len(s.queue) == 0 {
		s.queue, s.page = s.page[0].messages(time.Now()), s.page[1:]
	}
	m := s.queue[0]
	if s.queue = s.queue[1:]; len(s.queue) == 0 {
		s.next = m.lsn + 1
		s.who.sent = max(s.who.sent, s.next)
	}
	return slot.Message{WALStart: m.lsn, ServerWALEnd: m.lsn, ServerTime: time.Now(), Data: slices.Clone(m.data)}, nil
}

// look opens a window for new rows. Without any, it closes the windows if all their rows are confirmed.
func (s *pollSession) look() error {
	c := s.pg.cursor
	read := make(chan []polledRow, 1)
	err := s.write(s.ctx, "look for rows", func() {
		if c.openWindow(s.pg.wal, s.leaps) {
			s.leaps = false
		} else if c.position >= c.end {
			c.open = false
		}
		read <- c.from(s.next)
	})
	if err != nil {
		return err
	}
	if s.page, s.pause = <-read, min(max(2*s.pause, 5*time.Millisecond), 1500*time.Millisecond); len(s.page) > 0 {
		s.pause = 5 * time.Millisecond
	}
	return nil
}

// messages are those of a transaction with this row alone. Its commit time differs from session to session.
func (r polledRow) messages(now time.Time) []message {
	return []message{
		{r.position, beginMessage(r.position, now, r.xid)},
		{r.position, relationMessage},
		{r.position, insertMessage(r.row)},
		{r.position, commitMessage(r.position, r.position+1, now)},
	}
}

func (s *pollSession) Confirm(position pglogrepl.LSN) {
	s.pg.mu.Lock()
	defer s.pg.mu.Unlock()
	if s.who.isDead() || position <= s.confirmed {
		return
	}
	if position > s.who.sent {
		s.pg.world.fail("I4", "%s confirms %v, beyond %v which is all that it was sent", s.who.name, position, s.who.sent)
	}
	s.pg.check("confirmation", s.who, position)
	s.confirmed = position
}

// Close stores the confirmed position and returns the lease.
func (s *pollSession) Close(ctx context.Context) error {
	defer s.Abort()
	if s.ctx.Err() != nil {
		return slot.ErrClosed
	}
	return s.write(ctx, "return the lease", s.returnLease)
}

// Abort leaves the lease to run out.
func (s *pollSession) Abort() { s.cancel(slot.ErrClosed) }

func (s *pollSession) Positions() (received, flushed pglogrepl.LSN, seen time.Time) {
	s.pg.mu.Lock()
	defer s.pg.mu.Unlock()
	return s.next, s.flushed, *s.renewed.Load()
}

func (s *pollSession) HeldUntil() time.Time { return s.renewed.Load().Add(poll.DefaultLease) }

func (s *pollSession) History() slot.History         { return s.history }
func (s *pollSession) WALEnd() pglogrepl.LSN         { return s.walEnd }
func (s *pollSession) Published() *catalog.Published { return published() }
func (s *pollSession) Done() <-chan struct{}         { return s.ctx.Done() }
func (*pollSession) HeldBack() error                 { return nil }
