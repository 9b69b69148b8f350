package source

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
)

// catalogChangedSQL reports whether a published table or one of its partitions has a catalog row that is not older than
// the slot's catalog_xmin. Every change beside a transaction that the slot still decodes is that young. It takes no lock.
const catalogChangedSQL = `
with recursive published (oid, joined) as (
  select prrelid, age(r.xmin) from pg_publication_rel r join pg_publication p on p.oid = prpubid where pubname = $2
  union select inhrelid, age(i.xmin) from pg_inherits i join published on inhparent = published.oid),
changes (age) as (
  select joined from published
  union all select age(c.xmin) from pg_class c join published using (oid)
  union all select age(a.xmin) from pg_attribute a join published on attrelid = published.oid)
select exists (select from changes where age between 0 and age(catalog_xmin)) from pg_replication_slots where slot_name = $1`

var errCatalogChanged = errors.New("a published table was created or altered recently")

// CheckCatalog returns an error unless the publication's tables are unchanged for every transaction that the slot still decodes.
func CheckCatalog(ctx context.Context, conn *pgx.Conn, slotName, publication string) error {
	var changed bool
	if err := conn.QueryRow(ctx, catalogChangedSQL, slotName, publication).Scan(&changed); err != nil || !changed {
		return err
	}
	return errCatalogChanged
}
