package snapshot

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

func (r *Reader) firstStart() slot.FirstStart {
	return slot.FirstStart{Publication: r.Config.Postgres.Publication, Slot: r.Config.Postgres.Slot}
}

// checkFirstStart refuses to create a connector's slot without walpost's tables, unless the publication shows that the
// slot has never existed (I6).
func (r *Reader) checkFirstStart(ctx context.Context, conn *pgx.Conn, left left) error {
	name := r.Config.Postgres.Slot
	if pending, err := r.firstStart().IsPending(ctx, conn); pending || err != nil {
		return err
	}
	// Another instance may have created the slot and removed the note since the slot was inspected.
	if info, err := slot.Inspect(ctx, conn, name); err != nil {
		return err
	} else if info.Exists {
		return r.inUse()
	}
	command := walpost.Init
	if left.forbidden {
		command = walpost.InitGrantRelay
	}
	return &slot.Error{
		Kind: slot.ErrNotFound,
		Err:  checkpoint.ErrNoStore,
		Text: fmt.Sprintf("slot %q does not exist, but publication %q does: without its tables, walpost cannot distinguish a first start from a lost slot",
			name, r.Config.Postgres.Publication),
		Fix: problem.Do("%q creates walpost's tables and the slot", command).
			Then("If a slot was lost, then start once with %q, which publishes the rows that Kafka lacks; events whose rows were deleted are lost", walpost.RunSnapshot),
	}
}

// endFirstStart removes the note that a connector's slot has never existed.
func (r *Reader) endFirstStart(ctx context.Context) error {
	if !r.Outbox.Connector {
		return nil
	}
	conn, err := pg.Connect(ctx, r.Hosts.Writable(), r.Application)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return r.firstStart().End(ctx, conn)
}

// finishFirstStart removes a note that has outlived the creation of the slot, as after a crash. It waits for an instance
// that is still creating the slot, which vanishes if that instance fails.
func (r *Reader) finishFirstStart(ctx context.Context, conn *pgx.Conn, info *slot.Info) error {
	if !r.Outbox.Connector || !info.Exists {
		return nil
	}
	if pending, err := r.firstStart().IsPending(ctx, conn); !pending {
		return err
	}
	if info.Active && info.ConfirmedFlushLSN == nil {
		return r.inUse()
	}
	return r.endFirstStart(ctx)
}
