package columninfo

// The queries about a table take one of these expressions for its OID.
const (
	byOID  = `$1::oid`
	byName = `(select oid from pg_catalog.pg_class
                where relnamespace = (select oid from pg_catalog.pg_namespace where nspname = $1) and relname = $2 and relkind in ('r', 'p'))`
)

const oidQuery = `select coalesce(%s, 0)`

// columnQuery: a column of a domain that is NOT NULL counts as NOT NULL. Without
// a primary key, the first unique index of plain columns by name stands in, as in Debezium.
// pg_get_expr locks the table that it is given. A default refers to no column, so it needs none.
const columnQuery = `
with key as (
  select i.indkey[0:i.indnkeyatts - 1] as columns
    from pg_catalog.pg_index i
    join pg_catalog.pg_class c on c.oid = i.indexrelid
   where i.indrelid = %[1]s and i.indisunique and i.indexprs is null
   order by i.indisprimary desc, c.relname
   limit 1
)
select a.attname::text, a.atttypid, a.atttypmod,
       a.attnotnull or (t.typtype = 'd' and t.typnotnull),
       coalesce((select array_position(key.columns::int2[], a.attnum) from key), 0),
       case when a.attgenerated = '' and d.oid is not null then pg_catalog.pg_get_expr(d.adbin, 0) else '' end,
       case when a.attgenerated <> '' then coalesce(d.oid, 0) else 0 end
  from pg_catalog.pg_attribute a
  join pg_catalog.pg_type t on t.oid = a.atttypid
  left join pg_catalog.pg_attrdef d on d.adrelid = a.attrelid and d.adnum = a.attnum
 where a.attrelid = %[1]s and a.attnum > 0 and not a.attisdropped
 order by a.attnum`

const expressionQuery = `select coalesce((select pg_catalog.pg_get_expr(adbin, adrelid) from pg_catalog.pg_attrdef where oid = $1), '')`

// typeQuery walks from the types of the columns down to what domains are based on and what arrays hold.
// Only types of category A are arrays: point and name have elements as well.
const typeQuery = `
with recursive walk(oid, base) as (
  select t.oid, case when t.typtype = 'd' then t.typbasetype when t.typcategory = 'A' then t.typelem else 0 end
    from pg_catalog.pg_type t where t.oid in (select atttypid from pg_catalog.pg_attribute where attrelid = %s and attnum > 0)
  union
  select t.oid, case when t.typtype = 'd' then t.typbasetype when t.typcategory = 'A' then t.typelem else 0 end
    from walk join pg_catalog.pg_type t on t.oid = walk.base
)
select walk.oid, n.nspname::text, t.typname::text, t.typtype::text, t.typtypmod, walk.base,
       (select array_agg(e.enumlabel::text order by e.enumsortorder) from pg_catalog.pg_enum e where e.enumtypid = walk.oid)
  from walk
  join pg_catalog.pg_type t on t.oid = walk.oid
  join pg_catalog.pg_namespace n on n.oid = t.typnamespace`
