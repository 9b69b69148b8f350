package slot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Numbered is a row of a table whose rows have growing numbers: all that have its number or a lower
// one are published. It is told by what it says, so that it is found again where all transaction ids
// are new, as in a table that was rewritten, or came from a dump.
type Numbered struct {
	Table  string            `json:"table"`
	Column string            `json:"column"`
	Number int64             `json:"number"`
	Says   map[string]string `json:"says"` // what Said gives of each column
}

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
	Rows   []string // each a Numbered, as JSON; others are skipped
	Copied bool     // the table came from a dump since, or the like
	// From is when the first row was written that is wanted, if an operator has said so.
	From       time.Time
	TimeColumn string // column that tells when a row was written; empty: one that the server fills
	All        bool   // an operator wants all rows
	// CheckNewer is called if there are rows after the Numbered one, or any with All, with the time when the oldest was written, or
	// zero if that is not known. Narrow returns its error. It may be nil.
	CheckNewer func(oldest time.Time) error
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

// anewSQL says whether a table, or a partition of it, was rewritten with new transaction ids. ALTER
// TABLE makes another TOAST table then; TRUNCATE and VACUUM FULL keep it.
const anewSQL = `
select exists (
  select from (select $1::bigint::oid as relid union select p.relid::oid from pg_partition_tree($1::bigint::oid) p) part
    join pg_class c on c.oid = part.relid and c.relkind = 'r'
   where pg_relation_filenode(c.oid) <> c.oid and (c.reltoastrelid = 0 or pg_relation_filenode(c.reltoastrelid) = c.reltoastrelid))`

// Narrow lets Rows leave out what is known as published where transaction ids do not tell it.
// Transaction ids are meaningless after a dump, a table rewrite or a bulk copy of rows, which is recognized by one
// transaction whose rows span more than an hour. The checkpoint's last published sequence number
// decides then, unless the sequence was restarted.
func (s *Snapshot) Narrow(ctx context.Context, def *Definition, by Narrowing) (Narrowed, error) {
	doing := "find the published rows of " + def.String()
	switch {
	case by.All:
		return ByWord, s.checkNewer(ctx, def, by)
	case !by.From.IsZero():
		written, err := WrittenIn(ctx, s.conn, def, by.TimeColumn)
		if err == nil {
			s.only(def, written+" >= "+pg.QuoteLiteral(by.From.UTC().Format("2006-01-02 15:04:05.999999+00")))
		}
		return ByWord, err
	}
	var older, any bool
	if s.opt.WrittenSince != "" {
		if err := s.conn.QueryRow(ctx, "select exists (select from "+def.from()+olderSQL, s.opt.WrittenSince).Scan(&older); err != nil {
			return ByID, describe(doing, err)
		}
	}
	copied, err := s.copied(ctx, def)
	if err != nil || older && !copied {
		return ByID, err
	}
	anew := by.Copied || copied || s.opt.WrittenSince == ""
	if !anew {
		if err := s.conn.QueryRow(ctx, anewSQL, int64(def.OID)).Scan(&anew); err != nil {
			return ByID, describe(doing, err)
		}
	}
	if anew {
		if err := s.conn.QueryRow(ctx, "select exists (select from "+def.from()+")").Scan(&any); err != nil {
			return ByID, describe(doing, err)
		}
	}
	if !any {
		return ByID, nil
	}
	for _, row := range stored.LastRows(by.Rows) {
		last := Numbered(row)
		if last.Table != def.PublishedAs().String() {
			continue
		}
		rows := newRowReader(s.conn, def)
		rows.most, rows.inside = s.opt.LongRow, true
		if there, err := rows.has(ctx, &last); err != nil || !there {
			return Unknown, err
		}
		k, err := lookKeys(ctx, s.conn, def)
		if err != nil {
			return Unknown, err
		}
		k.growing = last.Column
		if again, err := k.begunAgain(ctx, s.conn, def, ""); err != nil || again {
			return Unknown, err
		}
		s.only(def, fmt.Sprintf("%s > %d", pg.QuoteIdent(last.Column), last.Number))
		return ByNumber, s.checkNewer(ctx, def, by)
	}
	return Unknown, nil
}

func (s *Snapshot) checkNewer(ctx context.Context, def *Definition, by Narrowing) error {
	if by.CheckNewer == nil {
		return nil
	}
	written, err := WrittenIn(ctx, s.conn, def, by.TimeColumn)
	if errors.Is(err, ErrTable) {
		written = "null::timestamptz"
	} else if err != nil {
		return err
	}
	var rows, timed int64
	var oldest *time.Time
	sql := fmt.Sprintf("select count(*), count(%[1]s), min(%[1]s)::timestamptz from ", Finite(written)) + def.from() + s.where(def)
	switch err := s.conn.QueryRow(ctx, sql).Scan(&rows, &timed, &oldest); {
	case err != nil:
		return describe("check the newest rows of "+def.String(), err)
	case rows == 0:
		return nil
	case timed < rows:
		return by.CheckNewer(time.Time{})
	}
	return by.CheckNewer(*oldest)
}

// copiedSQL looks for a transaction that has written rows with times from more than an hour.
const copiedSQL = `select exists (select from %[1]s%[2]s group by xmin::text having max(%[3]s) > min(%[3]s) + interval '1 hour')`

// copied says that rows were copied into the table: they are older than their transaction ids.
func (s *Snapshot) copied(ctx context.Context, def *Definition) (copied bool, err error) {
	k, err := lookKeys(ctx, s.conn, def)
	if at := cmp.Or(k.started, k.written); err == nil && at != "" {
		if err = s.conn.QueryRow(ctx, fmt.Sprintf(copiedSQL, def.from(), s.where(def), pg.QuoteIdent(at))).Scan(&copied); err != nil {
			err = describe("check for rows of "+def.String()+" that were copied", err)
		}
	}
	return copied, err
}

// has says whether a table has the row. Columns that were added or dropped since do not matter.
func (r *rowReader) has(ctx context.Context, last *Numbered) (there bool, err error) {
	if !slices.ContainsFunc(r.def.Columns, func(c Column) bool { return c.Name == last.Column }) {
		return false, nil
	}
	err = r.all(ctx, fmt.Sprintf(" where %s = %d", pg.QuoteIdent(last.Column), last.Number), func(row [][]byte, long *Long) error {
		same := true
		for i, c := range r.def.Columns {
			said, known := last.Says[c.Name]
			same = same && (!known || long != nil && long.LeftOut[i] || said == ValueDigest(row[i]))
		}
		there = there || same
		return nil
	})
	return there, err
}

// only adds a condition to what Rows gives of a table.
func (s *Snapshot) only(def *Definition, condition string) {
	if s.conditions == nil {
		s.conditions = make(map[uint32]string)
	}
	s.conditions[def.OID] = condition
}

// where is the condition of all that Rows gives of a table.
func (s *Snapshot) where(def *Definition) string {
	terms := slices.Clone(def.uncopied)
	if s.opt.WrittenSince != "" {
		terms = append(terms, pg.WrittenSince(pg.QuoteLiteral(s.opt.WrittenSince)+"::xid8"))
	}
	if condition := s.conditions[def.OID]; condition != "" {
		terms = append(terms, condition)
	}
	if len(terms) == 0 {
		return ""
	}
	return " where " + strings.Join(terms, " and ")
}

// Former finds the tables that had the name of an outbox table in the database from which a dump
// came, where another table has it now. OIDs do not tell there; the row does that was published last.
func Former(ctx context.Context, conn *pgx.Conn, publication string, tables []*Definition, recent []string, longRow int) (former []*Definition, err error) {
	has := func(def *Definition, last *Numbered) (bool, error) {
		rows := newRowReader(conn, def)
		rows.most = longRow
		return rows.has(ctx, last)
	}
	for _, row := range stored.LastRows(recent) {
		last := Numbered(row)
		at := slices.IndexFunc(tables, func(def *Definition) bool { return def.String() == last.Table })
		if at < 0 {
			continue
		}
		if there, err := has(tables[at], &last); err != nil {
			return nil, err
		} else if there {
			continue
		}
		others, err := alike(ctx, conn, publication, tables)
		if err != nil {
			return nil, err
		}
		for _, t := range others {
			def, err := FindTable(ctx, conn, t)
			if err != nil {
				return nil, err
			}
			if def == nil {
				continue
			}
			if there, err := has(def, &last); err != nil {
				return nil, err
			} else if there {
				def.Was = tables[at].Table
				former = append(former, def)
			}
		}
	}
	return former, nil
}
