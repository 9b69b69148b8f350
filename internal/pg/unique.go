package pg

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Uniqueness is what a table's indexes say about one column.
type Uniqueness struct {
	// Alone reports that a unique index of the table has only this column.
	Alone bool
	// Indexed reports that the column has the best index that PostgreSQL allows. A unique index of a partitioned table
	// needs the partition key too, or else each partition has an index of its own.
	Indexed bool
}

// uniquenessSQL walks pg_inherits, because pg_partition_tree locks the tables.
const uniquenessSQL = `
select u.alone, u.indexed
  from unnest($1::oid[], $2::text[]) with ordinality t (id, name, place), lateral (
    with recursive tree (relid) as (
      select coalesce(pg_partition_root(t.id)::oid, t.id)
      union all select inhrelid from tree join pg_inherits on inhparent = relid),
    keys as (
      select attname::text from pg_partitioned_table join pg_attribute on attrelid = partrelid and attnum = any (partattrs::int2[])
       where partrelid in (select relid from tree)),
    indexes as (
      select indrelid, indnkeyatts from tree join pg_index on indrelid = relid,
             lateral (select array_agg(attname::text) as names from pg_attribute
                       where attrelid = indrelid and attnum = any ((indkey::int2[])[:indnkeyatts - 1])) k
       where indisunique and indisvalid and indpred is null and indexprs is null
         and t.name = any (names) and names <@ array(select attname from keys union select t.name))
    select exists (select from indexes where indrelid = t.id and indnkeyatts = 1) as alone,
           exists (select from indexes where indrelid = t.id)
           or coalesce((select bool_and(relid in (select indrelid from indexes))
                          from tree join pg_class c on c.oid = relid where relkind <> 'p'), false) as indexed) u
 order by place`

// FindUniqueness returns the uniqueness of one column in each table.
func FindUniqueness(ctx context.Context, conn *pgx.Conn, tables []uint32, columns []string) ([]Uniqueness, error) {
	rows, _ := conn.Query(ctx, uniquenessSQL, tables, columns) // CollectRows returns the error
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Uniqueness])
	if err != nil {
		return nil, Describe(err)
	}
	return list, nil
}
