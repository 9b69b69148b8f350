package poll

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// claim checks the cursor and takes its lease.
func (s *Stream) claim(ctx context.Context) error {
	c := s.cursor
	found, err := checkedCursor(ctx, c.Conn, s.opt)
	if err != nil {
		return err
	}
	err = pg.InTransaction(ctx, c.Conn, func() error {
		if found.outbox != s.opt.Table.String() && !c.Unmoved {
			if _, err := c.Conn.Exec(ctx, RenameSQL(c.Name, s.opt.Table)); err != nil {
				return err
			}
		}
		return c.Claim(ctx, s.opt.Initial)
	})
	if errors.Is(err, pgx.ErrNoRows) {
		return c.InUseError(found.owner)
	}
	if err != nil {
		return pg.Describe(err)
	}
	s.tookOver = found.leased && found.owner != c.Owner && !c.Unmoved
	s.history = slot.History{SystemID: found.systemID, Timeline: 1, Server: c.Server}
	return nil
}

// whileRenewing keeps the lease during the start, which can outlast it. If the lease is lost, start is interrupted.
func (s *Stream) whileRenewing(ctx context.Context, start func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, s.scanner.Close)()
	if s.opt.Unmoved {
		return start(ctx)
	}
	started := make(chan error, 1)
	go func() { started <- start(ctx) }()
	renewals := time.Tick(s.opt.Lease / 4)
	for {
		select {
		case err := <-started:
			return cmp.Or(context.Cause(ctx), err)
		case <-renewals:
			if err := s.cursor.Renew(ctx); err != nil {
				cancel(err)
			}
		}
	}
}

// keep saves confirmations and renews the lease, unless the reader has just done so. It closes the connections at the end.
func (s *Stream) keep() {
	defer close(s.done)
	defer s.cursor.Close()
	defer s.scanner.Close()
	for !s.opt.Unmoved && s.awaitSave() {
		if err := s.saveConfirmed(s.ctx, false); err != nil {
			s.cancel(err)
		}
	}
	<-s.ctx.Done()
}

// awaitSave waits until the lease or a confirmation needs a write. It returns false when the session has ended.
func (s *Stream) awaitSave() bool {
	for s.ctx.Err() == nil && s.untilRenewal() > 0 {
		select {
		case <-s.ctx.Done():
		case <-time.After(s.untilRenewal()):
		case <-s.wakeKeeper:
			// While new rows arrive, the reader's writes carry the confirmations.
			wait := s.opt.ConfirmInterval
			for wait > 0 && retry.Wait(s.ctx, wait) == nil {
				wait = s.opt.ConfirmInterval - time.Since(s.cursor.Saved().At)
			}
			return s.ctx.Err() == nil
		}
	}
	return s.ctx.Err() == nil
}

func (s *Stream) untilRenewal() time.Duration { return s.cursor.LeaseLeft() - s.opt.Lease/2 }

// saveConfirmed writes the cursor if it has moved, or if the lease is to be renewed or released.
func (s *Stream) saveConfirmed(ctx context.Context, release bool) error {
	return s.cursor.Locked(func() error {
		if err := s.reader.Settle(ctx); err != nil {
			return err
		}
		if !release && s.cursor.Position == s.cursor.Saved().Position && s.untilRenewal() > 0 {
			return nil
		}
		return s.reader.Save(ctx, release)
	})
}

// ensureLease renews a lease that has run out, as after this process was frozen. It fails if another instance has it.
func (s *Stream) ensureLease() error {
	if s.opt.Unmoved || s.cursor.LeaseLeft() > 0 {
		return nil
	}
	return s.cursor.Locked(func() error { return s.reader.Save(s.ctx, false) })
}
