package poll

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// A session keeps its lease, and writes to the cursor how far everything is published.

// state tells of the cursor as this session has written it last.
func (s *Stream) state() *checkpoint.Cursor {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.written
	left := s.left()
	c.Held = s.ctx.Err() == nil && !s.opt.Unmoved && left > 0
	c.LeaseUntil = s.serverNow().Add(left)
	if c.Held && !s.opened.IsZero() {
		c.WindowAge = max(s.serverNow().Sub(s.opened), 0)
	}
	return &c
}

// noteOpened notes when the oldest window of the cursor was opened. With marks, it notes when the first row that the cursor names
// became the first. It needs writing and mu, and comes before flushed moves.
func (s *Stream) noteOpened() {
	switch c := &s.cursor; {
	case len(c.windows) > 0:
		s.opened = c.windows[0].end.at
	case len(c.marking.rows) == 0:
		s.opened = time.Time{}
	case s.opened.IsZero() || c.position > int64(s.flushed):
		s.opened = s.serverNow()
	}
}

// TookOver says that the lease of another instance had run out, as when that one was killed, frozen or cut off.
func (s *Stream) TookOver() bool { return s.cursor.expired }

// First says that no relay has polled with the cursor before this session.
func (s *Stream) First() bool { return s.cursor.epoch == 1 }

// keep writes positions and prolongs the lease until the session ends, where look has not done it.
func (s *Stream) keep() {
	defer close(s.done)
	defer func() {
		_ = s.reader.PgConn().Conn().Close()
		_ = s.cursor.conn.PgConn().Conn().Close() // who writes would wait for a dead server
		s.writing.Lock()
		s.closed = true
		s.writing.Unlock()
	}()
	if s.opt.Unmoved {
		<-s.ctx.Done()
		return
	}
	for {
		renewal := time.NewTimer(s.left() - s.opt.Lease/2)
		select {
		case <-s.ctx.Done():
			renewal.Stop()
			return
		case <-renewal.C:
			if s.left() > s.opt.Lease/2 {
				continue // look has done it
			}
		case <-s.moved:
			renewal.Stop()
			// While there are new windows, each is written with the positions of all.
			for wait := s.opt.ConfirmInterval; wait > 0; wait = s.opt.ConfirmInterval - time.Since(started) + time.Duration(s.wrote.Load()) {
				if !s.sleep(wait) {
					return
				}
			}
		}
		if err := s.keepConfirmed(s.ctx, false); err != nil {
			s.cancel(err)
			return
		}
	}
}

// hold keeps the lease while begin looks at the table, which can take longer than that. What begin waits for ends with ctx.
func (s *Stream) hold(ctx context.Context, begin func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { _ = s.reader.PgConn().Conn().Close() })()
	if s.opt.Unmoved {
		return begin(ctx)
	}
	begun, kept := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(kept)
		tick := time.NewTicker(s.opt.Lease / 4)
		defer tick.Stop()
		for {
			select {
			case <-begun:
				return
			case <-tick.C:
			}
			if err := s.cursor.renew(ctx); err != nil {
				cancel(err)
				return
			}
		}
	}()
	err := begin(ctx)
	close(begun)
	<-kept
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// left is how long the lease still lasts.
func (s *Stream) left() time.Duration { return time.Duration(s.until.Load()) - time.Since(started) }

// keepConfirmed writes how far everything is published. last is the last word: it gives the lease back.
func (s *Stream) keepConfirmed(ctx context.Context, last bool) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.closed {
		return slot.ErrClosed
	}
	if err := s.markMost(ctx); err != nil {
		return err
	}
	if _, flushed, _ := s.Positions(); !last && s.cursor.position == int64(flushed) && s.left() > s.opt.Lease/2 {
		return nil
	}
	s.closed = last
	return s.write(ctx, last)
}

// markMost marks published rows until the next write can mark the rest. Where marks have failed before, it marks the rest, too. It needs writing.
func (s *Stream) markMost(ctx context.Context) error {
	m := &s.cursor.marking
	for s.cursor.settle(s.below()); m.full() || m.due(); s.cursor.settle(s.below()) {
		if err := s.write(ctx, false); err != nil {
			return err
		}
	}
	return nil
}

// write needs writing. It gives a server up that does not answer: who waits for writing could not end the session.
func (s *Stream) write(ctx context.Context, last bool) error {
	ctx, cancel := context.WithTimeout(ctx, s.opt.Lease/2)
	defer cancel()
	if err := s.cursor.write(ctx, last); err != nil {
		return err
	}
	s.until.Store(int64(s.cursor.until.Sub(started)))
	s.wrote.Store(int64(time.Since(started)))
	s.mu.Lock()
	s.noteOpened()
	s.flushed = max(s.flushed, pglogrepl.LSN(s.cursor.position))
	s.written = s.cursor.state(s.opt.Table)
	before, now := s.unmarked, s.cursor.marking.problem
	s.unmarked = now
	s.mu.Unlock()
	switch {
	case now != nil && before == nil:
		s.log.Warn("cannot mark published rows", zap.Error(now), zap.Stringer("hint", now.Remedy()))
	case now == nil && before != nil:
		s.log.Info("marking of published rows resumed")
	}
	return nil
}

// add makes a window durable.
func (s *Stream) add(w window) error {
	if s.opt.Unmoved {
		return nil
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.closed {
		return slot.ErrClosed
	}
	c := &s.cursor
	if c.windows = append(c.windows, w); len(c.windows) == 1 {
		c.done = s.beginning
	}
	c.settle(s.below())
	s.windows = len(c.windows)
	return s.write(s.ctx, false)
}

// stale is the age at which a snapshot of the cursor is replaced, also when no events come: after two billion transactions nothing
// would tell that it is of this server.
const stale = time.Hour

// finish makes durable that everything is published, if it is. The last query has found nothing new.
func (s *Stream) finish() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	c := &s.cursor
	if s.opt.Unmoved || s.below() < s.next || len(c.windows) == 0 && s.page.now.Sub(c.done.at) < stale {
		return nil
	}
	if s.closed {
		return slot.ErrClosed
	}
	s.end = edge{s.page.before, s.page.now}
	c.done, c.position, c.windows = s.end, s.next, nil
	s.windows = 0
	return s.write(s.ctx, false)
}

// leased prolongs the lease when it is over, as after this process was frozen. It fails when another
// instance has it.
func (s *Stream) leased() error {
	if s.opt.Unmoved || s.left() > 0 {
		return nil
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.closed {
		return slot.ErrClosed
	}
	return s.write(s.ctx, false)
}
