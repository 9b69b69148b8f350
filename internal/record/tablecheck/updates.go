package tablecheck

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// updatesSQL counts the updated rows of tables and their partitions, except for walpost's append-only tables. Unlike
// pg_partition_tree, it waits for no lock.
const updatesSQL = `
with recursive tree as (
  select nspname, relname, c.oid
    from pg_class c join pg_namespace n on n.oid = relnamespace
   where (nspname, relname) in (select * from unnest($1::name[], $2::name[]))
     and not exists (select from pg_trigger where tgrelid = c.oid and tgname = 'walpost_append_only' and tgenabled in ('O', 'A'))
  union all
  select nspname, relname, inhrelid from tree join pg_inherits on inhparent = tree.oid)
select nspname::text, relname::text, sum(pg_stat_get_tuples_updated(oid))::bigint
  from tree group by 1, 2 having sum(pg_stat_get_tuples_updated(oid)) > 0`

// CountUpdates returns the number of row updates by table, for the tables whose statistics show any.
func CountUpdates(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) (map[string]int64, error) {
	if cfg.Source == config.SourcePoll {
		return nil, nil // polling reads the committed row
	}
	schemas, names := catalog.SplitTables(tables)
	counts := make(map[string]int64)
	_, err := pg.Inquire(ctx, conn, updatesSQL, func(sql string) error {
		var t catalog.Table
		var count int64
		found, _ := conn.Query(ctx, sql, schemas, names) // ForEachRow returns the error
		_, err := pgx.ForEachRow(found, []any{&t.Schema, &t.Name, &count}, func() error {
			counts[t.String()] = count
			return nil
		})
		return err
	})
	return counts, err
}

// UpdateWarning names the tables in a result of CountUpdates, except those in which a polling relay marks rows. It
// returns nil if none is left.
func UpdateWarning(ctx context.Context, conn *pgx.Conn, counts map[string]int64) *problem.Error {
	tables := slices.DeleteFunc(slices.Sorted(maps.Keys(counts)), func(table string) bool { return MarkedByPolling(ctx, conn, table) })
	if len(tables) == 0 {
		return nil
	}
	return tableProblem("PostgreSQL's statistics show updates of rows in "+words.FirstNames(tables)+
		": walpost publishes a row as it was inserted, even if the same transaction updates it, and a NULL payload as a tombstone",
		"let the application insert the final payload, key and headers; if the updates mark rows as sent, "+
			"stop that sender before walpost starts, also one that sends from the application after the commit")
}

// MarkedByPolling reports whether a polling relay marks the rows of a table. It does not wait for a lock on the
// cursors, and then assumes that one does.
func MarkedByPolling(ctx context.Context, conn *pgx.Conn, table string) bool {
	var cursors []checkpoint.Polled
	err := pg.InTransaction(ctx, conn, func() (err error) {
		if err = pg.Set(ctx, conn, "lock_timeout", "1ms"); err == nil {
			cursors, err = checkpoint.PollersOf(ctx, conn, table)
		}
		return err
	})
	return pg.SQLState(err) == pgerrcode.LockNotAvailable || slices.ContainsFunc(cursors, func(c checkpoint.Polled) bool { return c.MarkColumn != "" })
}
