package poll

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/slot"
)

const (
	progressSQL = `select done_snapshot::text, coalesce(window_end[cardinality(window_end)], done_snapshot)::text,
       mark_column, done_at, window_at[1], ` + strangeSQL + ` from walpost.poll_cursor c where source = $1`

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
	table      *scan.Table
	markColumn string
	found      *time.Time // when a relay found the first of them, if it has
}

func findUnpublished(ctx context.Context, conn *pgx.Conn, name string, table slot.Table, key Key) (u unpublished, err error) {
	var done, newest cursor.Snapshot
	var doneAt time.Time
	var foreign bool
	if err := conn.QueryRow(ctx, progressSQL, name).Scan(&done, &newest, &u.markColumn, &doneAt, &u.found, &foreign); err != nil {
		return u, pg.Describe(err)
	}
	if foreign {
		return u, stranger(name, doneAt)
	}
	r, t, err := newReader(ctx, conn, Options{Cursor: name, Table: table, Marks: u.markColumn, Key: key})
	if err != nil {
		return u, err
	}
	u.table = t
	u.Pending = r.Pending(done, newest)
	return u, nil
}

// Waiting counts the rows that a cursor has not passed, up to limit. It also returns when the oldest was written, or
// else when a relay found it or published its predecessor, or else zero. Only a share needs key.
func Waiting(ctx context.Context, conn *pgx.Conn, name string, table slot.Table, key Key, limit int) (rows int, since time.Time, err error) {
	u, err := findUnpublished(ctx, conn, name, table, key)
	if err != nil {
		return 0, since, err
	}
	if err := u.table.CheckOrder(ctx, conn, u.Pending); err != nil {
		return 0, since, err
	}
	args := scan.Args{"written": "null::timestamptz", "pending": u.From, "limit": limit}
	if u.table.Written != "" {
		args["written"] = slot.Finite(pg.QuoteIdent(u.table.Written))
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
	if known := cmp.Or(oldest, u.found); known != nil && rows > 0 {
		since = *known
	}
	return rows, since, nil
}

// OnlyThere counts the newest rows that wait on an old primary and that this server lacks, and returns their highest number.
// Both servers assign the same numbers and transaction ids, so it compares the content. If here is nil, all rows count.
func OnlyThere(ctx context.Context, there, here *pgx.Conn, name string, table slot.Table, key Key) (rows int, highest int64, err error) {
	u, err := findUnpublished(ctx, there, name, table, key)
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
