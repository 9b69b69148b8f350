package readers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Start is a moment from which a reader receives every event. It is both an LSN and a transaction id, so that slots and
// cursors can compare their positions with it. init writes it to the operator log if the tables have other readers.
type Start struct {
	StartAt  time.Time
	StartLSN pglogrepl.LSN // zero if no start is recorded
	StartXID string
	Beside   []string // the other readers that existed then
	Created  bool     // the reader was created then
}

// predates reports whether r has existed since before other was created.
func (r *Reader) predates(other *Reader) bool {
	return other.Created && slices.Contains(other.Beside, r.Name) && r.StartAt.Before(other.StartAt)
}

// Covers returns the moment from which r publishes every event of old. It is zero if r publishes all of them.
func (r *Reader) Covers(old *Reader) (from Start, known bool) {
	if r.predates(old) {
		return Start{}, r.LastDoubt.Before(old.StartAt)
	}
	return r.Start, r.StartLSN > 0 && r.LastDoubt.Before(r.StartAt)
}

// Successor returns the existing peer that can take the place of Own, preferably an active one, or nil.
func (g *Group) Successor() (next *Reader) {
	for _, r := range g.Peers() {
		if r.Exists && (next == nil || r.Active && !next.Active) {
			next = r
		}
	}
	return next
}

const recordStartSQL = `
insert into walpost.operator_log (run, slot, operator, command, arguments, reason, plan, outcome)
values ('start', $1, session_user, 'walpost init', array[pg_current_wal_insert_lsn()::text, pg_current_xact_id()::text], '', $2,
        case when $3::boolean then 'reader created' else 'reader found' end)`

// RecordStart records the present as the start of Own, which must exist, unless it has one that covers all others.
func (g *Group) RecordStart(ctx context.Context, conn *pgx.Conn, created bool) error {
	var beside []string
	needed := false
	for _, r := range g.Others {
		if _, known := g.Own.Covers(r); r.Exists {
			beside = append(beside, r.Name)
			needed = needed || created || !known
		}
	}
	if !needed {
		return nil
	}
	_, err := conn.Exec(ctx, recordStartSQL, g.Own.Name, beside, created && !g.Known)
	return err
}

// forgetSQL deletes a checkpoint, and voids its start with an entry that has no position.
const forgetSQL = `
with checkpoints as (delete from walpost.checkpoint where slot = $1), offsets as (delete from walpost.checkpoint_offset where slot = $1)
insert into walpost.operator_log (run, slot, operator, command, arguments, reason, plan, outcome)
values ('start', $1, session_user, 'walpost init', '{}', '', '{}', 'checkpoint of the dropped reader deleted')`

// PrepareSwitch reports whether Own is about to be created beside a peer of the other kind, which publishes the older events.
// If that peer has replaced an earlier reader of this name, it deletes the old checkpoint, which would open a gap.
func (g *Group) PrepareSwitch(ctx context.Context, conn *pgx.Conn) (bool, error) {
	own := &g.Own
	next := g.Successor()
	if own.Exists || next == nil || next.Polls() == own.Polls() || next.OpenGaps {
		return false, nil
	}
	if !g.Known {
		return true, nil
	}
	older := next.predates(own)
	replaced := older || slices.Contains(next.Beside, own.Name)
	retired := own.Polls() && next.SavedAt.After(own.SavedAt) || own.Publication == "" && (own.Polls() || older || own.LSN >= next.StartLSN)
	if !replaced || !retired || own.OpenGaps || own.Quarantined || own.Installation != "" {
		return false, nil
	}
	g.Known = false
	return true, pg.InTransaction(ctx, conn, func() error {
		err := checkpoint.TakeQuarantine(ctx, conn, next.Name, []string{own.Name}, nil) // a new cursor reuses the positions of resolved events
		if err == nil {
			_, err = conn.Exec(ctx, forgetSQL, own.Name)
		}
		return err
	})
}

// CheckDrained refuses the first run of Own while a stopped peer has unpublished events from before Own's start, which newer
// events would overtake (I2). It passes if those events cannot be counted; "slot drop" counts them again.
func (g *Group) CheckDrained(ctx context.Context, conn *pgx.Conn) error {
	for _, r := range g.Peers() {
		if !r.Exists || !r.predates(&g.Own) || Connected(ctx, conn, r) || !r.lags(ctx, conn, &g.Own) {
			continue
		}
		return &problem.Error{
			Kind: catalog.ErrUnfit,
			Text: fmt.Sprintf("%s has unpublished events from before %s was created, and newer events would overtake them", r, &g.Own),
			Fix:  problem.Do("run %q, and start this relay again", walpost.Drain.For(g.Flags(r))),
		}
	}
	return nil
}

// Connected reports whether a relay of r is connected. Unlike Active, it does not count the lease of a killed relay.
func Connected(ctx context.Context, conn *pgx.Conn, r *Reader) bool {
	users, _ := slot.KnownUsers(ctx, conn, r.Name)
	return r.Active && len(users) > 0
}

// lags reports whether r is known to have unpublished events from before the start of next.
func (r *Reader) lags(ctx context.Context, conn *pgx.Conn, next *Reader) bool {
	if r.Polls() {
		rows, _ := Unpublished(ctx, conn, r.Name, next.StartXID, 1)
		return rows > 0
	}
	if r.LSN >= next.StartLSN {
		return false
	}
	changes, _, _ := slot.PeekChanges(ctx, conn, slot.ChangesOptions{
		Slot: r.Name, Publication: catalog.MarkedName(r.Publication), From: r.LSN, To: next.StartLSN, Wait: 5 * time.Second,
	})
	return len(changes) > 0
}

// countUnpublishedSQL counts up to $3 rows of the transactions before $2 that are not visible in snapshot $1.
const countUnpublishedSQL = `
select count(*) from (
  select from %[1]s where tx >= pg_snapshot_xmax($1::pg_snapshot) and tx < $2::xid8
  union all
  select from %[1]s where tx = any (array(select id from pg_snapshot_xip($1::pg_snapshot) id where id < $2::xid8))
  limit $3::bigint) unpublished`

// Unpublished counts the committed rows that a cursor has not passed, of the transactions older than the id before.
// It stops counting at most.
func Unpublished(ctx context.Context, conn *pgx.Conn, cursor, before string, most int64) (rows int64, err error) {
	c, err := checkpoint.ReadCursor(ctx, conn, cursor)
	if err != nil {
		return 0, err
	}
	if c == nil || c.Published == "" {
		return 0, fmt.Errorf("cursor %q does not exist, or was created in another database", cursor)
	}
	t, err := catalog.ParseTable(c.Outbox)
	if err != nil {
		return 0, err
	}
	table := pg.QuoteQualified(t.Schema, t.Name)
	err = pg.InTransaction(ctx, conn, func() error {
		if err := errors.Join(pg.MayRead(ctx, conn, table), pg.Set(ctx, conn, "row_security", "off")); err != nil {
			return err
		}
		if _, err := conn.Exec(ctx, pg.PreferIndexScans); err != nil {
			return err
		}
		return conn.QueryRow(ctx, fmt.Sprintf(countUnpublishedSQL, table), c.Published, before, most).Scan(&rows)
	})
	return rows, err
}
