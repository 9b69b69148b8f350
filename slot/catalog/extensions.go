package catalog

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// Citus and TimescaleDB let every role read these catalogs. Citus lists distributed tables, reference tables and
// the local tables that it manages, and keeps the rows of all three in shards.
const (
	extensionCatalogsSQL = `
select count(*) filter (where relname = 'pg_dist_partition') > 0, count(*) filter (where relname = 'hypertable') > 0
  from pg_class c join pg_namespace n on n.oid = relnamespace
 where relname in ('pg_dist_partition', 'hypertable') and (nspname, relname) in (('pg_catalog', 'pg_dist_partition'), ('_timescaledb_catalog', 'hypertable'))
   and has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select')`
	citusTablesSQL = `
select nspname, relname from pg_catalog.pg_dist_partition join pg_class c on c.oid = logicalrelid::oid join pg_namespace n on n.oid = relnamespace
 where (nspname, relname) in (select * from unnest($1::text[], $2::text[])) order by 1, 2 limit 1`
	hypertablesSQL = `
select schema_name, table_name from _timescaledb_catalog.hypertable
 where (schema_name, table_name) in (select * from unnest($1::text[], $2::text[])) order by 1, 2 limit 1`
)

// extensions has the installed extensions that store a table's rows in other tables.
type extensions struct{ citus, timescale bool }

func (e *extensions) addQuery(b *pg.Batch) {
	b.Add(extensionCatalogsSQL, nil, []any{&e.citus, &e.timescale}, nil)
}

// CheckExtensions refuses an outbox table whose rows Citus or TimescaleDB stores in other tables.
func CheckExtensions(ctx context.Context, conn *pgx.Conn, tables []Table) error {
	var b pg.Batch
	var installed extensions
	installed.addQuery(&b)
	if err := b.Run(ctx, conn); err != nil {
		return Describe("check for Citus and TimescaleDB", err)
	}
	return installed.check(ctx, conn, tables)
}

// check is CheckExtensions for the installed extensions. Without any, it sends no query.
func (e *extensions) check(ctx context.Context, conn *pgx.Conn, tables []Table) error {
	schemas, names := SplitTables(tables)
	for _, extension := range []struct {
		installed bool
		sql       string
		refuse    func(Table) error
	}{{e.citus, citusTablesSQL, citusTable}, {e.timescale, hypertablesSQL, hypertable}} {
		if !extension.installed {
			continue
		}
		var t Table
		if err := conn.QueryRow(ctx, extension.sql, schemas, names).Scan(&t.Schema, &t.Name); err == nil {
			return extension.refuse(t)
		} else if !errors.Is(err, pgx.ErrNoRows) {
			return Describe("check for Citus tables and hypertables", err)
		}
	}
	return nil
}

func citusTable(t Table) error {
	return &problem.Error{
		Kind: ErrTable,
		Text: "table " + t.String() + " is a Citus distributed, reference or managed table: its rows are written to shards, so the table has no WAL on the coordinator and no event would be published",
		Fix:  problem.Plain("use an ordinary table on the coordinator as the outbox; Citus converts this one with: select undistribute_table(" + pg.QuoteLiteral(t.Quoted()) + ")"),
	}
}

func hypertable(t Table) error {
	return &problem.Error{
		Kind: ErrTable,
		Text: "table " + t.String() + " is a TimescaleDB hypertable: its rows are written to chunks, which are not published",
		Fix:  problem.Plain("use an ordinary or a partitioned table as the outbox, and keep the hypertable until its events are copied or no longer needed"),
	}
}
