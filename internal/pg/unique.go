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
	// Random reports that the column's default is a random UUID, and that another column's default records the row's time.
	Random bool
	// KeepsRows reports that the statistics show rows in the table, and no deletion.
	KeepsRows bool
}

// uniquenessSQL walks pg_inherits, because pg_partition_tree locks the tables.
const uniquenessSQL = `
select u.alone, u.indexed, u.random, u.keeps_rows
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
         and t.name = any (names) and names <@ array(select attname from keys union select t.name)),
    defaults as (
      select attname, atttypid, pg_get_expr(adbin, 0) as expression from pg_attribute join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
       where attrelid = t.id and attgenerated = '')
    select exists (select from indexes where indrelid = t.id and indnkeyatts = 1) as alone,
           exists (select from indexes where indrelid = t.id)
           or coalesce((select bool_and(relid in (select indrelid from indexes))
                          from tree join pg_class c on c.oid = relid where relkind <> 'p'), false) as indexed,
           exists (select from defaults where attname = t.name and expression ~ '(gen_random_uuid|uuidv[47]|uuid_generate_v[147]\w*)[(][)]')
           and exists (select from defaults where atttypid = 'timestamptz'::regtype and expression ~* '^(now|\w+_timestamp)\M') as random,
           (select coalesce(sum(pg_stat_get_tuples_deleted(relid)) = 0 and bool_or(pg_stat_get_tuples_inserted(relid) > 0 or reltuples > 0), false)
              from tree join pg_class c on c.oid = relid) as keeps_rows) u
 order by place`

// FindUniqueness returns the uniqueness of one column in each table.
func FindUniqueness(ctx context.Context, conn *pgx.Conn, tables []uint32, columns []string) ([]Uniqueness, error) {
	var list []Uniqueness
	_, err := Inquire(ctx, conn, uniquenessSQL, func(sql string) (err error) {
		rows, _ := conn.Query(ctx, sql, tables, columns) // CollectRows returns the error
		list, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Uniqueness])
		return err
	})
	if err != nil {
		return nil, Describe(err)
	}
	return list, nil
}
