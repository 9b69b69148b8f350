package slot

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Kept says what is known of rows that were deleted from a table.
type Kept struct {
	// Older says that there are rows from before WrittenSince: transaction ids mean
	// something.
	Older bool
	// All says that everything that was written since is still there.
	All bool
	// Sampled says that this was told by rows that were published last, under their own
	// transaction ids.
	Sampled bool
	// Counted says that All was told of a table by what the server has counted: nothing else is
	// known of it.
	Counted bool
	// Whole says that the table was never truncated, and has all but what the server has counted
	// as deleted.
	Whole bool
	// Emptied says that one of several tables may have been truncated. What is found of the others proves nothing
	// of it.
	Emptied bool
	// Reloaded says that a table may have been truncated, and has no row under its transaction id of before. Old rows
	// in it prove nothing: they may have been written again, without the newer ones.
	Reloaded bool
}

// nearSQL looks for the rows of a transaction. One with savepoints has written them under
// ids that come soon after its own.
const nearSQL = ` where age(xmin) <= age($1::text::xid) and age(xmin) >= age($1::text::xid) - 64)`

// untouchedSQL says whether no row was ever deleted from a table: the server counted
// none, which it does late and forgets in a crash, so that the caller has to look whether it
// still knows; there are no holes between the rows, and the table is in its first file. Rows are missing in between also after an insert
// that failed; then the answer is no, too.
const untouchedSQL = `
select coalesce(pg_stat_get_tuples_deleted($1::bigint::oid) = 0, false) and pg_relation_filenode($1::bigint::oid) = $1::bigint::oid
       and (select coalesce(sum(rows) = sum(last) and count(*) = max(block) + 1, pg_relation_size($1::bigint::oid) = 0, false)
              from (select (ctid::text::point)[0] as block, count(*) as rows, max((ctid::text::point)[1]) as last from `

var wholeSQL = "select " + pg.NeverTruncated("$1::bigint::oid")

const aboveSQL = `
select n.nspname, c.relname from pg_class c join pg_namespace n on n.oid = c.relnamespace
 where c.oid = pg_partition_root(to_regclass($1)) and c.oid <> to_regclass($1)`

// Above returns the topmost partitioned table above a partition, or "" if the table is no partition.
func (s *Snapshot) Above(ctx context.Context, table string) (string, error) {
	var above Table
	err := s.conn.QueryRow(ctx, aboveSQL, table).Scan(&above.Schema, &above.Name)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	if err != nil {
		return "", describe("look up the parent table of "+table, err)
	}
	return above.String(), nil
}

const existsSQL = `
select coalesce((select oid::regclass::text from pg_class where oid = case when $1::text::bigint = 0 then to_regclass($2)::oid else $1::text::bigint::oid end), '')`

// writtenWithin is how long the stream waits for a table that is not read, or with an operator, for a lock of it.
const writtenWithin = 5 * time.Second

// writtenAsked is how long the stream waits for the rows of such a table when an operator has asked. New events wait, and
// the slot keeps their WAL.
const writtenAsked = 5 * time.Minute

// Written reports whether a table has rows written since WrittenSince. If that is not known, as without the
// privilege or after a timeout, nothing more can be read from this snapshot.
func (s *Snapshot) Written(ctx context.Context, oid, name string, asked bool) (written, known bool, err error) {
	var table string
	if err = s.conn.QueryRow(ctx, existsSQL, oid, name).Scan(&table); err == nil && table != "" {
		if err := pg.MayRead(ctx, s.conn, table); pg.IsNotPlain(err) {
			return false, false, nil
		} else if err != nil {
			return false, false, err
		}
		within := writtenWithin
		if asked {
			within = writtenAsked
			err = pg.WithTimeout(ctx, s.conn, writtenWithin, func() error {
				_, err := s.conn.Exec(ctx, "select from "+table+" limit 0") // it keeps the lock
				return err
			})
		}
		find, since := "select exists (select from "+table, []any(nil)
		if s.opt.WrittenSince != "" {
			find, since = find+" where "+pg.WrittenSince("$1::xid8"), []any{s.opt.WrittenSince}
		}
		if err == nil {
			err = pg.WithTimeout(ctx, s.conn, within, func() error { return s.conn.QueryRow(ctx, find+")", since...).Scan(&written) })
		}
	}
	if state := pg.SQLState(err); state == pgerrcode.InsufficientPrivilege || state == pgerrcode.QueryCanceled {
		return false, false, nil
	}
	if err != nil {
		return false, false, describe("check for rows of "+name, err)
	}
	return written, true, nil
}

// Kept says whether a table still has what was written since WrittenSince. Outboxes are
// cleaned from their old end. So while the rows are there that were published last before
// that, nothing newer was deleted, and when they are gone, some were; recent names their
// transactions, as "xid schema.table". Of a table that has none any older row is taken for a
// sign, because nothing was published from it lately. Without that, only a table has all from
// which nothing was ever deleted.
//
// In a table that came from a dump these transactions mean nothing, so an older row has to
// show that it did not; same says that this is known.
//
// Deprecated: it infers too much from statistics and row positions. Use Anchor.
func (s *Snapshot) Kept(ctx context.Context, def *Definition, recent []string, same bool) (k Kept, err error) {
	if s.opt.WrittenSince != "" {
		k.Older, _, err = s.checkIDs(ctx, def)
	}
	if xid, found := stored.LastTransaction(recent, def.String()); found && err == nil && (k.Older || same) {
		err = s.conn.QueryRow(ctx, "select pg_relation_filenode($2::bigint::oid) is not distinct from $2::bigint::oid, exists (select from "+def.from()+nearSQL,
			xid, int64(def.OID)).Scan(&k.Sampled, &k.All)
	}
	k.Older = k.Older || same && k.Sampled
	if !k.Sampled {
		k.All = k.Older // nothing was published from it lately
	}
	if err == nil && !k.Sampled && !k.All && !def.Partitioned {
		_, err = pg.Inquire(ctx, s.conn, untouchedSQL, func(sql string) error {
			return s.conn.QueryRow(ctx, sql+def.from()+" group by 1) b)", int64(def.OID)).Scan(&k.All)
		})
		k.Counted = k.All
	}
	if err == nil && !def.Partitioned {
		err = s.conn.QueryRow(ctx, wholeSQL, int64(def.OID)).Scan(&k.Whole)
		k.Reloaded = !k.Whole && !k.All
	}
	if err != nil {
		return k, describe("check for deleted rows of "+def.String(), err)
	}
	return k, nil
}
