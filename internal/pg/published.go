package pg

import (
	"fmt"

	"github.com/jackc/pgx/v5"
)

// The view pg_publication_tables locks every table of a publication, and pg_partition_tree every partition. So one
// migration would block all their readers. The subqueries here read the catalog's tables, and lock nothing else.

// publishedSQL follows the server's rules. A publication of all tables has entries only for its EXCEPT clause. Any other
// lists the topmost tables that it names if it publishes via the root, and otherwise their leaves.
const publishedSQL = `(
select p.pubname, p.oid as pubid, c.oid as relid, n.nspname as schemaname, c.relname as tablename
  from pg_publication p, pg_class c join pg_namespace n on n.oid = c.relnamespace
 where c.relkind in ('r', 'p', 'f') and (p.pubviaroot or c.relkind <> 'p')
   and case when p.puballtables then %[1]s and not (p.pubviaroot and c.relispartition)
                 and not exists (select from pg_publication_rel where prpubid = p.oid and prrelid = coalesce(pg_partition_root(c.oid), c.oid))
            when c.relispartition and exists (select from pg_partition_ancestors(c.oid) above join pg_class a on a.oid = above.relid
                                               where a.oid <> c.oid and %[3]s)
                 then not p.pubviaroot
            else %[2]s end)`

// PublishedTables returns a subquery with the rows of pg_publication_tables. Its columns are pubname, schemaname and
// tablename, and the OIDs pubid and relid.
func PublishedTables(conn *pgx.Conn) string {
	hasSchemas := conn.PgConn().ParameterStatus("server_version") >= "15"
	return fmt.Sprintf(publishedSQL, isPublishable("c"), isNamed("c", hasSchemas), isNamed("a", hasSchemas))
}

// isPublishable returns the condition that a row of pg_class is a user's table whose changes are logged.
func isPublishable(class string) string {
	return fmt.Sprintf("%[1]s.relkind in ('r', 'p') and %[1]s.relpersistence = 'p' and %[1]s.oid >= 16384", class)
}

// isNamed returns the condition that the publication p names a row of pg_class, or its schema.
func isNamed(class string, hasSchemas bool) string {
	byEntry := "exists (select from pg_publication_rel where prpubid = p.oid and prrelid = " + class + ".oid)"
	if !hasSchemas {
		return byEntry
	}
	bySchema := "exists (select from pg_publication_namespace where pnpubid = p.oid and pnnspid = " + class + ".relnamespace)"
	return "(" + byEntry + " or " + isPublishable(class) + " and " + bySchema + ")"
}

// Partitions returns a lateral subquery with the partitions of a table at all levels. table is an SQL expression for
// its OID. The columns are relid and parentrelid.
func Partitions(table string) string {
	return `(with recursive below (relid, parentrelid) as (
  select inhrelid, inhparent from pg_inherits join pg_class part on part.oid = inhrelid and part.relispartition where inhparent = ` + table + `
  union all select inhrelid, inhparent from below join pg_inherits on inhparent = relid)
select * from below)`
}

// PartitionBounds returns SQL for the text of a condition that every row of a partition meets. partition is an SQL expression
// for its OID. The condition uses no key with an expression, which is the owner's code, or with a collation, which may have changed.
func PartitionBounds(partition string) string {
	return `coalesce(case when not exists (
  select from pg_partition_ancestors(` + partition + `::regclass) a join pg_partitioned_table on partrelid = a.relid
   where partexprs is not null or 0 <> any (partcollation::oid[])) then pg_get_partition_constraintdef(` + partition + `) end, 'true')`
}
