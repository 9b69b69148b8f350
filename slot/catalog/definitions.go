package catalog

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// FindTables is FindTable for any number of tables. The result lacks those that do not exist.
func FindTables(ctx context.Context, conn *pgx.Conn, tables []Table) (map[Table]*Definition, error) {
	defs, err := DescribeTables(ctx, conn, tables)
	if err != nil || len(defs) == 0 {
		return nil, err
	}
	if err := CheckSelected(ctx, conn, tables...); err != nil {
		return nil, err
	}
	for _, t := range tables {
		if defs[t] == nil || pg.IsSelected(conn, t.Schema, t.Name) {
			continue
		}
		if err := pg.MayRead(ctx, conn, t.Quoted()); err != nil {
			return nil, err
		}
	}
	return defs, nil
}

// DescribeTables is FindTables for a caller that reads no rows: it does not check whether a table could run another
// role's code.
func DescribeTables(ctx context.Context, conn *pgx.Conn, tables []Table) (map[Table]*Definition, error) {
	return describeTables(ctx, conn, tables, "")
}

// describeTables is DescribeTables with the generated columns that one publication includes; see readColumns.
func describeTables(ctx context.Context, conn *pgx.Conn, tables []Table, publication string) (map[Table]*Definition, error) {
	defs, err := findTables(ctx, conn, tables)
	if err != nil || len(defs) == 0 {
		return nil, err
	}
	if err := readColumns(ctx, conn, defs, publication); err != nil {
		return nil, err
	}
	byName := make(map[Table]*Definition, len(defs))
	for _, def := range defs {
		byName[def.Table] = def
	}
	return byName, nil
}

// CheckSelected returns a *problem.Error for the first table that pg.CheckSelected refuses.
func CheckSelected(ctx context.Context, conn *pgx.Conn, tables ...Table) error {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.Quoted()
	}
	refused, err := pg.CheckSelected(ctx, conn, names, false)
	for _, name := range names {
		if e := refused[name]; e != nil {
			return AppendCause(&problem.Error{Kind: ErrTable, Text: e.Text, Fix: e.Remedy(), Err: e})
		}
	}
	return err
}

// tablesSQL looks each schema up first. With a join, the planner may read every table of that name, one for each tenant.
const tablesSQL = `
select t.schema, t.name, c.oid, c.relkind::text, c.relpersistence = 'p'
  from unnest($1::text[], $2::text[]) with ordinality t (schema, name, place)
 cross join lateral (select oid, relkind, relpersistence from pg_class
                      where relname = t.name::name and relnamespace = (select oid from pg_namespace where nspname = t.schema::name) limit 1) c
 where t.schema::name::text = t.schema and t.name::name::text = t.name -- the casts to name truncate
 order by t.place`

// findTables returns those of the tables that exist, in the given order and without their columns.
func findTables(ctx context.Context, conn *pgx.Conn, tables []Table) ([]*Definition, error) {
	if len(tables) == 0 {
		return nil, nil
	}
	var b pg.Batch
	var found foundTables
	found.addQuery(&b, tables)
	if err := b.Run(ctx, conn); err != nil {
		return nil, Describe("look up table "+tables[0].String(), err)
	}
	return found.definitions(func(t Table) bool { return pg.IsSelected(conn, t.Schema, t.Name) })
}

// foundTables are the rows of tablesSQL.
type foundTables struct {
	rows []struct {
		Table
		OID        uint32
		Kind       string
		Persistent bool
	}
}

func (f *foundTables) addQuery(b *pg.Batch, tables []Table) {
	if len(tables) == 0 {
		return
	}
	schemas, names := SplitTables(tables)
	pg.Collect(b, &f.rows, tablesSQL, schemas, names)
}

// definitions returns the tables. A view or another relation under a selected table's name counts as a dropped table,
// because no pattern selects it. Under any other name it is an error.
func (f *foundTables) definitions(isSelected func(Table) bool) (defs []*Definition, err error) {
	for _, t := range f.rows {
		if t.Kind != "r" && t.Kind != "p" {
			if isSelected(t.Table) {
				continue
			}
			return nil, &problem.Error{
				Kind: ErrTable,
				Text: t.String() + " is not a table",
				Fix:  problem.Plain("specify the underlying table: views and foreign tables cannot be published"),
			}
		}
		defs = append(defs, &Definition{Table: t.Table, OID: t.OID, Partitioned: t.Kind == "p", Persistent: t.Persistent})
	}
	return defs, nil
}

const columnsSQL = `
select attrelid, attname, format_type(atttypid, atttypmod), atttypid, atttypmod,
       coalesce((with recursive below (base, depth) as (
                   select typbasetype, 1 from pg_type where oid = atttypid and typtype = 'd'
                   union all select typbasetype, depth + 1 from below join pg_type on oid = base and typtype = 'd')
                 select base from below order by depth desc limit 1), 0::oid),
       attgenerated <> ''
  from pg_attribute
 where attrelid = any ($1::oid[]) and attnum > 0 and not attisdropped
 order by attrelid, attnum`

// columnRow is a row of columnsSQL.
type columnRow struct {
	Table uint32
	Column
	Generated bool
}

// readColumns fills in the columns of at least one table. A generated column counts as an ordinary one if the publication
// includes it; an empty name means any publication.
func readColumns(ctx context.Context, conn *pgx.Conn, defs []*Definition, publication string) error {
	all, err := QueryAll[columnRow](ctx, conn, "look up table "+defs[0].String(), columnsSQL, OIDsOf(defs))
	if err != nil {
		return err
	}
	return setColumns(ctx, conn, defs, all, publication)
}

// setColumns is readColumns after its first query.
func setColumns(ctx context.Context, conn *pgx.Conn, defs []*Definition, all []columnRow, publication string) (err error) {
	byTable := make(map[uint32][]columnRow, len(defs))
	for _, c := range all {
		byTable[c.Table] = append(byTable[c.Table], c)
	}
	for _, def := range defs {
		var published []string
		if slices.ContainsFunc(byTable[def.OID], func(c columnRow) bool { return c.Generated }) {
			if published, err = publishedColumns(ctx, conn, def.OID, publication); err != nil {
				return Describe("look up table "+def.String(), err)
			}
		}
		for _, c := range byTable[def.OID] {
			if c.Generated && !slices.Contains(published, c.Name) {
				def.Generated = append(def.Generated, c.Column)
			} else {
				def.Columns = append(def.Columns, c.Column)
			}
		}
	}
	return nil
}
