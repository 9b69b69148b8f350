package tables

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// table is what the catalog shows of a selected table.
type table struct {
	layout
	outbox    bool
	published bool
	unfit     error // why its rows make no events
	obstacle  error // why it must not be added to the publication
	refused   bool  // the obstacle is one of pg.CheckSelected
}

// layout is a row of layoutsSQL. It changes with everything that Mapping.Fits depends on.
type layout struct {
	catalog.Table
	OID     uint32
	Logged  bool
	Columns int64 // a hash of their names and types
}

// layoutsSQL looks each schema up first. With a join, the planner may read every tenant's table of that name.
const layoutsSQL = `
select t.schema, t.name, c.oid, c.relpersistence = 'p',
       hashtextextended(array(select (attname, atttypid, attgenerated) from pg_attribute
                               where attrelid = c.oid and attnum > 0 order by attnum)::text, 0)
  from unnest($1::text[], $2::text[]) with ordinality t (schema, name, place)
 cross join lateral (select oid, relpersistence from pg_class
                      where relname = t.name::name and relnamespace = (select oid from pg_namespace where nspname = t.schema::name) limit 1) c
 order by t.place`

func readLayouts(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) ([]layout, error) {
	schemas, names := catalog.SplitTables(tables)
	rows, _ := conn.Query(ctx, layoutsSQL, schemas, names)
	layouts, err := pgx.CollectRows(rows, pgx.RowToStructByPos[layout])
	if err != nil {
		return nil, pg.Describe(err)
	}
	return layouts, nil
}

// inspect returns the facts of the tables that still exist. A table that is dropped between two queries seems to lack its
// columns or its entry in the publication, so a fault counts only if the table is unchanged afterwards. One transaction
// would not do: PostgreSQL's catalog functions ignore its snapshot.
func (o *Outbox) inspect(ctx context.Context, conn *pgx.Conn, p *catalog.Publication, found Found) ([]table, error) {
	for {
		tables, err := o.readFacts(ctx, conn, p, found)
		if err != nil {
			return nil, err
		}
		var faulty []catalog.Table
		var before []layout
		for _, t := range tables {
			if !t.published || t.unfit != nil {
				faulty = append(faulty, t.Table)
				before = append(before, t.layout)
			}
		}
		if len(faulty) == 0 {
			return tables, nil
		}
		after, err := readLayouts(ctx, conn, faulty)
		if err != nil || slices.Equal(before, after) {
			return tables, err
		}
	}
}

// readFacts is one attempt of inspect. Its number of queries grows only if a table cannot be added to the publication.
func (o *Outbox) readFacts(ctx context.Context, conn *pgx.Conn, p *catalog.Publication, found Found) ([]table, error) {
	outbox := setOf(found.Outbox)
	all := slices.Concat(found.Outbox, slices.DeleteFunc(slices.Clone(found.Others), func(t catalog.Table) bool { return outbox[t] }))
	layouts, err := readLayouts(ctx, conn, all)
	if err != nil {
		return nil, err
	}
	unfit := found.Unfit
	if unfit == nil {
		if unfit, err = o.findUnfit(ctx, conn, layouts); err != nil {
			return nil, err
		}
	}
	lacking, err := p.Lacking(ctx, conn, all)
	if err != nil {
		return nil, err
	}
	lacks := setOf(lacking)
	allWritable := checkWritable(ctx, conn, p, lacking) == nil
	// Only outbox tables are ever read.
	refused, err := Refusals(ctx, conn, slices.DeleteFunc(lacking, func(t catalog.Table) bool { return !outbox[t] }), false)
	if err != nil {
		return nil, err
	}
	tables := make([]table, len(layouts))
	for i, l := range layouts {
		t := table{layout: l, outbox: outbox[l.Table], published: l.Logged && !lacks[l.Table], unfit: unfit[l.Table]}
		if t.refused = refused[t.Table] != nil; t.refused {
			t.obstacle = refused[t.Table]
		} else if lacks[t.Table] && !allWritable {
			t.obstacle = checkWritable(ctx, conn, p, []catalog.Table{t.Table})
		}
		if _, definite := catalog.Definite(t.obstacle); t.obstacle != nil && !definite {
			return nil, t.obstacle
		}
		tables[i] = t
	}
	return tables, nil
}

// findUnfit is CheckTables for the tables that have not passed with their present layout.
func (o *Outbox) findUnfit(ctx context.Context, conn *pgx.Conn, layouts []layout) (map[catalog.Table]error, error) {
	fitted := o.fitting.Load()
	var unchecked []catalog.Table
	for _, l := range layouts {
		if fitted == nil || !(*fitted)[l] {
			unchecked = append(unchecked, l.Table)
		}
	}
	unfit, err := o.CheckTables(ctx, conn, unchecked)
	if err != nil {
		return nil, err
	}
	fitting := make(map[layout]bool, len(layouts))
	for _, l := range layouts {
		fitting[l] = unfit[l.Table] == nil
	}
	o.fitting.Store(&fitting)
	return unfit, nil
}

// CheckTables returns an error for each of the tables that is unlogged or does not fit the mapping. It reads no rows.
func (o *Outbox) CheckTables(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) (map[catalog.Table]error, error) {
	defs, err := catalog.DescribeTables(ctx, conn, tables)
	unfit := make(map[catalog.Table]error)
	for name, def := range defs {
		if err := def.Check(o.CheckTable); err != nil {
			unfit[name] = err
		}
	}
	return unfit, err
}

func setOf(tables []catalog.Table) map[catalog.Table]bool {
	set := make(map[catalog.Table]bool, len(tables))
	for _, t := range tables {
		set[t] = true
	}
	return set
}
