package poll

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

const (
	waitingSQL = `select count(*), min(started) from (select {written} as started from {pending} limit {limit}) r`

	checksumSQL = `encode(sha256(convert_to((to_jsonb(w.*) - {mark_name})::text, getdatabaseencoding())), 'hex')`
	newestSQL   = `select array_agg(w.{number}::bigint), array_agg(` + checksumSQL + `)
  from (select * from {pending} order by w.{number} desc limit {limit}) w`
	lackingSQL = `select count(*), coalesce(max(n), 0) from (select * from unnest($1::bigint[], $2::text[])
  except select w.{number}, ` + checksumSQL + ` from {table} w where w.{number} = any ($1::bigint[])) lacking (n)`
)

// unpublished describes the rows that a cursor has not passed.
type unpublished struct {
	scan.Pending
	storedCursor
	table *scan.Table
}

func findUnpublished(ctx context.Context, conn *pgx.Conn, name string, table catalog.Table, roles FindRoles) (unpublished, error) {
	c, err := readCursor(ctx, conn, name)
	if err != nil {
		return unpublished{}, pg.Describe(err)
	}
	if c.foreignXIDs {
		return unpublished{}, foreignXIDsError(name, c.done.At)
	}
	r, t, err := newReader(ctx, conn, Options{Cursor: name, Table: table, Marks: c.markColumn, Roles: roles})
	if err != nil {
		return unpublished{}, err
	}
	return unpublished{r.Pending(c.done.Snapshot, c.newest), c, t}, nil
}

// Waiting counts the rows that a cursor has not passed, up to limit. It also returns when the oldest was written, or
// else when a relay found it or published its predecessor, or else zero. Only a share needs roles.
func Waiting(ctx context.Context, conn *pgx.Conn, name string, table catalog.Table, roles FindRoles, limit int) (rows int, since time.Time, err error) {
	u, err := findUnpublished(ctx, conn, name, table, roles)
	if err != nil {
		return 0, since, err
	}
	if err := u.table.CheckOrder(ctx, conn, u.Pending); err != nil {
		return 0, since, err
	}
	args := scan.Args{"written": "null::timestamptz", "pending": u.From, "limit": limit}
	if u.table.Written != "" {
		args["written"] = tablescan.Finite(pg.QuoteIdent(u.table.Written))
	}
	var oldest *time.Time
	err = pg.InTransaction(ctx, conn, func() error {
		if _, err := conn.Exec(ctx, u.table.Tracking.Planner); err != nil {
			return err
		}
		return conn.QueryRow(ctx, u.table.SQL(waitingSQL, args)).Scan(&rows, &oldest)
	})
	if err != nil {
		return 0, since, pg.Describe(err)
	}
	if known := cmp.Or(oldest, u.firstFound); known != nil && rows > 0 {
		since = *known
	}
	return rows, since, nil
}

// OnlyThere counts the newest rows that wait on an old primary and that this server lacks, and returns their highest number.
// Both servers assign the same numbers and transaction ids, so it compares the content. If here is nil, all rows count.
func OnlyThere(ctx context.Context, there, here *pgx.Conn, name string, table catalog.Table, roles FindRoles) (rows int, highest int64, err error) {
	u, err := findUnpublished(ctx, there, name, table, roles)
	if err != nil {
		return 0, 0, err
	}
	args := scan.Args{"mark_name": pg.QuoteLiteral(u.markColumn), "pending": u.From, "limit": scan.PageRows}
	var numbers []int64
	var checksums []string
	err = there.QueryRow(ctx, u.table.SQL(newestSQL, args)).Scan(&numbers, &checksums)
	if err == nil && len(numbers) > 0 {
		if here == nil {
			return len(numbers), slices.Max(numbers), nil
		}
		err = here.QueryRow(ctx, u.table.SQL(lackingSQL, args), numbers, checksums).Scan(&rows, &highest)
	}
	if err != nil {
		return 0, 0, pg.Describe(err)
	}
	return rows, highest, nil
}
