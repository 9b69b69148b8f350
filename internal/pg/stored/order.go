package stored

import "strings"

// The sort keys that are not columns of a table. They are fixed labels, which look like SQL but are never executed.
const (
	ByCommitTime  = "pg_xact_commit_timestamp(xmin) nulls first"
	ByTransaction = "(((age(xmin)::bigint + 100000000) & 4294967295) - 100000000) desc, cmin::text::bigint"
	ByLocation    = "ctid"
)

// OrderName identifies an order of rows. replay.at_place ends with its digest, so that a replay resumes only in the same
// order. Each key is one of the labels, a quoted column, or the operator's expression.
func OrderName(keys []string) string { return strings.Join(keys, ", ") }
