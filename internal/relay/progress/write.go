package progress

import (
	"context"
	"errors"
	"maps"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// This file has the writes that cannot wait for a Turn.

// Write saves a position and offsets that are not exact. A zero mark keeps the stored position.
func (c *Checkpointer) Write(ctx context.Context, claim *Claim, mark pglogrepl.LSN, offsets map[sink.Partition]int64) error {
	return c.locked(ctx, claim, func() error { return c.write(ctx, update{mark: mark, Progress: sink.Progress{Grown: offsets}}) })
}

// Register saves the claim's progress, and the ends of partitions that the sink is about to write to for the first time.
// Its error makes the sink wait.
func (c *Checkpointer) Register(ctx context.Context, claim *Claim, ends map[sink.Partition]int64) error {
	for p := range ends {
		c.NoteTopic(p.Topic)
	}
	err := c.locked(ctx, claim, func() error {
		// Between sessions it is not known whether the server still has the WAL of the mark, so the stored position stays.
		u := update{Progress: sink.Progress{Exact: claim.exact}}
		if c.confirmer.OnProvenStream() {
			u.mark = claim.mark()
		}
		if u.mark > 0 && claim.Started() {
			u = c.progressAt(u.mark)
		}
		grown := make(map[sink.Partition]int64)
		maps.Copy(grown, u.Grown)
		maps.Copy(grown, ends)
		u.Grown = grown
		return c.write(ctx, u)
	})
	if errors.Is(err, checkpoint.ErrNoStore) {
		c.Disable(err) // privileges were revoked
		return nil
	}
	if err != nil && c.GoOnWithout(err) {
		return nil
	}
	return err
}

// RegisterProducers is called by the sink before it first writes under a producer id or epoch, and when
// the older ones need not be known any more.
func (c *Checkpointer) RegisterProducers(ctx context.Context, producers []sink.Producer) error {
	if err := c.SetProducers(ctx, producers); err != nil {
		return err
	}
	return c.Register(ctx, c.claim.Load(), nil)
}

// NoteDelivered saves that everything below lsn, where a new slot begins, is delivered. Without that the
// next relay begins with the same rows. final says that none of these events can come again, so the next
// scan need not cover them. Otherwise it begins at scanFrom, which may be nil.
func (c *Checkpointer) NoteDelivered(ctx context.Context, claim *Claim, lsn pglogrepl.LSN, final bool, scanFrom map[sink.Partition]int64) {
	if c.opt.Kafka == nil || c.Disabled() {
		return
	}
	u := update{mark: lsn, Progress: sink.Progress{Grown: scanFrom}}
	if final {
		u.Progress = c.opt.Kafka.Progress(uint64(lsn) + 1)
	}
	err := c.locked(ctx, claim, func() error { return c.write(ctx, u) })
	if err != nil && ctx.Err() == nil {
		c.log.Warn("cannot write the checkpoint", zap.Error(err))
	}
}

// WriteLast saves the mark and its offsets at a clean stop, and returns the mark. From then on, only the caller confirms.
func (c *Checkpointer) WriteLast(ctx context.Context) (mark pglogrepl.LSN, err error) {
	err = c.WithLock(ctx, func() error {
		c.confirmer.limit.Store(confirmNone)
		c.ending = true
		mark = c.claim.Load().mark()
		c.noteLost(mark) // before offsets are written that would hide it
		return c.write(ctx, c.progressAt(mark))
	})
	return mark, err
}

// WhileHeld runs another write of the checkpoint's row, if the claim may write.
func (c *Checkpointer) WhileHeld(ctx context.Context, claim *Claim, write func() error) error {
	return c.locked(ctx, claim, func() error {
		if !claim.held {
			return errNotOurs
		}
		return write()
	})
}
