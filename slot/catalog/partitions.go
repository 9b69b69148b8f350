package catalog

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// The TOAST table of a partition is created with it, and again when ALTER TABLE rewrites the partition.
var partitionsSQL = `
select root, n.nspname, c.relname, c.relkind = 'f', c.relpersistence <> 'p', pn.nspname, p.relname, pg_get_expr(c.relpartbound, 0),
       coalesce(toast.xmin <> own.xmin, false), rewrite.later, rewrite.filled,
       c.oid::bigint, c.reltoastrelid::bigint
  from unnest($1::oid[]) root cross join lateral ` + pg.Partitions("root") + ` t
  join pg_class c on c.oid = t.relid join pg_namespace n on n.oid = c.relnamespace
  join pg_class p on p.oid = t.parentrelid join pg_namespace pn on pn.oid = p.relnamespace
  join pg_attribute own on own.attrelid = c.oid and own.attnum = -1
  left join pg_attribute toast on toast.attrelid = c.reltoastrelid and toast.attnum = -1
  ` + rewriteSQL("c", "root") + `
 where c.relkind <> 'p' order by 2, 3`

// checkPartitions refuses a partition whose rows never reach the WAL, and notes which ones may have been such.
func checkPartitions(ctx context.Context, conn *pgx.Conn, tables tableSet) error {
	var roots []uint32
	for _, t := range tables {
		if t.Partitioned {
			t.Rewritten, roots = []stored.RewrittenPartition{}, append(roots, t.OID)
		}
	}
	if len(roots) == 0 {
		return nil
	}
	type partition struct {
		Root uint32
		Table
		Foreign, Unlogged bool
		Parent            Table
		Bound             string
		Rewritten         bool
		Later, Filled     []int16
		OID, Toast        int64
	}
	rows, _ := conn.Query(ctx, partitionsSQL, roots)
	partitions, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (p partition, err error) {
		return p, row.Scan(&p.Root, &p.Schema, &p.Name, &p.Foreign, &p.Unlogged, &p.Parent.Schema, &p.Parent.Name, &p.Bound, &p.Rewritten, &p.Later, &p.Filled, &p.OID, &p.Toast)
	})
	if err != nil {
		return Describe("look up the partitions of the outbox", err)
	}
	for _, p := range partitions {
		switch t := tables[p.Root]; {
		case p.Foreign:
			detach := "alter table " + p.Parent.Quoted() + " detach partition " + p.Quoted()
			return &problem.Error{
				Kind: ErrTable,
				Text: fmt.Sprintf("partition %s of %s is a foreign table: rows that are written to it never reach the WAL", p.Table, t.Table),
				Fix: problem.If("it is an archive", "detach it: %s", detach).
					Else("if events are written to it, replace it with an ordinary partition: begin; %s; create table %s partition of %s %s; "+
						"insert into %s overriding system value select * from %s; commit",
						detach, Table{p.Schema, p.Name + "_logged"}.Quoted(), p.Parent.Quoted(), p.Bound, t.Quoted(), p.Quoted()),
			}
		case p.Unlogged:
			fix := "alter table " + p.Quoted() + " set logged"
			return &problem.Error{
				Kind: ErrTable,
				Text: fmt.Sprintf("partition %s of %s is unlogged: rows that are written to it never reach the WAL", p.Table, t.Table),
				Fix:  problem.SQL(fix).Warn("rows written meanwhile are shown as a gap"),
			}
		case p.Rewritten:
			entry := stored.NewRewrittenPartition(p.OID, p.Toast, p.String())
			t.Rewritten = append(t.Rewritten, entry)
			if p.Later != nil {
				t.Suspect = append(t.Suspect, Rewrite{Partition: entry, LaterColumns: p.Later, FilledColumns: p.Filled})
			}
		}
	}
	return nil
}
