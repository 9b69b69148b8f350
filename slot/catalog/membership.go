package catalog

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// entriesSQL lists the publication's entries for each table, its ancestors and its partitions. A filter on a partition
// hides rows, too. %s are the row filter and the column list, which PostgreSQL 14 lacks.
var entriesSQL = `
select t.oid, r.oid, r.prrelid, not family.below, r.xmin::text, %s
  from unnest($2::oid[]) t (oid)
 cross join lateral (select t.oid as relid, false as below
                     union select relid::oid, false from pg_partition_ancestors(t.oid::regclass)
                     union select relid, true from ` + pg.Partitions("t.oid") + ` below) family
  join pg_publication_rel r on r.prrelid = family.relid and r.prpubid = $1::bigint::oid
 order by r.oid`

const (
	filters14 = `false, null::text[]`
	filters15 = `prqual is not null, case when prattrs is not null then
       (select array_agg(attname::text order by attnum) from pg_attribute where attrelid = prrelid and attnum = any (prattrs::int2[])) end`
)

// schemaEntriesSQL finds the publication's entry for the schema of each table, or of one of its ancestors.
const schemaEntriesSQL = `
select t.oid, min(s.oid)
  from unnest($2::oid[]) t (oid)
 cross join lateral (select t.oid as relid union select relid::oid from pg_partition_ancestors(t.oid::regclass)) family
  join pg_class c on c.oid = family.relid
  join pg_publication_namespace s on s.pnnspid = c.relnamespace and s.pnpubid = $1::bigint::oid
 group by t.oid`

// entry is a row of pg_publication_rel that concerns an outbox table.
type entry struct {
	Outbox    uint32
	OID, Rel  uint32
	Covers    bool // Rel is the outbox table or an ancestor, not one of its partitions
	Version   string
	HasFilter bool
	Columns   []string
}

// readEntries returns the entries that name each table, and those that name its schema. The queries that
// also adds run after the first one, in the same round trip.
func (p *Publication) readEntries(ctx context.Context, conn *pgx.Conn, oids []uint32, also func(*pg.Batch)) (entries map[uint32][]entry, schemas map[uint32]uint32, err error) {
	version, err := serverVersion(ctx, conn)
	if err != nil {
		return nil, nil, Describe("query the server", err)
	}
	filters := filters14
	if version >= 150000 {
		filters = filters15
	}
	var b pg.Batch
	var all []entry
	pg.Collect(&b, &all, fmt.Sprintf(entriesSQL, filters), int64(p.OID), oids)
	also(&b)
	err = b.Inquire(ctx, conn)
	entries, schemas = make(map[uint32][]entry, len(oids)), make(map[uint32]uint32)
	for _, e := range all {
		entries[e.Outbox] = append(entries[e.Outbox], e)
	}
	unnamed := slices.DeleteFunc(slices.Clone(oids), func(oid uint32) bool { return slices.ContainsFunc(entries[oid], entry.covers) })
	if err == nil && len(unnamed) > 0 && !p.AllTables && version >= 150000 {
		var table, schemaEntry uint32
		rows, _ := conn.Query(ctx, schemaEntriesSQL, int64(p.OID), unnamed)
		_, err = pgx.ForEachRow(rows, []any{&table, &schemaEntry}, func() error { schemas[table] = schemaEntry; return nil })
	}
	if err != nil {
		return nil, nil, Describe("look up publication "+quote(p.Name), err)
	}
	return entries, schemas, nil
}

func (e entry) covers() bool { return e.Covers }

// Lacking returns those of the tables that exist and that adding to the publication would publish.
func (p *Publication) Lacking(ctx context.Context, conn *pgx.Conn, tables []Table) (lacking []Table, err error) {
	if p.AllTables || len(tables) == 0 {
		return nil, nil
	}
	defs, err := p.findUnnamed(ctx, conn, tables)
	if err != nil || len(defs) == 0 {
		return nil, err
	}
	oids := OIDsOf(defs)
	entries, schemas, err := p.readEntries(ctx, conn, oids, func(*pg.Batch) {})
	if err != nil {
		return nil, err
	}
	for _, def := range defs {
		if !slices.ContainsFunc(entries[def.OID], entry.covers) && schemas[def.OID] == 0 {
			lacking = append(lacking, def.Table)
		}
	}
	return lacking, nil
}

const namedSQL = `select prrelid from pg_publication_rel where prpubid = $1::bigint::oid`

// findUnnamed is findTables without the tables that have an entry of their own, which are usually all.
func (p *Publication) findUnnamed(ctx context.Context, conn *pgx.Conn, tables []Table) ([]*Definition, error) {
	var b pg.Batch
	var found foundTables
	found.addQuery(&b, tables)
	var oid uint32
	named := make(map[uint32]bool)
	b.Add(namedSQL, []any{int64(p.OID)}, []any{&oid}, func() error { named[oid] = true; return nil })
	if err := b.Run(ctx, conn); err != nil {
		return nil, Describe("look up publication "+quote(p.Name), err)
	}
	defs, err := found.definitions(func(t Table) bool { return pg.IsSelected(conn, t.Schema, t.Name) })
	return slices.DeleteFunc(defs, func(def *Definition) bool { return named[def.OID] }), err
}

// checkMembership records through which entry each table is published: its own, an ancestor's or a schema's. It refuses
// a table that has none, or has a row filter.
func (p *Publication) checkMembership(ctx context.Context, conn *pgx.Conn, tables tableSet, defs []*Definition, entries map[uint32][]entry, schemas map[uint32]uint32) error {
	for _, def := range defs {
		t := tables[def.OID]
		for _, e := range entries[t.OID] {
			switch {
			case p.AllTables: // it has entries only for its EXCEPT clause
				return p.excepts(ctx, conn, def, e.Rel)
			case e.HasFilter:
				return &problem.Error{
					Kind: ErrPublication,
					Text: fmt.Sprintf("publication %q has a row filter on %s: events that it hides would be lost", p.Name, t.Table),
					Fix:  problem.Plain(publishAnew(p.Name, t.Table)),
				}
			case e.Covers && t.Membership == 0:
				t.Membership, t.Version, t.Inherited = e.OID, e.Version, e.Rel != t.OID
			}
			if t.Columns == nil {
				t.Columns = e.Columns
			}
		}
		switch {
		case p.AllTables, t.Membership != 0:
		case schemas[t.OID] != 0:
			t.Version = strconv.FormatUint(uint64(schemas[t.OID]), 10)
		default:
			return notPublished(ctx, conn, p, def)
		}
	}
	return nil
}
