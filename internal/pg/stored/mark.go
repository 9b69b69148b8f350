package stored

import (
	"fmt"
	"strings"
)

// A publication's mark, in checkpoint.publication, is a catalog.Published as JSON, or "". Go code decodes it with
// encoding/json into that type. This file has what SQL knows of its fields.

// MarkTablesSQL is a FROM item with a row for each table of a mark. The caller appends an alias. The columns are
// oid, schema and name, the last two unquoted.
func MarkTablesSQL(mark string) string {
	return `lateral (select (marked ->> 'OID')::bigint::oid as oid, marked ->> 'Schema' as schema, marked ->> 'Name' as name
  from jsonb_path_query(nullif(` + mark + `, '')::jsonb, '$.Tables[*]') marked)`
}

// MarkHasTableSQL is the condition that a mark has the table with an OID.
func MarkHasTableSQL(mark, oid string) string {
	return `coalesce(nullif(` + mark + `, '')::jsonb -> 'Tables' @> jsonb_build_array(jsonb_build_object('OID', (` + oid + `)::bigint)), false)`
}

// MarkHasUnpublishedSQL is the condition that a mark's Unpublished list contains a JSON list. The mark must not be empty.
func MarkHasUnpublishedSQL(mark, list string) string { return unpublishedSQL(mark) + ` @> ` + list }

// MarkWithUnpublishedSQL is a mark with a JSON list appended to its Unpublished list. The mark must not be empty.
func MarkWithUnpublishedSQL(mark, list string) string {
	return `jsonb_set(` + mark + `::jsonb, '{Unpublished}', ` + unpublishedSQL(mark) + ` || ` + list + `)::text`
}

func unpublishedSQL(mark string) string {
	return `coalesce(` + mark + `::jsonb -> 'Unpublished', '[]')`
}

// RewrittenPartition is an entry of a table's Rewritten list in the publication's mark: "oid/toast name". The OID of the
// TOAST table changes with each rewrite.
type RewrittenPartition string

// NewRewrittenPartition returns the entry of a partition.
func NewRewrittenPartition(oid, toast int64, name string) RewrittenPartition {
	return RewrittenPartition(fmt.Sprintf("%d/%d %s", oid, toast, name))
}

// Name returns the partition's name.
func (p RewrittenPartition) Name() string {
	_, name, _ := strings.Cut(string(p), " ")
	return name
}

// Is reports whether both entries are of the same rewrite, even if the partition was renamed in between.
func (p RewrittenPartition) Is(other RewrittenPartition) bool {
	ids, _, _ := strings.Cut(string(p), " ")
	return strings.HasPrefix(string(other), ids+" ")
}
