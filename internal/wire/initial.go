package wire

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// plan is what happens before the stream.
type plan uint8

const (
	planNothing  plan = iota
	planSlot          // make the slot
	planSnapshot      // publish the rows that are there, then make the slot unless it is there
	planReplace       // drop the slot, which is lost, and do the same
)

// initial is what the relay calls before its first session.
func (w *wiring) initial(ctx context.Context) (_ relay.Initial, err error) {
	cfg := w.opt.Config
	if cfg.Sink == config.SinkStdout {
		return nil, nil // looks, and leaves everything as it is
	}
	if w.translation.SnapshotMode == "" && cfg.Postgres.Snapshot != config.SnapshotInitial {
		// A snapshot that was begun is finished, unless it is said that it is not wanted.
		if cfg.Origin("postgres.snapshot") != "default" {
			w.leaveOlder(ctx)
			return nil, nil
		}
		note, err := w.store.Snapshot(ctx)
		if note == checkpoint.SnapshotUndecided {
			w.olderTold.Do(func() {
				w.opt.Log.Warn("the outbox had rows that are older than the slot, and the relay does not publish them", zap.String("hint", checkpoint.OlderHint))
			})
		}
		if err != nil || note != checkpoint.SnapshotBegun {
			return nil, err
		}
	}
	at := w.hosts.Config()
	defer func() { w.failed(at, err) }()
	conn, err := pg.Connect(ctx, at, w.name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot)
	if err != nil {
		return nil, err
	}
	what, err := w.decide(ctx, conn, info)
	if err != nil {
		return nil, err
	}
	if what == planNothing || what == planSlot {
		if err := w.giveUp(ctx, info); err != nil {
			return nil, err
		}
	}
	if what == planNothing {
		return nil, w.inherit(ctx, conn, info)
	}
	if _, err := slot.CheckPublication(ctx, conn, cfg.Postgres.Publication, w.translation.Tables); err != nil {
		return nil, err
	}
	failover := w.translation.Failover
	if what == planSlot {
		defer w.tellRunning(ctx)()
		at, err := checkpoint.Begin(ctx, conn, cfg.Postgres.Slot, info.SystemID,
			slot.Creating(ctx, conn, slot.CreateOptions{Name: cfg.Postgres.Slot, Failover: failover, Patient: true}))
		if err == nil {
			w.opt.Log.Warn("there was no slot of this name, so one is made; what was committed before is not published",
				zap.String("slot", cfg.Postgres.Slot), zap.Stringer("lsn", at),
				zap.String("hint", `if a slot with another name was to be taken over, stop, drop this one, and run "walpost debezium takeover"`))
		}
		return nil, err
	}
	if what == planReplace {
		w.opt.Log.Warn("the slot is lost, and snapshot.mode=when_needed: it is made anew, and all rows that Kafka lacks are published",
			zap.String("slot", cfg.Postgres.Slot))
		if _, err := conn.Exec(ctx, dropLostSQL, cfg.Postgres.Slot); err != nil {
			return nil, pg.Describe(err)
		}
		info.Exists, what = false, planSnapshot
	}
	tables, err := w.snapshotTables(ctx, conn)
	if err != nil {
		return nil, err
	}
	for _, def := range tables {
		def.Select = w.translation.SnapshotSelects[def.Schema+"."+def.Name]
	}
	if w.delivered != nil && w.translation.Named != nil {
		// Before the snapshot is taken: what is written from now on, no other tool has published.
		if w.named, err = w.translation.Named(ctx, tables); err != nil {
			if ctx.Err() != nil || pg.IsPassing(err) {
				return nil, err // among all topics, the events of these rows may not be found, and come twice
			}
			w.opt.Log.Warn("all topics are looked at that the connector can name: it is not known which ones the rows of the tables go to", zap.Error(err),
				zap.String("hint", "topics.allow leaves other topics out"))
		}
	}
	only := w.translation.SnapshotMode == modeInitialOnly
	// Roles may have few connections.
	_ = conn.Close(ctx)
	s, err := w.openSnapshot(ctx, slot.SnapshotOptions{
		Config: at, Application: w.name, Slot: cfg.Postgres.Slot, Failover: failover,
		Existing: info.Exists, NoSlot: only, LongRow: int(cfg.Relay.MaxEventBytes), Tables: tables, Order: cfg.Postgres.SnapshotOrder,
		Check: func(ctx context.Context, conn *pgx.Conn) error {
			info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot)
			if err != nil {
				return err
			}
			now, err := w.decide(ctx, conn, info)
			if err == nil && now != what {
				err = w.inUse()
			}
			return err
		},
	})
	if err != nil {
		return nil, err
	}
	if info.Exists && w.mode() == modeAsked {
		w.warnOfLateSnapshot(ctx, info)
	}
	return &initial{Snapshot: s, w: w, tables: tables, only: only}, nil
}

// leaveOlder notes that the operator does not want the rows from before the slot. If that fails, status
// goes on asking.
func (w *wiring) leaveOlder(ctx context.Context) {
	if note, err := w.store.Snapshot(ctx); err == nil && note == checkpoint.SnapshotUndecided {
		_, _ = w.note(ctx, checkpoint.SnapshotNone)
	}
}

// warnOfLateSnapshot tells before the first row that a relay has published from the slot already.
func (w *wiring) warnOfLateSnapshot(ctx context.Context, info *slot.Info) {
	left, err := w.left(ctx, info)
	if err != nil || left.Checkpoint == nil || left.LSN == 0 || len(left.Offsets) == 0 || left.snapshot == checkpoint.SnapshotBegun {
		return
	}
	w.opt.Log.Warn("events were published before this snapshot: older events will follow newer ones in Kafka, and newer ones may come once more",
		zap.String("hint", "consumers that begin with version 1 (FirstOne, from_beginning) put them in order; "+
			`other consumers that check versions drop the older events as stale: see "The consumer" in docs/contract.md`))
}

const dropLostSQL = `
select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1 and wal_status = 'lost'`

func (w *wiring) snapshotTables(ctx context.Context, conn *pgx.Conn) ([]*slot.Definition, error) {
	return OutboxTables(ctx, conn, w.translation)
}

// OutboxTables are the tables to read, where the rows that are there are wanted. A partition
// is left out where a table above it is read, which gives its rows.
func OutboxTables(ctx context.Context, conn *pgx.Conn, translation *Translation) ([]*slot.Definition, error) {
	var tables []*slot.Definition
	all := translation.tables()
	for i, t := range all {
		def, err := slot.FindTable(ctx, conn, t)
		if err != nil {
			return nil, err
		}
		if def == nil && translation.Selected != nil && (len(tables) > 0 || i < len(all)-1) {
			continue // the lists of a connector select partitions, too, of which old ones are dropped
		}
		if def == nil {
			return nil, &slot.Error{Kind: slot.ErrTable, Text: "table " + t.String() + " does not exist", HintText: "it was dropped this moment"}
		}
		if err := def.Check(FitsDefinition(translation.Fits)); err != nil {
			return nil, err
		}
		tables = append(tables, def)
	}
	oids := make([]int64, len(tables))
	for i, def := range tables {
		oids[i] = int64(def.OID)
	}
	rows, err := conn.Query(ctx, coveredSQL, oids)
	if err != nil {
		return nil, pg.Describe(err)
	}
	covered, err := pgx.CollectRows(rows, pgx.RowTo[int64])
	if err != nil {
		return nil, pg.Describe(err)
	}
	return slices.DeleteFunc(tables, func(def *slot.Definition) bool { return slices.Contains(covered, int64(def.OID)) }), nil
}

// tables are the outbox tables of now.
func (t *Translation) tables() []slot.Table {
	if t.Selected != nil {
		return t.Selected()
	}
	return t.Tables
}

const coveredSQL = `
select t.oid from unnest($1::bigint[]) as t (oid)
 where exists (select from pg_partition_ancestors(t.oid::oid::regclass) a
                where a.relid::oid::bigint <> t.oid and a.relid::oid::bigint = any ($1::bigint[]))`

// initial is a snapshot with the tables to read. It notes in the checkpoint that
// it was begun, and that it is delivered.
type initial struct {
	*slot.Snapshot
	w      *wiring
	tables []*slot.Definition
	only   bool // no stream follows, and a slot without a reader would keep the WAL
	begun  bool
}

func (i *initial) Tables() []*slot.Definition { return i.tables }

func (i *initial) Rows(ctx context.Context, table *slot.Definition, each func(row [][]byte, long *slot.Long) error) error {
	if !i.begun {
		if _, err := i.w.note(ctx, checkpoint.SnapshotBegun); err != nil {
			return err
		}
		i.begun = true
	}
	order, err := i.Order(ctx, table)
	if err != nil {
		return err
	}
	if !order.Exact && table.Select == "" {
		i.w.opt.Log.Warn("the table does not tell the order of concurrent writers: its rows come in the order of the transaction ids",
			zap.Stringer("table", table), zap.String("hint",
				"events of one aggregate can be exchanged where their transactions waited for the same lock; postgres.snapshot_order names a column that is better"))
	}
	return i.Snapshot.Rows(ctx, table, each)
}

func (i *initial) MakeSlot(ctx context.Context) error {
	if !i.only {
		if err := i.Snapshot.MakeSlot(ctx); err != nil {
			return err
		}
	}
	noted, err := i.w.note(ctx, checkpoint.SnapshotDelivered)
	switch {
	case err != nil:
		return err
	case noted:
		// What the stream brings again is found from the offsets in the checkpoint.
		i.w.delivered = nil
	default:
		i.w.opt.Log.Warn("it cannot be noted that the snapshot is delivered: the next start with --snapshot initial may take it again",
			zap.String("hint", `"walpost init" makes the checkpoint tables`))
	}
	return nil
}

// note writes the state of the snapshot, if there are tables for it.
func (w *wiring) note(ctx context.Context, state checkpoint.Snapshot) (noted bool, err error) {
	err = w.store.NoteSnapshot(ctx, state)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return false, nil
	}
	return err == nil, err
}

// giveUp notes that a snapshot that was begun, or not decided on, is not wanted.
func (w *wiring) giveUp(ctx context.Context, info *slot.Info) error {
	if w.mode() != modeNone || info.Active {
		return nil
	}
	note, err := w.store.Snapshot(ctx)
	if err != nil || note != checkpoint.SnapshotBegun && note != checkpoint.SnapshotUndecided {
		return err
	}
	_, err = w.note(ctx, checkpoint.SnapshotNone)
	return err
}

// lookBack says where in Kafka to look for rows of a snapshot that are there
// already: in all that another tool, or we, have written.
func (w *wiring) lookBack(mode string, what plan, left left) {
	w.delivered = nil
	if what != planSnapshot && what != planReplace || mode == modeAlways {
		return
	}
	written := make(map[string]bool)
	if left.Checkpoint != nil && left.LSN > 0 {
		for p := range left.Offsets {
			written[p.Topic] = true
		}
	}
	other := func(string) bool { return false }
	if w.translation.Delivered != nil {
		other = w.translation.Delivered.Topics
	} else if len(written) == 0 {
		return
	}
	w.delivered = &sink.Since{All: true, Topics: func(name string) bool { return written[name] || other(name) }}
}

// clockDifference is how far the clocks of PostgreSQL and of what wrote the
// records' timestamps may be apart.
const clockDifference = 5 * time.Minute

// inherit finds out since when another tool may have delivered events of the
// slot that it has not confirmed.
func (w *wiring) inherit(ctx context.Context, conn *pgx.Conn, info *slot.Info) error {
	if w.translation.Delivered == nil || !info.Exists {
		return nil
	}
	if _, err := conn.Exec(ctx, "set statement_timeout = 0"); err != nil {
		return pg.Describe(err)
	}
	first, err := slot.FirstUnconfirmed(ctx, conn, w.opt.Config.Postgres.Slot, w.opt.Config.Postgres.Publication)
	if err != nil {
		return err
	}
	if first.IsZero() {
		first = info.ServerTime
	}
	since := *w.translation.Delivered
	since.Time = first.Add(-clockDifference)
	w.delivered = &since
	return nil
}
