package setup

import (
	"context"
	"regexp"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot"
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

// rowMovement warns of partition keys that an update may change. PostgreSQL then moves the row, and logical decoding
// reports an insert that cannot be told from a new event.
func rowMovement(ctx context.Context, conn *pgx.Conn, outbox []slot.Table) ([]*slot.Error, error) {
	rows, err := conn.Query(ctx, partitionKeysSQL, tables.QuoteEach(outbox))
	if err != nil {
		return nil, err
	}
	keys, err := pgx.CollectRows(rows, pgx.RowToStructByPos[partitionKey])
	if err != nil {
		return nil, err
	}
	var warnings []*slot.Error
	told := make(map[string]bool) // subpartitions usually repeat one key
	for _, k := range keys {
		if !k.mayChange() || told[k.Column] {
			continue
		}
		told[k.Column] = true
		warnings = append(warnings, &slot.Error{
			Kind: slot.ErrTable,
			Text: "table " + k.Table + " is partitioned by " + pg.QuoteIfNeeded(k.Column) +
				": an update of that column can move a row to another partition, which publishes its event again",
			HintText: "do not update that column (walpost does not need rows marked as published), or partition by one that never changes, such as the insert time",
		})
	}
	return warnings, nil
}
