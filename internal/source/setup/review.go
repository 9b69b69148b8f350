package setup

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/record/selection"
	"github.com/walpost/walpost/slot"
)

// Review checks the outbox tables after Run or Poll. It adds notes to their steps, and returns warnings about what
// works but is probably not intended.
func Review(ctx context.Context, conn *pgx.Conn, opt Options, result *Result) (warnings []*slot.Error, err error) {
	for _, t := range opt.Tables {
		i := slices.IndexFunc(result.Steps, func(s Step) bool { return s.Name == "table" && s.Object == t.String() })
		if err := noteDefaultPrivileges(ctx, conn, opt, t, &result.Steps[i]); err != nil {
			return nil, failed("check the default privileges on "+t.String(), err)
		}
	}
	exposed, err := exposure(ctx, conn, opt)
	if err != nil {
		return nil, failed("check the privileges on the outbox", err)
	}
	if exposed != nil {
		warnings = append(warnings, exposed)
	}
	if opt.Polls { // a row that moves keeps its transaction id and its mark
		return warnings, nil
	}
	moving, err := rowMovement(ctx, conn, opt.Tables)
	if err != nil {
		return warnings, failed("check the partition keys of the outbox", err)
	}
	defaults, err := DefaultPartitions(ctx, conn, opt.Tables)
	return slices.Concat(warnings, moving, defaults), err
}

// defaultPartitionsSQL lists the default partitions that are outbox tables or belong to one. A cast to regclass
// would need USAGE on the schema.
const defaultPartitionsSQL = `
select distinct format('%I.%I', n.nspname, c.relname)
  from unnest($1::text[]) t, parse_ident(t) part,
       pg_partition_tree((select oid from pg_class where relname = part[2]::name and relnamespace = (select oid from pg_namespace where nspname = part[1]::name)))
  join pg_partitioned_table on partdefid = relid join pg_class c on c.oid = relid join pg_namespace n on n.oid = c.relnamespace
 order by 1`

// DefaultPartitions returns one warning if the outbox has default partitions. Rows leave one only by a delete and an
// insert, and logical decoding cannot distinguish that insert from a new event.
func DefaultPartitions(ctx context.Context, conn *pgx.Conn, tables []slot.Table) ([]*slot.Error, error) {
	var names []string
	if err := conn.QueryRow(ctx, "select array("+defaultPartitionsSQL+")", selection.QuoteEach(tables)).Scan(&names); err != nil {
		return nil, failed("check the outbox for default partitions", err)
	}
	if len(names) == 0 {
		return nil, nil
	}
	name := names[0]
	if len(names) > 1 {
		name += fmt.Sprintf(" (and %d more)", len(names)-1)
	}
	return []*slot.Error{{
		Kind:     slot.ErrTable,
		Text:     "the outbox has the default partition " + name + ": rows that are moved out of it by delete and insert, as pg_partman does, are published twice",
		HintText: "create partitions ahead of time so that it stays empty, and do not move its rows (pg_partman's partition_data_* functions); consumers can drop the duplicates by id",
	}}, nil
}
