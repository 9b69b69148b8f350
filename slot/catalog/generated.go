package catalog

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// publishesGenerated is the first version whose publications can include generated columns.
const publishesGenerated = 180000

// A publication lists a partitioned table under its own name, its root's, or those of its partitions. Without a column
// list, it has the ordinary columns and the kind of generated ones that pubgencols names.
var publishedColumnsSQL = `
select coalesce(array_agg(distinct attname::text), '{}')
  from %s t join pg_publication p on p.oid = t.pubid
  left join pg_publication_rel entry on entry.prpubid = t.pubid and entry.prrelid = t.relid
  join pg_attribute on attrelid = t.relid and attnum > 0 and not attisdropped
 where $2::text in ('', p.pubname::text)
   and coalesce(attnum = any (entry.prattrs::int2[]), attgenerated in ('', p.pubgencols))
   and t.relid = any (array(select $1::bigint::oid
                            union select relid from pg_partition_ancestors($1::bigint::regclass)
                            union select relid from ` + pg.Partitions("$1::bigint::oid") + ` below))`

// publishedColumns lists the columns of a table that a publication includes; an empty name means any publication.
// It is for deciding about generated columns, and returns nothing on servers that cannot publish them.
func publishedColumns(ctx context.Context, conn *pgx.Conn, table uint32, publication string) (names []string, err error) {
	if version, err := serverVersion(ctx, conn); err != nil || version < publishesGenerated {
		return nil, err
	}
	err = conn.QueryRow(ctx, fmt.Sprintf(publishedColumnsSQL, pg.PublishedTables(conn)), int64(table), publication).Scan(&names)
	return names, err
}
