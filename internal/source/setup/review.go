package setup

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/slot/catalog"
)

// risks are the properties of an installation that work, but are probably not intended.
type risks struct {
	withoutTrigger    []string // existing tables on which Desired.CheckByTrigger has no effect
	openRoles         []string
	exposed           []string // the tables that openRoles can use
	cannotDump        []string // owners whose pg_dump fails
	partitionKeys     []partitionKey
	defaultPartitions []string
}

// Review returns the warnings about a finished installation, and adds notes to the report's tables.
func Review(ctx context.Context, conn *pgx.Conn, d Desired, report *Report) ([]*problem.Error, error) {
	for i, t := range d.Tables { // they are the first items
		if err := noteDefaultPrivileges(ctx, conn, d, t, &report.Items[i]); err != nil {
			return nil, failed("check the default privileges on "+t.String(), err)
		}
	}
	var r risks
	err := r.read(ctx, conn, d)
	if err != nil || d.Source != Marks {
		return r.warnings(), err
	}
	unindexed, err := MarkIndexWarnings(ctx, conn, d.Tables[0], d.MarkColumn)
	return append(r.warnings(), unindexed...), err
}

// withoutTriggerSQL lists the tables that lack the trigger of Desired.CheckByTrigger.
const withoutTriggerSQL = `
select array(select array_to_string(parse_ident(t), '.') from unnest($1::text[]) t
              where not exists (select from pg_trigger where tgrelid = to_regclass(t) and tgname = 'walpost_checks'))`

func (r *risks) read(ctx context.Context, conn *pgx.Conn, d Desired) (err error) {
	names := tables.QuoteEach(d.Tables)
	if d.CheckByTrigger {
		if err := conn.QueryRow(ctx, withoutTriggerSQL, names).Scan(&r.withoutTrigger); err != nil {
			return failed("check the triggers of the outbox", err)
		}
	}
	if err := conn.QueryRow(ctx, exposedSQL, names, d.grantees()).Scan(&r.openRoles, &r.exposed); err != nil {
		return failed("check the privileges on the outbox", err)
	}
	err = conn.QueryRow(ctx, cannotDumpSQL, names).Scan(&r.cannotDump)
	if err != nil || d.polls() { // a row that moves between partitions keeps its transaction id and its mark
		return failed("check the privileges on the schema walpost", err)
	}
	rows, _ := conn.Query(ctx, partitionKeysSQL, names)
	r.partitionKeys, err = pgx.CollectRows(rows, pgx.RowToStructByPos[partitionKey])
	if err != nil {
		return failed("check the partition keys of the outbox", err)
	}
	return r.readPartitions(ctx, conn, d.Tables)
}

func (r *risks) warnings() (list []*problem.Error) {
	for _, table := range r.withoutTrigger {
		list = append(list, newError(catalog.ErrTable, "--checks trigger has no effect on the existing table "+table,
			"see docs/reference/outbox-checks.md#converting-a-table"))
	}
	if len(r.openRoles) > 0 {
		list = append(list, exposureWarning(r.openRoles, r.exposed))
	}
	if len(r.cannotDump) > 0 {
		list = append(list, dumpWarning(r.cannotDump))
	}
	list = append(list, movementWarnings(r.partitionKeys)...)
	if len(r.defaultPartitions) > 0 {
		list = append(list, defaultPartitionWarning(r.defaultPartitions))
	}
	return list
}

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

// MarkIndexWarnings returns a warning if a table with a mark column lacks the index on its unmarked rows. walpost does
// not create that index, because marks are for tables that it may not alter. It fails as CheckMarked does.
func MarkIndexWarnings(ctx context.Context, conn *pgx.Conn, t catalog.Table, markColumn string) ([]*problem.Error, error) {
	columns, err := polledColumns(ctx, conn, t, markColumn)
	if err != nil || markColumn == "" {
		return nil, err
	}
	var unindexed []string
	err = conn.QueryRow(ctx, withoutMarkIndexSQL, t.Quoted(), columns.Number, markColumn).Scan(&unindexed)
	if err != nil || len(unindexed) == 0 {
		return nil, failed("check the indexes of "+t.String(), err)
	}
	return []*problem.Error{markIndexWarning(t, columns, markColumn, unindexed)}, nil
}

func markIndexWarning(t catalog.Table, columns poll.Outbox, markColumn string, unindexed []string) *problem.Error {
	definition := fmt.Sprintf(" (%s) where %s is null", pg.QuoteIfNeeded(columns.Number), pg.QuoteIfNeeded(markColumn))
	hint := "create index concurrently on " + unindexed[0] + definition
	if len(unindexed) > 1 {
		hint += fmt.Sprintf("; repeat that for the other partitions (%d more)", len(unindexed)-1)
	}
	if columns.Partitioned { // its own index cannot be built concurrently, but adopts those of the partitions
		hint += "; then, for future partitions: create index on " + t.Quoted() + definition
	}
	text := fmt.Sprintf("table %s has no index of its unmarked rows by %s, so every poll may read the whole table", t, columns.Number)
	return newError(catalog.ErrTable, text, hint)
}
