package setup

import (
	"context"
	"fmt"
	"regexp"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot/catalog"
)

// partitionKeysSQL lists the columns that decide between published partitions: those in the partition key, also in an
// expression, of an outbox table, of a partition below it, or of a table with several partitions that are outbox tables.
// walpost's own trigger refuses every update.
const partitionKeysSQL = `
with parents (oid) as (
  select relid::oid from unnest($1::text[]) t, pg_partition_tree(to_regclass(t))
  union select relid::oid from unnest($1::text[]) t, pg_partition_ancestors(to_regclass(t)) group by 1 having count(*) > 1)
select format('%I.%I', n.nspname, c.relname), a.attname::text, a.attidentity <> '', coalesce(pg_get_expr(d.adbin, d.adrelid), '')
  from parents join pg_class c using (oid) join pg_namespace n on n.oid = c.relnamespace
  join pg_depend k on k.classid = 'pg_class'::regclass and k.objid = c.oid and k.refclassid = k.classid and k.refobjid = c.oid and k.deptype = 'i'
  join pg_attribute a on a.attrelid = c.oid and a.attnum = k.objsubid
  left join pg_attrdef d on d.adrelid = c.oid and d.adnum = a.attnum
 where c.relkind = 'p' and not exists (select from pg_trigger where tgrelid = c.oid and tgname = 'walpost_append_only' and tgenabled in ('O', 'A'))
 order by c.relispartition, 1, a.attnum`

// partitionKey is a column of a partition key.
type partitionKey struct {
	Table, Column string
	Identity      bool
	Default       string
}

var (
	writtenOnce = regexp.MustCompile(`(?i)^(creat|insert|occur)|^((event|aggregate|tenant)_?)?id$|^aggregate_?type$`)
	rewritten   = regexp.MustCompile(`(?i)updat|modif|chang|last|next|retry|attempt|process|publish|sent|lock|avail|schedul|due|visible`)
	fromServer  = regexp.MustCompile(`(?i)nextval\(|now\(\)|current_(date|timestamp)|localtimestamp|_timestamp\(\)`)
)

// mayChange guesses whether an application updates the column, which the catalog does not record. It assumes so
// unless the column identifies the event or holds the time of the insert.
func (k partitionKey) mayChange() bool {
	return !k.Identity && !writtenOnce.MatchString(k.Column) && (!fromServer.MatchString(k.Default) || rewritten.MatchString(k.Column))
}

// movementWarnings names the partition keys that an update may change. PostgreSQL then moves the row, and logical
// decoding reports an insert that cannot be told from a new event.
func movementWarnings(keys []partitionKey) (warnings []*problem.Error) {
	reported := make(map[string]bool) // subpartitions usually repeat one key
	for _, key := range keys {
		if key.mayChange() && !reported[key.Column] {
			reported[key.Column] = true
			text := "table " + key.Table + " is partitioned by " + pg.QuoteIfNeeded(key.Column) +
				": an update of that column can move a row to another partition, which publishes its event again"
			warnings = append(warnings, newError(catalog.ErrTable, text, "do not update that column (walpost does not need rows "+
				"marked as published), or partition by one that never changes, such as the insert time"))
		}
	}
	return warnings
}

// defaultPartitionsSQL returns the outbox's default partitions. A cast to regclass would need USAGE on the schema.
const defaultPartitionsSQL = `
with tree as (
  select relid from unnest($1::text[]) t, parse_ident(t) part,
         pg_partition_tree((select oid from pg_class where relname = part[2]::name and relnamespace = (select oid from pg_namespace where nspname = part[1]::name))))
select array(select distinct format('%I.%I', n.nspname, c.relname)
               from tree join pg_partitioned_table on partdefid = relid join pg_class c on c.oid = relid join pg_namespace n on n.oid = c.relnamespace
              order by 1)`

// PartitionWarnings returns the ways in which logical decoding can repeat the events of a partitioned outbox.
func PartitionWarnings(ctx context.Context, conn *pgx.Conn, outbox []catalog.Table) ([]*problem.Error, error) {
	var r risks
	err := r.readPartitions(ctx, conn, outbox)
	return r.warnings(), err
}

func (r *risks) readPartitions(ctx context.Context, conn *pgx.Conn, outbox []catalog.Table) error {
	err := conn.QueryRow(ctx, defaultPartitionsSQL, tables.QuoteEach(outbox)).Scan(&r.defaultPartitions)
	return failed("check the partitions of the outbox", err)
}

// defaultPartitionWarning returns one warning for all default partitions. Rows leave one only by a delete and an
// insert, and logical decoding cannot distinguish that insert from a new event.
func defaultPartitionWarning(names []string) *problem.Error {
	name := names[0]
	if len(names) > 1 {
		name += fmt.Sprintf(" (and %d more)", len(names)-1)
	}
	return &problem.Error{
		Kind: catalog.ErrTable,
		Text: "the outbox has the default partition " + name + ": rows that are moved out of it by delete and insert, as pg_partman does, are published twice",
		Fix:  problem.Plain("create partitions ahead of time so that it stays empty, and do not move its rows (pg_partman's partition_data_* functions); consumers can drop the duplicates by id"),
	}
}
