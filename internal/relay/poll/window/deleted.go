package window

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/scan"
)

const (
	// publishedLeftSQL reports whether the last published row is left. If its number is unknown, any published row counts.
	publishedLeftSQL = `select coalesce(min({number}) <= {high}, false) from {table} where {number} >= {row}`
	unreadSQL        = `select count(*) from {table} where {number} > {base} and {number} <= {last}
   and ({number} > {high} or not pg_visible_in_snapshot(tx, {read}))`
	// olderLeftSQL reports whether a row from before the stop has a number that the sequence has yet to reach.
	olderLeftSQL = `select exists (select from {table} where {number} > {last} and pg_visible_in_snapshot(tx, {read}))`
	// filesSQL returns a number that changes when the table or a partition is truncated or rewritten, but not when a
	// partition is created. It locks no table.
	filesSQL = `
with recursive tree (relid) as (select $1::bigint::oid union all select inhrelid from pg_inherits join tree on inhparent = relid)
select coalesce(sum((select relfilenode::bigint from pg_class where oid = relid and relfilenode <> oid)), 0)::bigint from tree`
)

// deletionWatch notices rows that were deleted before the reader saw them. It takes three signs between two checks:
// the sequence gave numbers that no row has or can still get, others than walpost have deleted rows or truncated the table,
// and the last published row is deleted. A rollback explains the first, and a purge by age the second while that row remains.
type deletionWatch struct {
	checkedAt time.Time
	known     bool  // base and deleted are set
	base      int64 // the numbers up to this one are accounted for
	high      int64 // the highest number that was read, or base
	lastRow   int64 // the highest number that was read; 0: unknown
	seen      int64 // the rows above base that were read
	deleted   int64 // the count of deleted rows that belongs to base
	files     int64 // the result of filesSQL that belongs to base
	caughtUp  bool  // the last query found no new row
	resumed   bool  // base and files are those of an earlier session

	suspect *suspect
	// The server counts a deletion late. So the numbers up to lateUpTo, which an empty table lacks, stay
	// unaccounted for until lateUntil, or until a row is read.
	lateUpTo  int64
	lateUntil time.Time
}

// suspect is a range of numbers with all signs of a loss, while open transactions may still have its rows.
type suspect struct {
	last    int64
	writers []string
}

// resume continues from a stored tally, which may be nil. The numbers up to published were passed since it was stored.
func (d *deletionWatch) resume(tally *cursor.Tally, published int64) {
	if tally != nil {
		d.known = true
		d.resumed = true
		d.deleted = tally.Deleted
		d.files = tally.Files
		d.lastRow = tally.LastRow
		d.accountFor(max(tally.Number, published))
	}
}

// tally returns what the cursor stores once every row that was read is published, or nil.
func (d *deletionWatch) tally() *cursor.Tally {
	switch {
	case !d.known:
		return nil
	case d.suspect != nil:
		return &cursor.Tally{Number: d.base, Deleted: d.deleted, Files: d.files, LastRow: d.lastRow}
	}
	return &cursor.Tally{Number: d.high, Deleted: d.deleted, Files: d.files, LastRow: d.lastRow}
}

// accountFor excludes the numbers up to last from later checks.
func (d *deletionWatch) accountFor(last int64) {
	if d.lastRow > last { // that row was read but not published, or the sequence was restarted
		d.lastRow = 0
	}
	d.base = last
	d.high = last
	d.seen = 0
	d.suspect = nil
	d.lateUntil = time.Time{}
}

// noteRead counts a row that the reader hands over.
func (d *deletionWatch) noteRead(number int64) {
	if !d.lateUntil.IsZero() {
		d.accountFor(d.lateUpTo)
	}
	if number > d.base && (d.suspect == nil || number <= d.suspect.last) {
		d.seen++
	}
	d.high = max(d.high, number)
	d.lastRow = max(d.lastRow, number)
}

// noteLastRow passes the last row's number to the cursor's next write. A busy reader rarely stores a whole tally.
func (r *Reader) noteLastRow() {
	if stored := r.Cursor.Tally.Load(); stored != nil {
		next := *stored
		next.LastRow = r.deletions.lastRow
		r.Cursor.Tally.Store(&next)
	}
}

// watchDeletions runs the check if it is due. A failure never stops the stream, unless it has broken the connection.
func (r *Reader) watchDeletions(ctx context.Context) {
	d := &r.deletions
	if r.OnDeleted != nil && time.Since(d.checkedAt) >= r.DeletionInterval {
		if err := r.Scanner.Inspect(ctx, func(conn *pgx.Conn) error { return r.checkDeletions(ctx, conn) }); err != nil {
			r.Log.Debug("cannot check for deleted rows", zap.Error(err))
		}
		d.checkedAt = time.Now()
	}
	d.caughtUp = false
}

// checkDeletions looks for the three signs, and accounts for the numbers that show none.
func (r *Reader) checkDeletions(ctx context.Context, conn *pgx.Conn) error {
	d := &r.deletions
	last, err := r.table.Sequence.LastValue(ctx, conn, d.high)
	if err != nil {
		return err
	}
	count, err := checkpoint.DeletedFromPolled(ctx, conn, r.Cursor.Name, r.table.OID)
	if err != nil {
		return err
	}
	if count.Lately { // cleanup's ledger is ahead of the server's count
		count.Rows = max(count.Rows, d.deleted)
	}
	var files int64 // PostgreSQL does not count the rows that TRUNCATE removes
	err = conn.QueryRow(ctx, filesSQL, int64(r.table.OID)).Scan(&files)
	if err != nil {
		return pg.Describe(err)
	}
	if !d.known {
		d.resume(&cursor.Tally{Number: last, Deleted: count.Rows, Files: files}, last)
		d.resumed = false
		r.Cursor.Tally.Store(d.tally())
		return nil
	}
	if d.resumed && files != d.files {
		if restarted, err := r.reportRestart(ctx, conn); err != nil {
			return err
		} else if restarted {
			last = d.base
		}
	}
	d.resumed = false
	emptied := false
	if d.suspect == nil && last-d.base > d.seen {
		var left bool
		if err := conn.QueryRow(ctx, r.table.SQL(publishedLeftSQL, scan.Args{"row": d.lastRow, "high": d.high})).Scan(&left); err != nil {
			return pg.Describe(err)
		}
		emptied = !left
	}
	rose := count.Rows > d.deleted || count.Rows < d.deleted && count.Rows > 0 // a reset of the statistics lowers the count
	switch {
	case d.suspect != nil || emptied && (rose || files != d.files):
		if settled, err := r.judgeSuspect(ctx, conn, last); !settled {
			return err
		}
	case !d.caughtUp:
		d.accountFor(d.high)
	case !emptied:
		d.accountFor(last)
	case d.lateUntil.IsZero():
		d.accountFor(d.high)
		d.lateUpTo = last
		d.lateUntil = time.Now().Add(checkpoint.CountedWithin)
	case time.Now().After(d.lateUntil):
		d.accountFor(d.lateUpTo)
	}
	d.deleted = count.Rows
	d.files = files
	return nil
}

// reportRestart reports a loss if the table was emptied and its sequence restarted, as by TRUNCATE ... RESTART IDENTITY.
// The sequence then no longer shows the numbers of unread rows. The table's files must have changed since the last session.
func (r *Reader) reportRestart(ctx context.Context, conn *pgx.Conn) (restarted bool, err error) {
	d := &r.deletions
	last, err := r.table.Sequence.LastDrawn(ctx, conn, d.base)
	if err != nil || last >= d.base {
		return false, err
	}
	var left bool // the table was only rewritten
	args := scan.Args{"last": last, "read": r.current.End.Snapshot.SQL()}
	if err := conn.QueryRow(ctx, r.table.SQL(olderLeftSQL, args)).Scan(&left); err != nil {
		return false, pg.Describe(err)
	}
	if left {
		return false, nil
	}
	r.OnDeleted(scan.Loss{First: d.base + 1, Restarted: true, Position: r.next})
	d.accountFor(last)
	return true, nil
}

// judgeSuspect reports the numbers up to last that have no row. It waits for the transactions that had drawn a number
// when the suspicion arose, and reports whether they have ended.
func (r *Reader) judgeSuspect(ctx context.Context, conn *pgx.Conn, last int64) (settled bool, err error) {
	d := &r.deletions
	writers, err := r.table.Sequence.Writers(ctx, conn)
	if err != nil {
		return false, err
	}
	if d.suspect == nil {
		d.suspect = &suspect{last: last, writers: writers}
		d.lateUntil = time.Time{}
	}
	mayHaveRows := func(writer string) bool { return writer == scan.Prepared || slices.Contains(d.suspect.writers, writer) }
	if slices.ContainsFunc(writers, mayHaveRows) {
		return false, nil
	}
	var unread int64
	args := scan.Args{"base": d.base, "high": d.high, "last": d.suspect.last, "read": r.current.End.Snapshot.SQL()}
	if err := conn.QueryRow(ctx, r.table.SQL(unreadSQL, args)).Scan(&unread); err != nil {
		return false, pg.Describe(err)
	}
	if missing := d.suspect.last - d.base - d.seen - unread; missing > 0 {
		r.OnDeleted(scan.Loss{First: d.base + 1, Last: d.suspect.last, Missing: missing, Position: r.next})
	}
	d.accountFor(max(d.high, d.suspect.last))
	return true, nil
}
