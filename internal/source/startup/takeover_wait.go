package startup

import (
	"context"
	"errors"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/debezium/takeover"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// heldSlot is the state of a relay that has found Debezium on its slot.
type heldSlot struct {
	refusal error // names the holder
	release takeover.Release
}

// NoteHolder takes the result of an attempt to use the slot. If another program has a connector's slot, Locate takes
// the slot over from it before the next session.
func (c *Checks) NoteHolder(err error) {
	if c.Outbox.Predecessor == nil || !errors.Is(err, slot.ErrStranger) {
		return
	}
	c.held = &heldSlot{refusal: err, release: takeover.Release{
		Application: c.Application, Slot: c.Config.Postgres.Slot, DropsSlot: c.Outbox.DropsSlot,
		Wait: time.Second, Settle: takeover.DefaultSettle, Log: c.Log,
	}}
}

// awaitRelease fails until the holder has left the slot, and its producer has had time to finish.
func (c *Checks) awaitRelease(ctx context.Context) error {
	if c.held == nil {
		return nil
	}
	c.held.release.Config = c.Hosts.Config()
	// The session meets any other error again, such as a missing slot, and handles it as configured.
	stillHeld := errors.Is(c.held.release.Await(ctx), takeover.ErrHeld)
	if c.held.release.Taken { // the checkpoint's producers are those of the active relay
		c.held = nil
		return nil
	}
	if err := c.countOtherProducers(ctx); err != nil {
		c.Servers.Failed(c.Hosts.Config(), err)
		return err
	}
	if stillHeld {
		return c.held.refusal
	}
	c.held = nil
	return nil
}

// countOtherProducers lets the next deduplication scan count Debezium's records, also in another process. The checkpoint
// keeps its position, so a slot that has passed it is a gap: the connector may have been another team's.
func (c *Checks) countOtherProducers(ctx context.Context) error {
	left, err := c.Store.Load(ctx)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil
	}
	if err != nil || left == nil || len(left.Producers) == 0 || c.Kafka == nil {
		return err
	}
	conn, err := pg.Connect(ctx, c.Hosts.Writable(), c.Application)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	err = checkpoint.PublishedByOther(ctx, conn, c.Config.Postgres.Slot, left.LSN)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return pg.Describe(err)
	}
	return nil
}
