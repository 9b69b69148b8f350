package drill

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot/catalog"
)

// This file has all that differs between a drill with a slot and one that polls.

// cursorSuffix ends the name of a cursor, as in the configuration.
const cursorSuffix = ".poll"

// source is the name of the drill's slot or cursor.
func (a *arena) source() string {
	if a.opt.Polls {
		return a.name + cursorSuffix
	}
	return a.name
}

// makeSource makes publication and slot, or the cursor.
func (a *arena) makeSource(ctx context.Context) error {
	opt := setup.Desired{Slot: a.source(), Publication: a.name, Tables: []catalog.Table{{Schema: a.name, Name: "outbox_events"}}, Wait: 20 * time.Second}
	if !a.opt.Polls {
		_, err := setup.Install(ctx, a.opt.Conn, opt)
		return err
	}
	usable, err := mayDeleteCursors(ctx, a.conn)
	if err != nil {
		return err
	}
	if !usable { // the drill could not remove what it makes
		return &problem.Error{
			Text: "a polling drill needs the table walpost.poll_cursor and the DELETE privilege on it",
			Fix:  problem.Do("%q creates it; run the drill with the role that ran init", walpost.InitPoll),
		}
	}
	opt.Source = setup.Window
	_, err = setup.Install(ctx, a.opt.Conn, opt)
	return err
}

func mayDeleteCursors(ctx context.Context, conn *pgx.Conn) (may bool, err error) {
	err = conn.QueryRow(ctx, `select exists (select from pg_class c join pg_namespace n on n.oid = c.relnamespace
		where nspname = 'walpost' and relname = 'poll_cursor' and has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'delete'))`).Scan(&may)
	return may, err
}

// dropCursor deletes the cursor of the drill of that name, if it has one.
func dropCursor(ctx context.Context, conn *pgx.Conn, name string) error {
	may, err := mayDeleteCursors(ctx, conn)
	if may {
		_, err = conn.Exec(ctx, "delete from walpost.poll_cursor where source = $1", name+cursorSuffix)
	}
	return err
}

// endLease saves the next relay the wait for the lease of one that was killed.
func (a *arena) endLease(ctx context.Context) error {
	if !a.opt.Polls {
		return nil
	}
	_, err := a.conn.Exec(ctx, "update walpost.poll_cursor set lease_until = now() where source = $1", a.source())
	return err
}

// movesOn waits until the slot or cursor has passed all that is committed, and reports whether it has.
func (a *arena) movesOn(ctx context.Context, r *Report) error {
	what, endSQL := "slot", "select pg_current_wal_insert_lsn()::text"
	passedSQL := "select confirmed_flush_lsn >= $2::pg_lsn from pg_replication_slots where slot_name = $1"
	if a.opt.Polls {
		what, endSQL = "cursor", "select tx::text from "+a.table("outbox_events")+" order by seq desc limit 1"
		passedSQL = "select pg_visible_in_snapshot($2::text::xid8, done_snapshot) from walpost.poll_cursor where source = $1"
	}
	var end string
	if err := a.conn.QueryRow(ctx, endSQL).Scan(&end); err != nil {
		return err
	}
	passed, err := a.await(ctx, a.opt.patience, func() (passed bool, err error) {
		err = a.conn.QueryRow(ctx, passedSQL, a.source(), end).Scan(&passed)
		return passed, err
	})
	if err == nil {
		r.equal("the "+what+" advances", true, passed)
	}
	return err
}
