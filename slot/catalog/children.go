package catalog

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
)

const childrenSQL = `
select n.nspname, c.relname
  from pg_inherits i join pg_class c on c.oid = i.inhrelid join pg_namespace n on n.oid = c.relnamespace
 where i.inhparent = $1::bigint::oid order by 1, 2`

// CheckChildren refuses an outbox table from which others inherit that are not configured.
// What is written to them looks like rows of the outbox to a query, and not to the stream.
func CheckChildren(ctx context.Context, conn *pgx.Conn, t Table, oid uint32, tables []Table) error {
	children, err := QueryAll[Table](ctx, conn, "check for tables that inherit from "+t.String(), childrenSQL, int64(oid))
	if err != nil {
		return err
	}
	for _, child := range children {
		if !slices.Contains(tables, child) {
			// The hint below would lose the rows of a chunk: a hypertable routes them back into it before it is dropped.
			if child.Schema == "_timescaledb_internal" {
				return hypertable(t)
			}
			if err := CheckExtensions(ctx, conn, []Table{t}); err != nil { // chunks can have another schema
				return err
			}
			return &problem.Error{
				Kind: ErrTable,
				Text: fmt.Sprintf("table %s inherits from the outbox table %s: rows that are written to it are not published", child, t),
				Fix: problem.Do("drop the trigger or rule that writes to it, and then: begin; insert into %s overriding system value select * from %s; "+
					"drop table %s; commit", t.Quoted(), child.Quoted(), child.Quoted()).
					Or("if you need partitions, make the outbox a partitioned table"),
			}
		}
	}
	return nil
}
