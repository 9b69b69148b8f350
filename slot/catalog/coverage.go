package catalog

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
)

// Coverage checks that a publication publishes every inserted row of the outbox tables. The monitor does that every few
// seconds, and before the first row of each table, so the number of queries must not grow with the number of tables.
type Coverage struct {
	Publication string
	Named       []Table // by the configuration
	selected    []Table // by a Selector, now or before; they may be dropped or renamed at any time
	Selection   Matches

	Connector bool                    // the named tables may be dropped, too
	Complete  bool                    // run CheckComplete
	Fits      func(*Definition) error // checks the columns; may be nil

	Before    *Published // the previous result, or nil
	BeforeAt  *Looked    // the look that gave Before, or nil
	Stored    *Published // the Mark of an earlier process, or nil
	NoHistory bool       // the caller needs neither Always nor Unwritten

	Compared map[uint32]int64 // see Watcher.Compared
}

// tableSet has published tables by OID.
type tableSet map[uint32]*PublishedTable

func (s tableSet) oids() []uint32 { return slices.AppendSeq([]uint32{}, maps.Keys(s)) }

// ByOID returns the tables by their OIDs.
func (p *Published) ByOID() map[uint32]*PublishedTable {
	set := make(tableSet, len(p.Tables))
	for i := range p.Tables {
		set[p.Tables[i].OID] = &p.Tables[i]
	}
	return set
}

func (p *Published) byName() map[Table]PublishedTable {
	byName := make(map[Table]PublishedTable, len(p.Tables))
	for _, t := range p.Tables {
		byName[t.Table] = t
	}
	return byName
}

// SelectAndCheck is check for the named tables and those that the selector finds. A migration can commit between the
// Selection and the check, so a refusal counts only if a second attempt confirms it.
func (c *Coverage) SelectAndCheck(ctx context.Context, conn *pgx.Conn, selector Selector, active bool) (published *Published, err error) {
	for range 2 {
		if err = c.selectTables(ctx, conn, selector, active); err != nil {
			return nil, err
		}
		published, err = c.check(ctx, conn)
		if selector == nil || !errors.Is(err, ErrPublication) && !errors.Is(err, ErrTable) {
			break
		}
	}
	return published, err
}

// selectTables runs the selector, if there is one. A table that was selected before stays so as long as it exists,
// unless the selector reports it: leaving the publication unnoticed is a fault.
func (c *Coverage) selectTables(ctx context.Context, conn *pgx.Conn, selector Selector, active bool) (err error) {
	if selector == nil {
		return nil
	}
	if c.Selection, err = selector(ctx, conn, active); err != nil {
		return err
	}
	var all []Table
	if c.Before != nil {
		for _, t := range c.Before.Tables {
			all = append(all, t.Table)
		}
	}
	seen := make(map[Table]bool)
	for _, t := range c.Named {
		seen[t] = true
	}
	for _, t := range c.Selection.Waiting {
		seen[t.Table] = true
	}
	c.selected = nil
	for _, t := range append(all, c.Selection.Tables...) {
		if !seen[t] {
			seen[t], c.selected = true, append(c.selected, t)
		}
	}
	if len(seen) == 0 {
		return c.Selection.Err
	}
	return nil
}

// errRenamed says that a table was renamed or dropped between two queries of one check.
var errRenamed = errors.New("an outbox table was renamed during the check")

// check returns a *problem.Error for a definite answer. Other errors mean that there was none.
func (c Coverage) check(ctx context.Context, conn *pgx.Conn) (*Published, error) {
	tables := slices.Concat(c.Named, c.selected)
	for {
		p, found, err := findPublicationAndTables(ctx, conn, c.Publication, tables)
		if err != nil {
			return nil, err
		}
		published, refused := c.checkAgainst(ctx, conn, p, tables, found)
		if errors.Is(refused, errRenamed) {
			continue
		}
		if p == nil || !errors.Is(refused, ErrPublication) {
			return published, refused
		}
		// Another session may have dropped and recreated the publication between two of the queries.
		switch now, err := FindPublication(ctx, conn, c.Publication); {
		case err != nil:
			return nil, err
		case now != nil && now.OID == p.OID:
			return nil, refused
		}
	}
}

func (c Coverage) checkAgainst(ctx context.Context, conn *pgx.Conn, p *Publication, tables []Table, found foundTables) (*Published, error) {
	if p == nil {
		hint := problem.Do("run %q to create or recreate the publication", walpost.Init)
		if len(tables) > 0 {
			hint = hint.Warn("rows written meanwhile are backfilled from the table, so grant the relay SELECT on it first")
		}
		return nil, &problem.Error{Kind: ErrPublication, Text: "publication " + quote(c.Publication) + " does not exist", Fix: hint}
	}
	if !p.Insert {
		fix := "alter publication " + pg.QuoteIdent(p.Name) + " set (publish = 'insert')"
		return nil, &problem.Error{
			Kind: ErrPublication,
			Text: "publication " + quote(p.Name) + " does not publish inserts",
			Fix:  problem.SQL(fix).Warn("rows written meanwhile are shown as a gap"),
		}
	}
	published := &Published{Publication: *p, Waiting: c.waitingTables(), Incomplete: c.Selection.Err != nil}
	defs, err := found.definitions(func(t Table) bool { return slices.Contains(c.selected, t) })
	if err == nil {
		published.Dropped, err = c.dropped(ctx, conn, tables, defs)
	}
	if err == nil && len(defs) > 0 {
		err = c.checkTables(ctx, conn, published, defs)
	} else if err == nil && c.Complete {
		err = checkMessagesOnly(ctx, conn, published)
	}
	if err != nil {
		return nil, err
	}
	return published, nil
}

// dropped returns the tables that do not exist, or an error if one of them is required. What was written to a
// dropped table is in the stream, and so are the rows of a selected table that was renamed. One table must remain.
func (c Coverage) dropped(ctx context.Context, conn *pgx.Conn, tables []Table, defs []*Definition) (dropped []Table, err error) {
	exists := make(map[Table]bool, len(defs))
	for _, def := range defs {
		exists[def.Table] = true
	}
	for i, t := range tables {
		if exists[t] {
			continue
		}
		optional := i >= len(c.Named) || c.Connector && Moved(ctx, conn, t) == nil
		if !optional || len(defs) == 0 {
			return nil, missingTable(ctx, conn, t)
		}
		dropped = append(dropped, t)
	}
	return dropped, nil
}

// checkTables fills in published.Tables.
func (c Coverage) checkTables(ctx context.Context, conn *pgx.Conn, published *Published, defs []*Definition) error {
	for _, def := range defs {
		if err := def.Check(nil); err != nil {
			return err
		}
		published.Tables = append(published.Tables, PublishedTable{Table: def.Table, OID: def.OID, Partitioned: def.Partitioned})
	}
	p, tables := &published.Publication, tableSet(published.ByOID())
	if err := checkPartitions(ctx, conn, tables); err != nil {
		return err
	}
	var unchanged bool
	var columns []columnRow
	var parents []uint32
	var attached []attachment
	var installed extensions
	entries, schemas, err := p.readEntries(ctx, conn, tables.oids(), func(b *pg.Batch) {
		if c.Fits != nil {
			pg.Collect(b, &columns, columnsSQL, tables.oids())
		}
		if c.Complete {
			b.Add(parentsSQL, []any{tables.oids()}, []any{&parents}, nil)
		}
		c.addAttachedQuery(b, tables, &attached)
		published.addServerRunQuery(b)
		installed.addQuery(b)
		addAlteredQuery(b, tables, &unchanged)
	})
	if err != nil {
		return err
	}
	if err := installed.check(ctx, conn, slices.Concat(c.Named, c.selected)); err != nil {
		return err
	}
	membership := p.checkMembership(ctx, conn, tables, defs, entries, schemas)
	if membership != nil {
		if !errors.Is(membership, ErrPublication) {
			return membership
		}
		unchanged, err = readAltered(ctx, conn, tables) // the refusal may rest on later queries
	}
	switch {
	case err != nil:
		return err
	case !unchanged: // a dropped table has left the publication, too
		return errRenamed
	case membership != nil:
		return membership
	}
	trusted := c.trustsCommands(published)
	if !c.NoHistory {
		if err := p.readHistory(ctx, conn, tables, c.Before, c.Stored, trusted); err != nil {
			return Describe("look up when the outbox tables were created", err)
		}
	}
	if c.Fits != nil {
		if err := setColumns(ctx, conn, defs, columns, p.Name); err != nil {
			return err
		}
		if err := c.checkFits(defs); err != nil {
			return err
		}
	}
	if c.Complete {
		if err := checkComplete(ctx, conn, published, slices.Concat(c.Named, c.selected), parents); err != nil {
			return err
		}
	}
	if err := c.checkAttached(ctx, conn, tables, attached, trusted); err != nil {
		return Describe("check the attached partitions of the outbox", err)
	}
	return nil
}

// checkFits refuses a named table that does not fit the mapping. It refuses a selected one only if no table fits.
func (c Coverage) checkFits(defs []*Definition) error {
	var unfit []error
	for _, def := range defs {
		if err := def.Check(c.Fits); err != nil && slices.Contains(c.Named, def.Table) {
			return err
		} else if err != nil {
			unfit = append(unfit, err)
		}
	}
	if len(unfit) < len(defs) {
		return nil
	}
	return unfit[0]
}
