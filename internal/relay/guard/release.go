package guard

import (
	"context"
	"errors"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Refusal says why a slot is not released: its events may be nowhere else.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// A Plan releases a slot: the server may forget the WAL, and the next relay publishes its events
// from the tables. This is the one exception to I1.
type Plan struct {
	From, To pglogrepl.LSN // events that were committed in between become a gap

	conn, own       *pgx.Conn
	slot            string
	publishedBefore string // the transaction id of the checkpoint
	endedBefore     string // all older transactions have ended before To
}

// PlanRelease looks whether the tables can take the place of the slot, and changes nothing. conn moves
// the slot. own reads the outbox tables, and writes those of walpost. No relay may use the slot.
func PlanRelease(ctx context.Context, conn, own *pgx.Conn, info *slot.Info, tables []catalog.Table) (*Plan, error) {
	left, err := checkpoint.Read(ctx, own, info.Name)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, pg.Describe(err)
	}
	if left == nil || left.PublishedBefore == "" || left.SystemID != info.SystemID {
		return nil, Refusal("cannot determine which rows of the table were published")
	}
	keepsRows := false
	for _, t := range tables {
		if err := pg.MayRead(ctx, own, pg.QuoteQualified(t.Schema, t.Name)); pg.IsNotPlain(err) {
			return nil, err
		}
		var rows bool
		if err := own.QueryRow(ctx, "select exists (select from "+pg.QuoteQualified(t.Schema, t.Name)+")").Scan(&rows); err != nil {
			return nil, Refusal("the slot's events could not be backfilled from " + t.String() + ": " + pg.Describe(err).Error() + "; this role needs SELECT on it")
		}
		if !rows && !isIdle(ctx, own, t, left) {
			return nil, refuseEmpty(t)
		}
		keepsRows = keepsRows || rows
	}
	if !keepsRows && len(tables) > 0 {
		return nil, refuseEmpty(tables[0])
	}
	end, before, err := slot.Ended(ctx, conn)
	if err != nil {
		return nil, err
	}
	return &Plan{From: left.LSN, To: end, conn: conn, own: own, slot: info.Name, publishedBefore: left.PublishedBefore, endedBefore: before}, nil
}

func refuseEmpty(t catalog.Table) error {
	return Refusal(t.String() + " is empty, so its events may exist only in the WAL")
}

// writtenSQL returns a table's OID, whether it or a partition has blocks, and whether an insert was counted.
const writtenSQL = `
select $1::text::regclass::oid, bool_or(pg_relation_size(relid) > 0), bool_or(pg_stat_get_tuples_inserted(relid) > 0)
  from (select $1::text::regclass as relid union select relid from pg_partition_tree($1::text::regclass)) tree`

// isIdle reports whether an empty table is that of an idle tenant. Its blocks show a recent row at once, whereas the
// statistics lag. Release finds the rows that a vacuum has removed since, if the checkpoint counts the table's deletions.
func isIdle(ctx context.Context, conn *pgx.Conn, t catalog.Table, left *checkpoint.Checkpoint) bool {
	var oid uint32
	var hasBlocks, hadRows bool
	err := conn.QueryRow(ctx, writtenSQL, pg.QuoteQualified(t.Schema, t.Name)).Scan(&oid, &hasBlocks, &hadRows)
	_, counted := stored.FindTable(left.Tables, oid)
	return err == nil && !hasBlocks && (counted || !hadRows)
}

// Release notes the gap first, and then advances the slot.
func (p *Plan) Release(ctx context.Context, v *Verdict) error {
	gone, err := checkpoint.NoteReleased(ctx, p.own, p.slot, continuity.Released(p.From, p.To, p.publishedBefore, v.String()))
	if err != nil {
		return pg.Describe(err)
	}
	if gone != "" {
		return Refusal(gone + ", so their events may exist only in the WAL")
	}
	return checkpoint.SkipWAL(ctx, p.own, p.slot, p.From, checkpoint.SkippedWAL{To: p.To, Before: p.endedBefore}, func() error {
		_, err := slot.Advance(ctx, p.conn, p.slot, p.To)
		if err == nil { // the server lets the rest of the WAL go only when it is told again
			_, err = slot.Advance(ctx, p.conn, p.slot, p.To)
		}
		return err
	})
}

// releaseFirstSQL is true unless another instance has the lock. Every role that can connect may take a lock of that name.
// One that may not write the checkpoint does not count: else it could make the slot fill the disk.
const (
	releaseLock     = `hashtextextended('walpost release ' || $1::text, 0)`
	releaseFirstSQL = `select pg_try_advisory_lock(` + releaseLock + `) or not exists (
  select from pg_locks l left join pg_stat_activity a on a.pid = l.pid
   where ` + pg.AdvisoryLock + ` = ` + releaseLock + `
     and l.pid is not null and (a.usename = session_user or has_table_privilege(a.usesysid, 'walpost.checkpoint', 'update')) is not false)`
)

// GoesFirst decides between two instances that want to release a slot. The lock lasts as long as the connection.
func GoesFirst(ctx context.Context, own *pgx.Conn, name string) (first bool, err error) {
	if err := pg.InquireRow(ctx, own, releaseFirstSQL, name).Scan(&first); err != nil {
		return false, pg.Describe(err)
	}
	return first, nil
}
