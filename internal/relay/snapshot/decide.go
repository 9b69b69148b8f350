package snapshot

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Debezium's modes of a snapshot, and the two that postgres.snapshot stands for. when_needed is treated as initial.
const (
	modeNoData      = "no_data"
	modeInitial     = "initial"
	ModeInitialOnly = "initial_only"
	modeAlways      = "always"
	// modeAsked is postgres.snapshot=initial: the rows from before the slot are
	// wanted, unless walpost has delivered them.
	modeAsked = "asked"
	// modeNone is postgres.snapshot=none, set beside a connector: they are taken to
	// be published.
	modeNone = "none"
)

func (r *Reader) mode() string {
	mode := r.Outbox.SnapshotMode
	explicit := r.Config.Origin("postgres.snapshot") != "default"
	switch {
	case mode == ModeInitialOnly, mode != "" && !explicit:
		return mode
	case r.Config.Postgres.Snapshot == config.SnapshotInitial, !explicit: // with the default, a snapshot may have been begun
		return modeAsked
	}
	return modeNone
}

// decide returns the plan for the slot's state, and the stored facts behind it. If the plan would touch a slot that
// is in use, it returns an error.
func (r *Reader) decide(ctx context.Context, conn *pgx.Conn, info *slot.Info) (what plan, left left, err error) {
	mode := r.mode()
	if info.Exists && mode != ModeInitialOnly {
		if err := slot.CheckSlot(info, r.Hosts.Config().Database); err != nil {
			return 0, left, err
		}
	}
	if stranger := slot.Stranger(info); stranger != nil && r.Outbox.Predecessor != nil {
		return 0, left, stranger
	}
	left, err = r.left(ctx, info)
	if err != nil {
		return 0, left, err
	}
	if !info.Exists && left.Checkpoint != nil {
		// Another instance may have created the slot since info was read. It creates the slot first, and then records its position.
		if now, err := slot.Inspect(ctx, conn, r.Config.Postgres.Slot); err != nil {
			return 0, left, err
		} else if now.Exists {
			return 0, left, r.inUse()
		}
	}
	what, err = r.choose(ctx, conn, mode, info, left)
	if info.Exists && info.Active && (err != nil || what != planNothing) {
		return 0, left, r.inUse()
	}
	if err == nil && !info.Exists && left.Checkpoint == nil {
		err = r.checkOthers(ctx, conn, mode)
	}
	if err == nil {
		r.lookBack(mode, what, left)
	}
	return what, left, err
}

// checkOthers refuses to create a connector's slot while another slot of the same tables has no reader (I6): that
// one has the events and retains WAL. --snapshot overrides it.
func (r *Reader) checkOthers(ctx context.Context, conn *pgx.Conn, mode string) error {
	if mode == modeAsked || mode == modeNone || mode == ModeInitialOnly {
		return nil
	}
	name := r.Config.Postgres.Slot
	oids, names, err := catalog.Identify(ctx, conn, r.Outbox.Adopted())
	if err != nil {
		return err
	}
	others, err := checkpoint.Neighbours(ctx, conn, name, oids, names)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, other := range others {
		info, err := slot.Inspect(ctx, conn, other.Slot)
		if err != nil {
			return err
		}
		if info.Exists && !info.Active && info.Database == r.Hosts.Config().Database { // else this database is a copy
			return &problem.Error{
				Kind: catalog.ErrUnfit,
				Text: fmt.Sprintf("slot %q does not exist, and walpost has published these tables from slot %q, which is now inactive", name, other.Slot),
				Fix: problem.Do("use --slot %s to continue with the existing slot", shell.Quote(other.Slot)).
					Or("To create a new slot, pass --snapshot initial, which publishes all rows that Kafka lacks"),
			}
		}
	}
	return nil
}

// choose is the decision table. The first matching case wins.
func (r *Reader) choose(ctx context.Context, conn *pgx.Conn, mode string, info *slot.Info, left left) (plan, error) {
	name, there := r.Config.Postgres.Slot, info.Exists
	before := left.Checkpoint != nil && left.LSN > 0 // we have streamed from it
	owed := left.owesSnapshot(mode)
	hadSlot := before || left.Known() && (mode == modeNoData || mode == modeNone || owed && left.Began > 0)
	if r.Outbox.Connector && !there && !hadSlot && mode != ModeInitialOnly && left.snapshot == checkpoint.SnapshotUnknown {
		if err := r.checkFirstStart(ctx, conn, left); err != nil {
			return 0, err
		}
	}
	switch {
	case mode == ModeInitialOnly && before:
		r.Log.Info("the snapshot was taken before (snapshot.mode=initial_only)", zap.Stringer("lsn", left.LSN))
		return planNothing, nil
	case mode == ModeInitialOnly:
		return planSnapshot, nil
	case !there && hadSlot:
		// I6: what was committed since is missed, and must not be skipped.
		return 0, missed(name, left.Checkpoint)
	case owed:
		// What an interrupted snapshot has sent is found in Kafka.
		return planSnapshot, nil
	case !there && (mode == modeNoData || mode == modeNone) && !r.Outbox.Awaited:
		return planSlot, nil
	case !there, mode == modeAlways:
		return planSnapshot, nil
	case mode == modeNoData && !before && left.snapshot != checkpoint.SnapshotDelivered:
		return r.ask(ctx, conn, mode, left) // a signal may have asked for a snapshot, which is not finished
	case mode == modeNoData, mode == modeNone:
		return planNothing, nil
	case mode == modeAsked && left.snapshot == checkpoint.SnapshotDelivered:
		r.Log.Info("no snapshot: the rows older than the slot were already delivered", zap.String("slot", name),
			zap.String("hint", "to repeat the snapshot, stop walpost, "+forgetSnapshot(name)+", and start again"))
		return planNothing, nil
	case mode == modeAsked && left.snapshot == checkpoint.SnapshotUnknown && r.Outbox.SnapshotMode == "":
		if left.forbidden && r.Config.Postgres.Snapshot == config.SnapshotInitial {
			// init may have noted the snapshot where this role cannot read. It is owed unless a relay has streamed.
			if used, err := slot.Used(ctx, conn, name); err != nil || !used {
				return planSnapshot, err
			}
		}
		r.Log.Warn("no snapshot: the slot exists, and no checkpoint records whether the rows older than it were published", zap.String("slot", name),
			zap.Stringer("hint", problem.Do("to publish them, create the checkpoint tables with %q, then stop walpost, %s, and start again",
				walpost.InitGrantRelay, forgetSnapshot(name))))
		return planNothing, nil
	case mode == modeAsked:
		return planSnapshot, nil
	case before, left.snapshot == checkpoint.SnapshotDelivered:
		return planNothing, nil // it was decided when this relay took the slot
	}
	// A relay of ours that was killed before it had a position may have decided on no snapshot.
	return r.askUnlessUnpublished(ctx, conn, mode, info, left)
}

// ask finds out whether the tool that created the slot has published the rows from before it.
func (r *Reader) ask(ctx context.Context, conn *pgx.Conn, mode string, left left) (plan, error) {
	name := r.Config.Postgres.Slot
	why := "walpost cannot determine whether the rows older than it were published"
	known := false
	if r.Outbox.Predecessor != nil {
		var published bool
		var reason string
		if published, known, reason = r.Outbox.Predecessor.PublishedOlder(ctx, conn); published {
			r.Log.Info("no snapshot of the rows from before the slot", zap.String("slot", name), zap.String("reason", reason))
			return planNothing, nil
		}
		why += ": " + reason
	}
	if left.snapshot == checkpoint.SnapshotUnknown && !known {
		// A relay without walpost's tables cannot recognize its own slot, so it goes by the slot's statistics.
		// They also count a peek in SQL, so they prove nothing where a checkpoint could exist.
		var used bool
		err := pg.InquireRow(ctx, conn, "select exists (select from pg_stat_replication_slots where slot_name = $1 and total_txns > 0)", name).Scan(&used)
		if err != nil {
			return 0, pg.Describe(err)
		}
		if used {
			r.Log.Warn("no snapshot: the slot has been consumed before", zap.String("slot", name))
			return planNothing, nil
		}
	}
	hint := problem.Do("pass --snapshot initial to publish all rows that Kafka lacks before streaming").
		Or("for the alternative (--snapshot none), see docs/configuration.md#rows-that-exist-before-init")
	if left.forbidden {
		hint = problem.Do("walpost's tables may have the answer, but this role cannot read them: as their owner, run %q", walpost.InitGrantRelay).
			Or("Or %s", hint)
	}
	return 0, &problem.Error{Kind: catalog.ErrUnfit, Text: fmt.Sprintf("slot %q exists, and %s (snapshot.mode=%s)", name, why, mode), Fix: hint}
}

// forgetSnapshot is the statement after which a snapshot is taken again.
func forgetSnapshot(name string) string {
	return "update walpost.checkpoint set snapshot = 'none' where slot = " + pg.QuoteLiteral(name)
}

// missed is the error for a slot that is gone after walpost has published from it.
func missed(name string, left *checkpoint.Checkpoint) error {
	return &problem.Error{
		Kind: slot.ErrNotFound,
		Text: fmt.Sprintf("slot %q does not exist, but walpost has published from it up to %s: events committed since then are not in Kafka", name, max(left.LSN, left.Began)),
		Fix:  problem.Do("%q recreates it and backfills the missing events from the table; add --plan for a preview", walpost.Recover),
	}
}

// left is what an earlier relay has stored in this database cluster.
type left struct {
	*checkpoint.Checkpoint // nil: nothing
	snapshot               checkpoint.Snapshot
	stored                 checkpoint.Snapshot // snapshot as the table has it, also in a row from a dump
	forbidden              bool                // walpost's tables exist, and the role may not read them
}

// owesSnapshot reports whether a snapshot is noted as owed and is still wanted. snapshot.mode=no_data
// withdraws it only until a relay has claimed the checkpoint, and so may have published a part.
func (l left) owesSnapshot(mode string) bool {
	claimed := l.Checkpoint != nil && l.Epoch > 0
	return l.snapshot == checkpoint.SnapshotBegun && mode != modeNone && (mode != modeNoData || claimed)
}

func (r *Reader) left(ctx context.Context, info *slot.Info) (left, error) {
	c, err := r.Store.Load(ctx)
	switch {
	case errors.Is(err, checkpoint.ErrNoStore):
		return left{snapshot: checkpoint.SnapshotUnknown, forbidden: pg.SQLState(err) == pgerrcode.InsufficientPrivilege}, nil
	case err != nil:
		return left{}, err
	}
	var note checkpoint.Snapshot
	if c != nil {
		note = c.Snapshot
	}
	if note == "" {
		note, err = r.Store.Snapshot(ctx)
	}
	stored := note
	if c != nil && fromDump(c, info.SystemID) {
		if c = nil; note != checkpoint.SnapshotBegun { // an owed snapshot is owed in any cluster
			note = checkpoint.SnapshotNone
		}
	}
	return left{Checkpoint: c, snapshot: note, stored: stored}, err
}

// fromDump reports whether a checkpoint belongs to another database cluster. pg_upgrade also changes the system
// identifier, but what was published before it stays published.
func fromDump(c *checkpoint.Checkpoint, systemID string) bool {
	return !c.Original && systemID != "" && c.SystemID != "" && c.SystemID != systemID
}

func (r *Reader) inUse() error {
	return &problem.Error{
		Kind: catalog.ErrInUse,
		Text: fmt.Sprintf("slot %q is in use, or was a moment ago", r.Config.Postgres.Slot),
		Fix:  problem.Plain("no action is needed: this instance waits for the slot"),
	}
}
