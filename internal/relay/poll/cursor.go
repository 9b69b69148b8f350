package poll

import (
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/position"
	"github.com/walpost/walpost/slot"
)

const systemIDSQL = `select coalesce(system_identifier::text, 'unknown') from pg_control_system()`

const findSQL = `
select outbox, mark_column, system_identifier, database_oid = (select oid from pg_database where datname = current_database()), owner, isfinite(lease_until), done_at, ` + strangeSQL + `
  from walpost.poll_cursor c where source = $1`

// strangeSQL says that a cursor's transaction ids are those of another server: a physical copy that logical replication has fed
// since has the same system identifier. Here the cursor is written by a transaction that is younger than what the cursor
// says, but for the one that made it, which may have begun before.
const strangeSQL = `(select s::text <> '` + string(cursor.Origin) + `' and (pg_snapshot_xmax(s) > pg_snapshot_xmax(pg_current_snapshot()) or
  (c.xmin::text::bigint - (case when c.epoch = 0 then pg_snapshot_xmin(s) else pg_snapshot_xmax(s) end)::text::bigint) & 4294967295 >= 2147483648)
  from (select coalesce(c.window_end[cardinality(c.window_end)], c.done_snapshot) as s) newest)`

// SystemID names the database cluster. Where the server refuses to say, it is unknown.
func SystemID(ctx context.Context, conn *pgx.Conn) (id string, err error) {
	err = pg.InquireRow(ctx, conn, systemIDSQL).Scan(&id)
	return id, err
}

// Missing says that the cursor is not there, or that it was made with another number of shares.
func Missing(ctx context.Context, conn *pgx.Conn, name string) error {
	base, _, of := checkpoint.ShareOf(name)
	all, _ := checkpoint.Cursors(ctx, conn) // they only make the hint better
	for _, other := range all {
		if same, _, was := checkpoint.ShareOf(other); same == base && was != of {
			return otherNumber(name, other)
		}
	}
	return &slot.Error{
		Kind: slot.ErrTable,
		Text: fmt.Sprintf("there is no cursor %q in walpost.poll_cursor", name),
		Fix:  problem.Do("run %q to create it", walpost.InitPoll),
	}
}

// Renamed is an error, unless the table of a cursor is this one, and has another name now.
func Renamed(ctx context.Context, conn *pgx.Conn, name, outbox string, table slot.Table) error {
	was, err := slot.ParseTable(outbox)
	if err != nil {
		return err
	}
	if now, err := slot.NameNow(ctx, conn, was); err != nil || now == table {
		return err
	}
	return &slot.Error{
		Kind: slot.ErrUnfit, Text: fmt.Sprintf("cursor %q is for table %s", name, outbox),
		Fix: problem.Do("use --table %s", shell.Quote(outbox)).
			Or("if that table was renamed to %s: %s; for another table, create a separate cursor with %q",
				table, RenameSQL(name, table), walpost.InitPoll.And(walpost.InitSlot)),
	}
}

// RenameSQL gives a cursor the new name of its table.
func RenameSQL(name string, table slot.Table) string {
	return "update walpost.poll_cursor set outbox = " + pg.QuoteLiteral(table.String()) + " where source = " + pg.QuoteLiteral(name)
}

// CreateSQL makes the cursor of a table, which begins now: what is committed from here on is
// published. It leaves one alone that is there. After one that was deleted it keeps its distance: events
// in quarantine have their positions. It begins at no position that a relay can have confirmed last, which would
// count as one that no operator has moved: those are 5 modulo 8.
//
// A checkpoint of that name tells that there was a cursor before. What waited for that one is not published: that is a
// gap (I9). Then the checkpoint goes on where the new cursor begins. One of another server is left to the relay,
// which notes the gap. So checkpoint.BeginSQL comes after this.
func CreateSQL(name string, table slot.Table, marks, systemID string) string {
	begins := "pg_current_snapshot()"
	if marks != "" {
		begins = pg.QuoteLiteral(string(cursor.Origin)) + "::pg_snapshot" // the marks tell
	}
	return "with made as (\ninsert into walpost.poll_cursor (source, outbox, mark_column, system_identifier, database_oid, done_snapshot, position)\n" +
		"select " + pg.QuoteLiteral(name) + ", " + pg.QuoteLiteral(table.String()) + ", " + pg.QuoteLiteral(marks) + ", " + systemID + ", oid, " + begins + ",\n" +
		"       1 + (select coalesce(trunc(max(lsn - '0/0') / 8) * 8 + " + strconv.Itoa(position.Gap) + ", 0) from walpost.checkpoint where slot = " + pg.QuoteLiteral(name) + " and lsn > '0/0')\n" +
		"  from pg_database where datname = current_database()\non conflict do nothing returning *),\n" + checkpoint.AnewSQL
}
