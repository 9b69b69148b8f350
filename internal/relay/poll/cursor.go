package poll

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/position"
	"github.com/walpost/walpost/slot/catalog"
)

const systemIDSQL = `select coalesce(system_identifier::text, 'unknown') from pg_control_system()`

// storedCursor is a cursor's row, as read without its lease.
type storedCursor struct {
	outbox, markColumn string
	systemID           string
	sameDatabase       bool
	owner              string
	leased             bool // the owner has not released the lease
	done               cursor.Edge
	newest             cursor.Snapshot
	firstFound         *time.Time // when a relay found the first unpublished row, if it has
	foreignXIDs        bool
}

// cursorSQL also detects the transaction ids of another server. The system identifier is not enough, since a physical
// copy that logical replication then feeds keeps it. But on its own server, the row's writer is younger than the
// stored snapshot. Only the transaction that created the row may have begun earlier.
const cursorSQL = `
select outbox, mark_column, system_identifier, database_oid = (select oid from pg_database where datname = current_database()),
       owner, isfinite(lease_until), done_snapshot::text, done_at, s::text, window_at[1],
       s::text <> $2 and (pg_snapshot_xmax(s) > pg_snapshot_xmax(pg_current_snapshot()) or
         (c.xmin::text::bigint - (case when epoch = 0 then pg_snapshot_xmin(s) else pg_snapshot_xmax(s) end)::text::bigint)
         & 4294967295 >= 2147483648)
  from walpost.poll_cursor c, coalesce(window_end[cardinality(window_end)], done_snapshot) s where source = $1`

func readCursor(ctx context.Context, conn *pgx.Conn, name string) (c storedCursor, err error) {
	err = conn.QueryRow(ctx, cursorSQL, name, string(cursor.Origin)).Scan(&c.outbox, &c.markColumn, &c.systemID, &c.sameDatabase,
		&c.owner, &c.leased, &c.done.Snapshot, &c.done.At, &c.newest, &c.firstFound, &c.foreignXIDs)
	return c, err
}

// SystemID returns the cluster's system identifier, or "unknown" if the server refuses the query.
func SystemID(ctx context.Context, conn *pgx.Conn) (id string, err error) {
	err = pg.InquireRow(ctx, conn, systemIDSQL).Scan(&id)
	return id, err
}

// Missing returns the error for a cursor that does not exist, or exists with another number of shares.
func Missing(ctx context.Context, conn *pgx.Conn, name string) error {
	base, _, of := checkpoint.ShareOf(name)
	all, _ := checkpoint.Cursors(ctx, conn) // they only make the hint better
	for _, other := range all {
		if same, _, was := checkpoint.ShareOf(other); same == base && was != of {
			return otherNumber(name, other)
		}
	}
	return &problem.Error{
		Kind: catalog.ErrTable,
		Text: fmt.Sprintf("there is no cursor %q in walpost.poll_cursor", name),
		Fix:  problem.Do("run %q to create it", walpost.InitPoll),
	}
}

// Renamed returns an error unless the cursor's table, which was called outbox, has been renamed to table.
func Renamed(ctx context.Context, conn *pgx.Conn, name, outbox string, table catalog.Table) error {
	was, err := catalog.ParseTable(outbox)
	if err != nil {
		return err
	}
	if now, err := catalog.NameNow(ctx, conn, was); err != nil || now == table {
		return err
	}
	return &problem.Error{
		Kind: catalog.ErrUnfit, Text: fmt.Sprintf("cursor %q is for table %s", name, outbox),
		Fix: problem.Do("use --table %s", shell.Quote(outbox)).
			Or("if that table was renamed to %s: %s; for another table, create a separate cursor with %q",
				table, RenameSQL(name, table), walpost.InitPoll.And(walpost.InitSlot)),
	}
}

// RenameSQL gives a cursor the new name of its table.
func RenameSQL(name string, table catalog.Table) string {
	return "update walpost.poll_cursor set outbox = " + pg.QuoteLiteral(table.String()) + " where source = " + pg.QuoteLiteral(name)
}

const createSQL = `with made as (
insert into walpost.poll_cursor (source, outbox, mark_column, system_identifier, database_oid, done_snapshot, position)
select %s, %s, %s, %s, oid, %s,
       1 + (select coalesce(max(lsn - '0/0') + %d, 0) from walpost.checkpoint where slot = %[1]s and lsn > '0/0')
  from pg_database where datname = current_database()
on conflict do nothing returning *),
`

// CreateSQL returns the statement that creates a missing cursor. checkpoint.BeginSQL must follow it.
//
// If a checkpoint shows that the cursor existed before, the rows that were waiting become a gap (I9); the relay records
// that gap if the checkpoint is another server's. The new positions are far from the old ones, which quarantined events
// keep.
func CreateSQL(name string, table catalog.Table, marks, systemID string) string {
	start := "pg_current_snapshot()"
	if marks != "" {
		start = cursor.Origin.SQL() + "::pg_snapshot"
	}
	return fmt.Sprintf(createSQL, pg.QuoteLiteral(name), pg.QuoteLiteral(table.String()), pg.QuoteLiteral(marks),
		systemID, start, position.Gap) + checkpoint.AnewSQL()
}
