package tablescan

import (
	"context"
	"strings"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// tableState is what a Snapshot has determined about one table.
type tableState struct {
	located  bool
	blocks   string   // see rowSet
	narrowed []string // the conditions of Narrow
	order    namedOrder
}

// stateOf returns the state of a table, which starts empty.
func (s *Snapshot) stateOf(def *catalog.Definition) *tableState {
	if s.tables[def.OID] == nil {
		s.tables[def.OID] = &tableState{}
	}
	return s.tables[def.OID]
}

// laterRowsSQL returns a condition for each of the partitions $1: a row is not one that the attaching transaction wrote there.
const laterRowsSQL = `
select array(select format('not (tableoid = %L::oid and xmin = %L::xid)', p.oid, i.xmin)
               from unnest($1::oid[]) p (oid), pg_partition_ancestors(p.oid::regclass) a join pg_inherits i on i.inhrelid = a.relid)`

// LimitRows makes the snapshot show only the rows of the partitions in only, unless that is empty. It hides the rows that
// came with the attachment of the partitions in attached, because they may be history.
func (s *Snapshot) LimitRows(ctx context.Context, only, attached []uint32) (err error) {
	switch {
	case len(only) > 0:
		s.limits = make([]string, 1)
		s.limits[0], err = catalog.InPartitions(ctx, s.conn, only...)
	case len(attached) > 0:
		err = s.conn.QueryRow(ctx, laterRowsSQL, attached).Scan(&s.limits)
	}
	if err != nil {
		return catalog.Describe("look up the partitions of the outbox", err)
	}
	return nil
}

// all returns every row that the snapshot shows of a table.
func (s *Snapshot) all(def *catalog.Definition) rowSet {
	return rowSet{conn: s.conn, def: def, conditions: s.limits}
}

// inGap returns the condition for the rows since WrittenSince, which must be set.
func (s *Snapshot) inGap() string {
	return pg.WrittenSince(pg.QuoteLiteral(s.opt.WrittenSince) + "::xid8")
}

// filtered returns the rows that Rows reads, without scanning for them.
func (s *Snapshot) filtered(def *catalog.Definition) rowSet {
	state := s.stateOf(def)
	rows := s.all(def).where(def.Uncopied...).where(state.narrowed...)
	rows.blocks, rows.contiguous = state.blocks, len(rows.conditions) == 0
	if s.opt.WrittenSince != "" {
		rows = rows.where(s.inGap())
	}
	return rows
}

// wanted returns the rows that Rows reads, and locates them unless that is done.
func (s *Snapshot) wanted(ctx context.Context, def *catalog.Definition) (_ rowSet, err error) {
	if s.opt.WrittenSince != "" && !s.stateOf(def).located {
		err = s.locate(ctx, def, s.inGap())
	}
	return s.filtered(def), err
}

// locate scans a table and remembers the blocks. The condition must hold for all rows since WrittenSince.
func (s *Snapshot) locate(ctx context.Context, def *catalog.Definition, condition string) (err error) {
	state := s.stateOf(def)
	state.blocks, err = s.all(def).where(condition).locate(ctx)
	state.located = err == nil
	return err
}

// Rows calls each for the rows of a table, in the table's Order, until each returns an error. A row has the columns of
// def as text, nil for NULL, and is valid until each returns. Memory does not grow with the table, and a row larger than
// LongRow comes without its long values.
//
// For this method only, def.Select may also be a clause that begins with "where ". Unlike a query, it keeps the
// snapshot's order, search path and handling of long rows.
func (s *Snapshot) Rows(ctx context.Context, def *catalog.Definition, each func(row [][]byte, long *Long) error) error {
	if hasQuery(def) {
		return s.inPath(ctx, def, func() error { return s.selected(ctx, def, each) })
	}
	order, err := s.Order(ctx, def)
	if err != nil {
		return err
	}
	return newRowReader(s.conn, def, s.opt.LongRow).readAll(ctx, s.chosen(def).String()+" order by "+order.By, each)
}

// hasQuery reports whether Select is a whole query, and not a clause.
func hasQuery(d *catalog.Definition) bool {
	return d.Select != "" && !strings.HasPrefix(d.Select, "where ")
}

// chosen returns the filtered rows that also meet the clause in Select, if there is one.
func (s *Snapshot) chosen(def *catalog.Definition) rowSet {
	rows := s.filtered(def)
	filter, isFilter := strings.CutPrefix(def.Select, "where ")
	if isFilter {
		rows = rows.where(filter)
	}
	if isFilter || isExpression(def, s.opt.Order) {
		rows.blocks = "" // the user's SQL may refer to the table itself
	}
	return rows
}
