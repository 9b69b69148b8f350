package setup

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/record/tables"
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
		if !opt.CheckByTrigger {
			continue
		}
		var hasTrigger bool
		if err := conn.QueryRow(ctx, checksTriggerSQL, t.Schema, t.Name).Scan(&hasTrigger); err != nil {
			return nil, failed("check the triggers of "+t.String(), err)
		}
		if !hasTrigger {
			warnings = append(warnings, &slot.Error{
				Kind: slot.ErrTable, Text: "--checks trigger has no effect on the existing table " + t.String(),
				HintText: "see docs/reference/outbox-checks.md#converting-a-table",
			})
		}
	}
	exposed, err := exposure(ctx, conn, opt)
	if err != nil {
		return nil, failed("check the privileges on the outbox", err)
	}
	if exposed != nil {
		warnings = append(warnings, exposed)
	}
	undumpable, err := dumpWarning(ctx, conn, opt.Tables)
	if err != nil {
		return warnings, failed("check the privileges on the schema walpost", err)
	}
	if undumpable != nil {
		warnings = append(warnings, undumpable)
	}
	if opt.Polls { // a row that moves keeps its transaction id and its mark
		unindexed, err := MarkIndexWarnings(ctx, conn, opt.Tables[0], opt.Marks)
		return append(warnings, unindexed...), err
	}
	moving, err := rowMovement(ctx, conn, opt.Tables)
	if err != nil {
		return warnings, failed("check the partition keys of the outbox", err)
	}
	partitions, err := PartitionWarnings(ctx, conn, opt.Tables)
	return slices.Concat(warnings, moving, partitions), err
}

// checksTriggerSQL returns whether a table has the trigger of Options.CheckByTrigger.
const checksTriggerSQL = `
select exists (select from pg_trigger join pg_class c on c.oid = tgrelid join pg_namespace n on n.oid = relnamespace
                where nspname = $1 and relname = $2 and tgname = 'walpost_checks')`

// partitionRisksSQL returns the outbox's default partitions, and whether it is partitioned on PostgreSQL 14. A cast to
// regclass would need USAGE on the schema.
const partitionRisksSQL = `
with tree as (
  select relid from unnest($1::text[]) t, parse_ident(t) part,
         pg_partition_tree((select oid from pg_class where relname = part[2]::name and relnamespace = (select oid from pg_namespace where nspname = part[1]::name))))
select array(select distinct format('%I.%I', n.nspname, c.relname)
               from tree join pg_partitioned_table on partdefid = relid join pg_class c on c.oid = relid join pg_namespace n on n.oid = c.relnamespace
              order by 1),
       current_setting('server_version_num')::int < 150000 and exists (select from tree)`

// attachWarning describes a defect of PostgreSQL 14: ATTACH PARTITION does not clear the walsender's cached decision
// that a table is not published.
var attachWarning = &slot.Error{
	Kind: slot.ErrTable,
	Text: "the outbox is partitioned, and on PostgreSQL 14 a table that receives rows and is then attached as a partition " +
		"loses all its new events until the relay reconnects; no gap is reported",
	HintText: "create partitions with CREATE TABLE ... PARTITION OF, or attach them before their first row: see docs/reference/limits.md#attached-partitions-on-postgresql-14",
}

// PartitionWarnings returns the ways in which logical decoding can lose or repeat the events of a partitioned outbox.
func PartitionWarnings(ctx context.Context, conn *pgx.Conn, outbox []slot.Table) (warnings []*slot.Error, err error) {
	var defaults []string
	var attachLoses bool
	if err := conn.QueryRow(ctx, partitionRisksSQL, tables.QuoteEach(outbox)).Scan(&defaults, &attachLoses); err != nil {
		return nil, failed("check the partitions of the outbox", err)
	}
	if len(defaults) > 0 {
		warnings = append(warnings, defaultPartitionWarning(defaults))
	}
	if attachLoses {
		warnings = append(warnings, attachWarning)
	}
	return warnings, nil
}

// defaultPartitionWarning returns one warning for all default partitions. Rows leave one only by a delete and an
// insert, and logical decoding cannot distinguish that insert from a new event.
func defaultPartitionWarning(names []string) *slot.Error {
	name := names[0]
	if len(names) > 1 {
		name += fmt.Sprintf(" (and %d more)", len(names)-1)
	}
	return &slot.Error{
		Kind:     slot.ErrTable,
		Text:     "the outbox has the default partition " + name + ": rows that are moved out of it by delete and insert, as pg_partman does, are published twice",
		HintText: "create partitions ahead of time so that it stays empty, and do not move its rows (pg_partman's partition_data_* functions); consumers can drop the duplicates by id",
	}
}
