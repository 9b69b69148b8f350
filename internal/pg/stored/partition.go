package stored

// The column parts is a JSON list with an object for each partition of the outbox tables:
//
//	{"OID": 16400, "File": 16400, "Name": "outbox_2026", "Parent": "outbox"}
//
// A partition that is truncated or rewritten gets another File. After a dump, a gap's entries have only Name and Parent.

// PartitionsSQL is the current list for the tables whose OIDs a query selects. It locks none of them. PostgreSQL 13,
// which can be polled, lacks the column inhdetachpending.
func PartitionsSQL(tables string) string {
	const attached = `to_jsonb(pg_inherits) -> 'inhdetachpending' is distinct from 'true'`
	return `(with recursive part (relid) as (` + tables + ` union select inhrelid from pg_inherits join part on inhparent = part.relid where ` + attached + `)
  select coalesce(jsonb_agg(jsonb_build_object('OID', c.oid::bigint, 'File', coalesce(pg_relation_filenode(c.oid), 0)::bigint, 'Name', c.oid::regclass::text, 'Parent', inhparent::regclass::text) order by c.oid), '[]')
    from part join pg_class c on c.oid = part.relid and c.relispartition join pg_inherits on inhrelid = c.oid and ` + attached + `)`
}

// PartitionNamesSQL is a list without its OIDs and files.
func PartitionNamesSQL(list string) string {
	return `(select coalesce(jsonb_agg(p - 'OID' - 'File'), '[]') from jsonb_array_elements(` + list + `) p)`
}

// PartitionsExceptSQL lists the entries of a list whose partition another list lacks, or has with a different file. An entry
// without an OID is compared by name. The result is null if there is no such entry, or if either list is null.
// PostgreSQL hashes the subquery of NOT IN, whereas @> would search the other list once for each entry.
func PartitionsExceptSQL(list, other string) string {
	return `(select jsonb_agg(entry) from jsonb_array_elements(` + list + `) entry
  where ` + other + ` is not null and case when entry ? 'OID' then entry - 'Name' - 'Parent' else entry -> 'Name' end not in (
    select unnest(array[known - 'Name' - 'Parent', known -> 'Name']) from jsonb_array_elements(` + other + `) known))`
}
