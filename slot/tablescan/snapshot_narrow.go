package tablescan

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot/catalog"
)

// ValueDigestBytes is how much of a value ValueDigest needs.
const ValueDigestBytes = 64

// ValueDigest is a short text that stands for a value, as the server prints it; nil is NULL.
func ValueDigest(value []byte) string {
	if value == nil {
		return ""
	}
	h := fnv.New32a()
	_, _ = h.Write(value[:min(len(value), ValueDigestBytes)])
	return fmt.Sprintf("%08x", h.Sum32())
}

// Narrowing is what a gap knows of the rows before it.
type Narrowing struct {
	Rows   map[string]stored.LastRow // by table
	Copied bool                      // the table came from a dump since, or the like
	// From is when the first row was written that is wanted, if an operator has said so.
	From       time.Time
	TimeColumn string // column that tells when a row was written; empty: one that the server fills
	All        bool   // an operator wants all rows
	// CheckNewer is called if there are rows after the Numbered one, or any with All, with the time when the oldest was written, or
	// zero if that is not known. Narrow returns its error. It may be nil.
	// lacksZone is Definition.LacksZone of that time.
	CheckNewer func(oldest time.Time, lacksZone bool) error
}

// Narrowed says what is known of a table's rows.
type Narrowed byte

// The answers of Narrow.
const (
	ByID     Narrowed = iota // transaction ids tell which of them are older than the gap
	ByNumber                 // their numbers do, and Rows leaves the older ones out
	ByWord                   // an operator has said it
	Unknown                  // nothing does
)

// rewrittenSQL reports whether a table, or a partition of it, was rewritten with new transaction ids. ALTER
// TABLE makes another TOAST table then; TRUNCATE and VACUUM FULL keep it.
const rewrittenSQL = `
select exists (
  select from (select $1::bigint::oid as relid union select p.relid::oid from pg_partition_tree($1::bigint::oid) p) part
    join pg_class c on c.oid = part.relid and c.relkind = 'r'
   where pg_relation_filenode(c.oid) <> c.oid and (c.reltoastrelid = 0 or pg_relation_filenode(c.reltoastrelid) = c.reltoastrelid))`

// Narrow lets Rows leave out what is known as published where transaction ids do not tell it.
// Transaction ids are meaningless after a dump, a table rewrite or a bulk copy of rows, which is recognized by one
// transaction whose rows span more than an hour. The checkpoint's last published sequence number
// decides then, unless the sequence was restarted.
func (s *Snapshot) Narrow(ctx context.Context, def *catalog.Definition, by Narrowing) (Narrowed, error) {
	switch {
	case by.All:
		return ByWord, s.checkNewer(ctx, def, by)
	case !by.From.IsZero():
		written, err := WrittenIn(ctx, s.conn, def, by.TimeColumn)
		if err == nil {
			s.stateOf(def).narrowed = []string{pg.NotBefore(written, by.From)}
		}
		return ByWord, err
	}
	separate, copied, err := s.checkIDs(ctx, def)
	if err != nil || separate {
		return ByID, err
	}
	newIDs := by.Copied || copied || s.opt.WrittenSince == ""
	if !newIDs {
		if err := s.conn.QueryRow(ctx, rewrittenSQL, int64(def.OID)).Scan(&newIDs); err != nil {
			return ByID, catalog.Describe("check whether "+def.String()+" was rewritten", err)
		}
	}
	if !newIDs {
		return ByID, nil
	}
	if hasRows, err := s.all(def).exists(ctx); err != nil || !hasRows {
		return ByID, err
	}
	if last, known := by.Rows[def.PublishedAs().String()]; known {
		return s.narrowByNumber(ctx, def, last, by)
	}
	return Unknown, nil
}

// narrowByNumber leaves out the rows up to last, if the table still has that row and its numbers are reliable.
func (s *Snapshot) narrowByNumber(ctx context.Context, def *catalog.Definition, last stored.LastRow, by Narrowing) (Narrowed, error) {
	if found, err := newRowReader(s.conn, def, s.opt.LongRow).hasRow(ctx, last); err != nil || !found {
		return Unknown, err
	}
	k, err := lookKeys(ctx, s.conn, def)
	if err != nil {
		return Unknown, err
	}
	k.growing = last.Column
	if restarted, err := s.all(def).sequenceRestarted(ctx, k); err != nil || restarted {
		return Unknown, err
	}
	s.stateOf(def).narrowed = []string{fmt.Sprintf("%s > %d", pg.QuoteIdent(last.Column), last.Number)}
	return ByNumber, s.checkNewer(ctx, def, by)
}

// checkNewer calls by.CheckNewer if any rows are wanted.
func (s *Snapshot) checkNewer(ctx context.Context, def *catalog.Definition, by Narrowing) error {
	if by.CheckNewer == nil {
		return nil
	}
	written, err := WrittenIn(ctx, s.conn, def, by.TimeColumn)
	if err != nil && !errors.Is(err, catalog.ErrTable) {
		return err
	}
	rows, err := s.wanted(ctx, def)
	if err != nil {
		return err
	}
	span, allTimed, err := rows.span(ctx, written)
	if err != nil || span.Rows == 0 {
		return err
	}
	if !allTimed {
		return by.CheckNewer(time.Time{}, false)
	}
	return by.CheckNewer(span.First, def.LacksZone(written))
}

// hasRow reports whether the table has that row. Columns that were added or dropped since do not matter.
func (r *rowReader) hasRow(ctx context.Context, last stored.LastRow) (found bool, err error) {
	if !r.def.HasColumn(last.Column) {
		return false, nil
	}
	err = r.readAll(ctx, fmt.Sprintf("%s where %s = %d", fromClause(r.def), pg.QuoteIdent(last.Column), last.Number), func(row [][]byte, long *Long) error {
		for i, c := range r.def.Columns {
			digest, known := last.Says[c.Name]
			if known && (long == nil || !long.LeftOut[i]) && digest != ValueDigest(row[i]) {
				return nil
			}
		}
		found = true
		return nil
	})
	return found, err
}

// Former finds the tables that had an outbox table's name in the database from which a dump came. A dump changes
// OIDs, so they are recognized by the row that was published last.
func Former(ctx context.Context, conn *pgx.Conn, publication string, tables []*catalog.Definition, recent map[string]stored.LastRow, longRow int) (former []*catalog.Definition, err error) {
	for _, table := range slices.Sorted(maps.Keys(recent)) {
		last := recent[table]
		at := slices.IndexFunc(tables, func(def *catalog.Definition) bool { return def.String() == table })
		if at < 0 {
			continue
		}
		if found, err := newRowReader(conn, tables[at], longRow).hasRow(ctx, last); err != nil {
			return nil, err
		} else if found {
			continue
		}
		others, err := alike(ctx, conn, publication, tables)
		if err != nil {
			return nil, err
		}
		for _, t := range others {
			def, err := catalog.FindTable(ctx, conn, t)
			if err != nil {
				return nil, err
			}
			if def == nil {
				continue
			}
			if found, err := newRowReader(conn, def, longRow).hasRow(ctx, last); err != nil {
				return nil, err
			} else if found {
				def.Was = tables[at].Table
				former = append(former, def)
			}
		}
	}
	return former, nil
}
