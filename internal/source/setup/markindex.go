package setup

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// withoutMarkIndexSQL lists the table $1, or its partitions, if no valid index has the rows without the mark $3 in the order of column $2.
const withoutMarkIndexSQL = `
select array(
  select format('%I.%I', nspname, relname) from pg_class c join pg_namespace n on n.oid = relnamespace
   where c.oid in (select $1::text::regclass union select relid from pg_partition_tree($1::text::regclass)) and relkind = 'r'
     and not exists (
         select from pg_index i join pg_attribute a on a.attrelid = i.indrelid and a.attnum = i.indkey[0]
          where i.indrelid = c.oid and i.indisvalid and a.attname = $2::text
            and pg_index_column_has_property(i.indexrelid, 1, 'orderable')
            and pg_get_expr(i.indpred, i.indrelid) = format('(%I IS NULL)', $3::text))
   order by 1)`

// MarkIndexWarnings returns a warning if a table with a mark column lacks the index on its unmarked rows. walpost does not
// create that index, because marks are for tables that it may not alter.
func MarkIndexWarnings(ctx context.Context, conn *pgx.Conn, t slot.Table, marks string) ([]*slot.Error, error) {
	if marks == "" {
		return nil, nil
	}
	has, err := lacking(ctx, conn, t, marks)
	if err != nil {
		return nil, err
	}
	table := pg.QuoteQualified(t.Schema, t.Name)
	var unindexed []string
	if err := conn.QueryRow(ctx, withoutMarkIndexSQL, table, has.Number, marks).Scan(&unindexed); err != nil {
		return nil, failed("check the indexes of "+t.String(), err)
	}
	if len(unindexed) == 0 {
		return nil, nil
	}
	definition := fmt.Sprintf(" (%s) where %s is null", pg.QuoteIfNeeded(has.Number), pg.QuoteIfNeeded(marks))
	hint := "create index concurrently on " + unindexed[0] + definition
	if len(unindexed) > 1 {
		hint += fmt.Sprintf("; repeat that for the other partitions (%d more)", len(unindexed)-1)
	}
	if has.Partitioned { // its own index cannot be built concurrently, but adopts those of the partitions
		hint += "; then, for future partitions: create index on " + table + definition
	}
	return []*slot.Error{{
		Kind:     slot.ErrTable,
		Text:     fmt.Sprintf("table %s has no index of its unmarked rows by %s, so every poll may read the whole table", t, has.Number),
		HintText: hint,
	}}, nil
}
