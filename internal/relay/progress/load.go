package progress

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/jackc/pgerrcode"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/continuity"
)

// Load reads the checkpoint before a session. Without one, or without its tables, it returns nil, and the relay starts
// from the slot alone.
func (c *Checkpointer) Load(ctx context.Context) (*checkpoint.Checkpoint, error) {
	call, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
	defer cancel()
	stored, err := c.opt.Store.Load(call)
	if connectionBroke(err) { // it may be that of the server before a restart
		stored, err = c.opt.Store.Load(call)
	}
	if stored.Position() > 0 {
		c.hasPublished.Store(true)
	}
	if !c.claim.Load().Started() && c.LastClaim().IsSupersededIn(stored) {
		c.standby.Store(true)
	}
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil, c.beginWithout(call, nil, err)
	}
	// A started claim knows enough to go on, unless the server may be another one: only the checkpoint shows a restore.
	if err != nil && c.claim.Load().Started() && !connectionBroke(err) && !errors.Is(err, pg.ErrStandby) {
		if ctx.Err() == nil && !pg.IsNoPrimary(err) { // the supervisor reports an outage
			c.log.Warn("cannot read the checkpoint", zap.Error(err))
		}
		return nil, nil
	}
	return stored, err
}

// connectionBroke reports whether the server went down or was unreachable, rather than slow or refusing.
func connectionBroke(err error) bool {
	return pg.IsShutdown(err) || pg.IsUnreachable(err) && !errors.Is(err, context.DeadlineExceeded)
}

// errCheckpointMoved says that the predecessor saved a position after this session chose where to begin.
// The stream could bring events that lie below the saved offsets, where the scan would not find them.
var errCheckpointMoved = fmt.Errorf("the previous relay's checkpoint changed while this relay acquired the slot: %w", net.ErrClosed)

// CheckUnchanged reads the checkpoint again before a gap is noted for a slot that is too far ahead of it. Another
// instance may have gone on, and stopped, between the two reads. gap may be nil.
func (c *Checkpointer) CheckUnchanged(ctx context.Context, left *checkpoint.Checkpoint, gap *checkpoint.Gap) error {
	if gap == nil || gap.Reason != checkpoint.SlotMoved && gap.Reason != checkpoint.SlotMissing || left == nil {
		return nil
	}
	call, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
	defer cancel()
	now, err := c.opt.Store.Load(call)
	if err != nil {
		return err
	}
	same := now != nil && now.LSN == left.LSN && now.Owner == left.Owner && now.SavedAt.Equal(left.SavedAt) &&
		(now.Ahead == nil) == (left.Ahead == nil) && (now.Ahead == nil || *now.Ahead == *left.Ahead)
	if !same {
		return errCheckpointMoved
	}
	return nil
}

// beginWithout disables the checkpoint, without a warning yet. It refuses if events may wait in a quarantine that this
// role may not read, because later events would overtake them. read is what could be read of the checkpoint, or nil.
func (c *Checkpointer) beginWithout(ctx context.Context, read *checkpoint.Checkpoint, why error) error {
	if !c.claim.Load().Started() {
		hidden, err := c.opt.Store.Hidden(ctx)
		if err != nil {
			return err
		}
		if hidden.Quarantine && c.opt.HasQuarantine {
			return HiddenError(why)
		}
		c.historyHidden.Store(hidden.History && read == nil && pg.SQLState(why) == pgerrcode.InsufficientPrivilege)
	}
	c.disableQuietly(why)
	return nil
}

// HiddenError says that events may be in a quarantine that the relay cannot read.
func HiddenError(cause error) error {
	return fmt.Errorf("cannot read the quarantine, which may contain events: %w", cause)
}

// GapsDenied returns the error of a relay that cannot see whether there is a gap, or nil (I9).
func (c *Checkpointer) GapsDenied() error {
	if !c.historyHidden.Load() {
		return nil
	}
	return &pg.Error{Text: pg.HistoryDeniedText, Fix: problem.RemedyOf(c.DisabledBy())}
}
