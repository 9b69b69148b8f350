package snapshot

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// plan is what happens before the stream.
type plan uint8

const (
	planNothing  plan = iota
	planSlot          // make the slot
	planSnapshot      // publish the existing rows, and create the slot unless it exists
)

// Initial runs before a relay's first session. It creates the slot if the configuration asks for that, and returns
// the snapshot to publish first, or nil.
func (r *Reader) Initial(ctx context.Context) (_ relay.Initial, err error) {
	cfg := r.Config
	if cfg.Sink == config.SinkStdout {
		return nil, nil // looks, and leaves everything as it is
	}
	if r.Outbox.SnapshotMode == "" && cfg.Postgres.Snapshot != config.SnapshotInitial {
		// A snapshot that was begun is finished, unless it is said that it is not wanted.
		if cfg.Origin("postgres.snapshot") != "default" {
			r.leaveOlder(ctx)
			return nil, nil
		}
		note, err := r.readNote(ctx)
		if note == checkpoint.SnapshotUndecided {
			r.olderHint = retention.OlderThanSlotHint
		}
		if err != nil || note != checkpoint.SnapshotBegun {
			return nil, err
		}
	}
	at := r.Hosts.Config()
	defer func() { r.Failed(at, err) }()
	conn, err := r.Spare.Connect(ctx, at, r.Application)
	if err != nil {
		return nil, err
	}
	var what plan
	defer func() {
		if err == nil && what == planNothing { // the session follows at once
			r.Spare.Keep(conn, at)
		} else {
			_ = conn.Close(context.WithoutCancel(ctx))
		}
	}()
	info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot)
	if err != nil {
		return nil, err
	}
	if err := r.finishFirstStart(ctx, conn, info); err != nil {
		return nil, err
	}
	what, left, err := r.decide(ctx, conn, info)
	if err != nil {
		return nil, err
	}
	if what == planNothing || what == planSlot {
		if err := r.giveUp(ctx, info, left.stored); err != nil {
			return nil, err
		}
	}
	if what == planNothing {
		return nil, r.inherit(ctx, conn, info, left.Checkpoint)
	}
	fingerprint, err := r.readFingerprint(ctx, conn)
	if err != nil {
		return nil, err
	}
	failover := r.Outbox.Failover
	if what == planSlot {
		defer r.tellRunning(ctx)()
		at, err := checkpoint.Begin(ctx, conn, cfg.Postgres.Slot, info.SystemID, func() (pglogrepl.LSN, error) {
			return slot.Create(ctx, conn, slot.CreateOptions{Name: cfg.Postgres.Slot, Failover: failover, Patient: true})
		})
		if err == nil {
			r.Log.Warn("creating the slot, which did not exist; events committed earlier are not published",
				zap.String("slot", cfg.Postgres.Slot), zap.Stringer("lsn", at),
				zap.Stringer("hint", problem.If("you meant to take over a slot with another name", "stop walpost, drop the new slot, and run %q", walpost.Takeover)))
			err = r.endFirstStart(ctx)
		}
		return nil, err
	}
	tables, unread, err := r.initialTables(ctx, conn)
	if err == nil && r.mode() != modeNone {
		err = r.Outbox.CheckSnapshot(ctx, conn)
	}
	if err != nil {
		return nil, err
	}
	conditions, err := r.snapshotConditions(ctx, conn, info, tables)
	if err != nil {
		return nil, err
	}
	for _, def := range tables {
		def.Select = r.Outbox.SnapshotSelects[def.Schema+"."+def.Name]
	}
	if r.delivered != nil && r.Outbox.Predecessor != nil {
		// Before the snapshot is taken: what is written from now on, no other tool has published.
		if r.Named, err = r.Outbox.Predecessor.TopicsOfRows(ctx, tables); err != nil {
			if ctx.Err() != nil || pg.IsPassing(err) {
				return nil, err // among all topics, the events of these rows may not be found, and come twice
			}
			r.Log.Warn("scanning all topics that the connector can route to: cannot determine the topics of the tables' rows", zap.Error(err),
				zap.String("hint", "set topics.allow to limit the scan"))
		}
	}
	only := r.Outbox.SnapshotMode == ModeInitialOnly
	// Roles may have few connections.
	_ = conn.Close(ctx)
	opt := tablescan.SnapshotOptions{
		Config: at, Application: r.Application, Slot: cfg.Postgres.Slot, Failover: failover,
		Existing: info.Exists, NoSlot: only, LongRow: int(cfg.Relay.MaxEventBytes), Tables: tables, Order: cfg.Postgres.SnapshotOrder,
		Check: func(ctx context.Context, conn *pgx.Conn) error {
			info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot)
			if err != nil {
				return err
			}
			now, _, err := r.decide(ctx, conn, info)
			if err == nil && now != what {
				err = r.inUse()
			}
			return err
		},
	}
	i := &initial{r: r, tables: tables, unread: unread, conditions: conditions, fingerprint: fingerprint}
	if info.Exists || only {
		i.Snapshot, err = r.openSnapshot(ctx, opt)
	} else {
		err = i.openWithSlot(ctx, opt, info.SystemID)
	}
	if errors.Is(err, catalog.ErrInUse) {
		r.peerSeen = time.Now()
	}
	if err != nil {
		return nil, err
	}
	if info.Exists && r.mode() == modeAsked {
		r.warnOfLateSnapshot(ctx, info)
	}
	return i, nil
}

// leaveOlder records that the operator does not want the rows from before the slot. If that fails, status keeps
// asking.
func (r *Reader) leaveOlder(ctx context.Context) {
	if note, err := r.Store.Snapshot(ctx); err == nil && isOpen(note) {
		_, _ = r.note(ctx, checkpoint.SnapshotNone)
	}
}

// isOpen reports whether a note says that the older rows are neither delivered nor declined.
func isOpen(note checkpoint.Snapshot) bool {
	return note == checkpoint.SnapshotUndecided || note == checkpoint.SnapshotBegun
}

// warnOfLateSnapshot warns if a relay has already published from the slot.
func (r *Reader) warnOfLateSnapshot(ctx context.Context, info *slot.Info) {
	left, err := r.left(ctx, info)
	if err != nil || left.Checkpoint == nil || left.LSN == 0 || len(left.Offsets) == 0 || left.snapshot == checkpoint.SnapshotBegun {
		return
	}
	r.Log.Warn("events were published before this snapshot: older events will follow newer ones in Kafka, and newer ones may be duplicated",
		zap.String("hint", "consumers that begin with version 1 (the default) put them in order; "+
			`other consumers that check versions drop the older events as stale: see "The consumer" in docs/contract.md`))
}

// initial is the initial snapshot. It records in the checkpoint when it begins and when it is delivered.
type initial struct {
	*tablescan.Snapshot
	*tablescan.Pass // nil before Seek

	r         *Reader
	tables    []*catalog.Definition
	unread    *checkpoint.Gap // see initialTables
	laterSlot bool            // the slot is created after the delivery, because only its absence shows that the snapshot is owed
	begun     bool

	conditions  map[uint32]string // see snapshotConditions
	fingerprint string
	settings    string // see digestSettings
}

// openWithSlot takes the snapshot, notes that it is owed, and then creates the slot at its position. From then on
// the slot retains every event, whatever happens to this process.
func (i *initial) openWithSlot(ctx context.Context, opt tablescan.SnapshotOptions, systemID string) error {
	conn, err := pg.Connect(ctx, i.r.Hosts.Writable(), i.r.Application)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	_, err = checkpoint.Begin(ctx, conn, opt.Slot, systemID, func() (_ pglogrepl.LSN, err error) { // Begin reads the oldest transaction first
		if i.Snapshot, err = i.r.openSnapshot(ctx, opt); err != nil {
			return 0, err
		}
		if err := checkpoint.NoteOwed(ctx, conn, opt.Slot, systemID); err != nil {
			i.laterSlot = errors.Is(err, checkpoint.ErrNoStore)
			return 0, pg.Describe(err)
		}
		failpoint.Hit("snapshot.owed")
		return i.Start(), i.Snapshot.MakeSlot(ctx)
	})
	if i.laterSlot {
		i.r.Log.Warn("the slot is only temporary until the snapshot is delivered: a restart before then loses the events whose rows were deleted",
			zap.Error(err), zap.Stringer("hint", problem.Do("%q creates walpost's tables and a permanent slot; add --grant-relay ROLE if another role owns them", walpost.Init)))
		return nil
	}
	if err != nil && i.Snapshot != nil {
		i.Close(context.WithoutCancel(ctx))
	}
	return err
}

func (i *initial) Tables() []*catalog.Definition { return i.tables }

func (i *initial) Fingerprint() string { return i.fingerprint }

func (i *initial) Rows(ctx context.Context, table *catalog.Definition, each func(row [][]byte, long *tablescan.Long) error) error {
	if !i.begun {
		if _, err := i.r.note(ctx, checkpoint.SnapshotBegun); err != nil {
			return err
		}
		i.begun = true
	}
	order, err := i.Order(ctx, table)
	if err != nil {
		return err
	}
	if !order.Exact && table.Select == "" {
		i.r.Log.Warn("the table does not record the order of concurrent writers; the snapshot uses transaction id order",
			zap.Stringer("table", table), zap.String("hint",
				"set postgres.snapshot_order to a column that reflects event order; "+
					"otherwise events of one aggregate can be reordered if their transactions waited for the same lock, or within one transaction after a failover"))
	}
	if condition := i.conditions[table.OID]; condition != "" {
		i.r.Log.Info("the snapshot publishes only the rows that meet snapshot_condition, or were written since the slot began",
			zap.Stringer("table", table), zap.String("condition", condition))
	}
	return i.Pass.Rows(ctx, i.withCondition(table), each)
}

func (i *initial) MakeSlot(ctx context.Context) error {
	if err := i.noteUnread(ctx); err != nil {
		return err
	}
	if i.laterSlot {
		if err := i.Snapshot.MakeSlot(ctx); err != nil {
			return err
		}
	}
	if i.r.Outbox.SnapshotMode != ModeInitialOnly {
		if err := i.r.endFirstStart(ctx); err != nil {
			return err
		}
	}
	noted, err := i.r.note(ctx, checkpoint.SnapshotDelivered)
	switch {
	case err != nil:
		return err
	case noted:
		// What the stream brings again is found from the offsets in the checkpoint.
		i.r.delivered = nil
	default:
		i.r.Log.Warn("cannot record that the snapshot was delivered; the next start with --snapshot initial may repeat it",
			zap.Stringer("hint", problem.Do("run %q to create the checkpoint tables", walpost.Init)))
		if i.r.Outbox.Connector && !i.laterSlot && i.r.Outbox.SnapshotMode != ModeInitialOnly { // endFirstStart has touched a later slot
			err = i.r.touchSlot(ctx)
		}
		if err != nil {
			i.r.Log.Debug("the next start asks about the snapshot, unless the slot has streamed a transaction by then", zap.Error(err))
		}
	}
	return nil
}

// note records the state of the snapshot, if the checkpoint tables exist.
func (r *Reader) note(ctx context.Context, state checkpoint.Snapshot) (noted bool, err error) {
	err = r.Store.NoteSnapshot(ctx, state)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return false, nil
	}
	return err == nil, err
}

// giveUp records that an unfinished or undecided snapshot is not wanted.
func (r *Reader) giveUp(ctx context.Context, info *slot.Info, note checkpoint.Snapshot) error {
	mode := r.mode()
	if mode != modeNone && mode != modeNoData || info.Active {
		return nil
	}
	if !isOpen(note) || mode == modeNoData && note == checkpoint.SnapshotUndecided {
		return nil
	}
	_, err := r.note(ctx, checkpoint.SnapshotNone)
	return err
}

// DecideOlderPolled records the configured decision on the rows from before a cursor, if there is one.
// Only a cursor's first session can publish them.
func (r *Reader) DecideOlderPolled(ctx context.Context, first bool) {
	cfg := r.Config
	if note, err := r.Store.Snapshot(ctx); err != nil || !isOpen(note) || r.ReadOnly {
		return
	}
	if cfg.Origin("postgres.snapshot") != "default" && (first || cfg.Postgres.Snapshot != config.SnapshotInitial) {
		_, _ = r.note(ctx, checkpoint.SnapshotNone) // if that fails, status goes on asking
		return
	}
	r.olderHint = retention.OlderThanCursorHint
}

// WarnOfOlderRows warns once if the rows from before the slot or cursor still await a decision.
func (r *Reader) WarnOfOlderRows(ctx context.Context) {
	if r.olderHint == nil {
		return
	}
	r.olderTold.Do(func() {
		if note, err := r.Store.Snapshot(ctx); err != nil || isOpen(note) {
			r.Log.Warn("the outbox had rows before the first start, and the relay does not publish them", zap.Stringer("hint", r.olderHint))
		}
	})
}
