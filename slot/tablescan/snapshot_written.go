package tablescan

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

const aboveSQL = `
select n.nspname, c.relname from pg_class c join pg_namespace n on n.oid = c.relnamespace
 where c.oid = pg_partition_root(to_regclass($1)) and c.oid <> to_regclass($1)`

// Above returns the topmost partitioned table above a partition, or "" if the table is no partition.
func (s *Snapshot) Above(ctx context.Context, table string) (string, error) {
	var above catalog.Table
	err := s.conn.QueryRow(ctx, aboveSQL, table).Scan(&above.Schema, &above.Name)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	if err != nil {
		return "", catalog.Describe("look up the parent table of "+table, err)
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
		return false, false, catalog.Describe("check for rows of "+name, err)
	}
	return written, true, nil
}
