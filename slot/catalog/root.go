package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// pg_partition_root is null for a table that is neither a partition nor
// partitioned.
const rootSQL = `
select n.nspname, c.relname,
       exists (select from %s p where p.pubname = $2 and p.relid in (c.oid, $1::bigint::oid))
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
 where c.oid = coalesce(pg_partition_root($1::bigint::regclass), $1::bigint::regclass)`

// Root names the topmost partitioned table that the relation belongs to now,
// which is itself when it is no partition, and says whether the publication
// publishes it now. ok is false when the relation is gone.
func Root(ctx context.Context, conn *pgx.Conn, publication string, relOID uint32) (root Table, published, ok bool, err error) {
	err = conn.QueryRow(ctx, fmt.Sprintf(rootSQL, pg.PublishedTables(conn)), int64(relOID), publication).Scan(&root.Schema, &root.Name, &published)
	if errors.Is(err, pgx.ErrNoRows) {
		return Table{}, false, false, nil
	}
	if err != nil {
		return Table{}, false, false, Describe("look up a partition's table", err)
	}
	return root, published, true, nil
}
