package setup

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// polledTable adds the column tx and two indexes to an outbox. Its statements consult the catalog themselves, so that
// init and its printed script share them, and both can be repeated after an interruption.
type polledTable struct {
	slot.Table
	number string // the sequence column
}

func (t polledTable) quoted() string   { return pg.QuoteQualified(t.Schema, t.Name) }
func (t polledTable) regclass() string { return pg.QuoteLiteral(t.quoted()) + "::regclass" }

// doBlock returns a DO statement, with a quote that no name in its body can end.
func doBlock(body string) string {
	tag := "$walpost$"
	for strings.Contains(body, tag) {
		tag = strings.TrimSuffix(tag, "$") + "_$"
	}
	return "do " + tag + " " + body + " " + tag
}

// briefLockSQL changes a table's catalog entries if a query finds a row. Writers queue up after a session that waits for
// a strong lock, so each wait is short. The first lock lets writers pass, and waits long enough to cancel an autovacuum.
const briefLockSQL = `declare missing record; timeout text := current_setting('lock_timeout'); begin
if not exists (%[2]s) then return; end if;
set local lock_timeout = '5s';
lock table %[1]s in share update exclusive mode;
for attempt in 1..10 loop
  begin
    perform set_config('lock_timeout', attempt * 100 || 'ms', true);
    %[3]s;
    exit;
  exception when lock_not_available then
    if attempt = 10 then raise; end if;
    perform pg_sleep(1);
  end;
end loop;
perform set_config('lock_timeout', timeout, true);
end`

// beforeAll is the tx of rows that are older than the column: the lowest transaction id.
const beforeAll = "3"

// addColumnSQL adds the column tx without rewriting the table.
func (t polledTable) addColumnSQL() string {
	lacks := "select where not exists (select from pg_attribute where attrelid = " + t.regclass() + " and attname = 'tx')"
	add := "alter table " + t.quoted() + " add column if not exists tx xid8 not null default '" + beforeAll + "';\n" +
		"    alter table " + t.quoted() + " alter column tx set default pg_current_xact_id()"
	return doBlock(fmt.Sprintf(briefLockSQL, t.quoted(), lacks, add))
}

// missingIndexesSQL lists the indexes that the table lacks, by the rules of poll.Columns.
func (t polledTable) missingIndexesSQL() string {
	return fmt.Sprintf(`
  select c.oid::regclass as outbox, col, kind
    from pg_class c, lateral (values ('tx', 'index'), (%s, case c.relkind when 'p' then 'index' else 'unique index' end)) wanted (col, kind)
   where c.oid = %s and not exists (
         select from pg_index i join pg_attribute a on a.attrelid = i.indrelid and a.attnum = i.indkey[0]
          where i.indrelid = c.oid and a.attname = col and i.indisvalid and i.indpred is null
            and (kind = 'index' or i.indisunique and i.indnkeyatts = 1))`, pg.QuoteLiteral(t.number), t.regclass())
}

// listBuildsSQL returns the statements that build the missing indexes concurrently, on the table or on each of its
// partitions. They first drop the invalid indexes of interrupted builds. A partition's index counts only if PostgreSQL
// can attach it to the parent's: it has the same definition, and does not belong to an unfinished one.
func (t polledTable) listBuildsSQL() string {
	return `with missing as (` + t.missingIndexesSQL() + `),
needed as (
  select c.oid::regclass as heap, col, kind, format(' USING btree (%I)', col) as definition
    from missing, lateral (select outbox union select relid from pg_partition_tree(outbox)) tree (relid)
    join pg_class c on c.oid = tree.relid and c.relkind = 'r'),
present as (
  select heap, col, i.indexrelid::regclass as name, root.indisvalid as valid, root.indexrelid <> i.indexrelid as attached
    from needed join pg_index i on i.indrelid = heap and i.indisunique = (kind <> 'index')
    join pg_index root on root.indexrelid = coalesce(pg_partition_root(i.indexrelid), i.indexrelid)
   where right(pg_get_indexdef(i.indexrelid), length(definition)) = definition)
select statement from (
  select 1, format('drop index concurrently if exists %s', name) from present where not valid and not attached
  union all
  select 2, format('create %s concurrently on %s (%I)', kind, heap, col) from needed
   where (heap, col) not in (select heap, col from present where valid)) steps (step, statement)
 order by step, statement`
}

// addIndexesSQL creates the missing indexes under a lock. That is only a catalog change if the table is empty, or if all
// its partitions have them.
func (t polledTable) addIndexesSQL() string {
	create := "for missing in " + t.missingIndexesSQL() + `
    loop
      execute format('create %s on %s (%I)', missing.kind, missing.outbox, missing.col);
    end loop`
	return doBlock(fmt.Sprintf(briefLockSQL, t.quoted(), t.missingIndexesSQL(), create))
}

// plainScriptPage explains how to run the printed script without psql.
const plainScriptPage = "docs/reference/polling-migrations.md"

// refuseFilledSQL fails if addIndexesSQL would have to index rows.
func (t polledTable) refuseFilledSQL() string {
	return doBlock(`begin if exists (` + t.missingIndexesSQL() + `) and exists (select from ` + t.quoted() + `) then
  raise exception 'the outbox already has rows, so this script would block writes while it builds indexes'
    using errcode = 'object_in_use', hint = 'build them concurrently first: see ` + plainScriptPage + `';
end if; end`)
}

// upgrade prepares a table that may be in use. Each step commits by itself.
func (t polledTable) upgrade(ctx context.Context, conn *pgx.Conn, progress func(string)) error {
	if err := t.awaitOtherBuilds(ctx, conn, progress); err != nil {
		return failed("check for index builds on "+t.String(), err)
	}
	if err := execWithoutTimeout(ctx, conn, t.addColumnSQL()); err != nil {
		return rolledBack("add the column tx to "+t.String(), err)
	}
	for range 2 { // the second pass covers partitions that were added during the first
		if err := t.buildIndexes(ctx, conn, progress); err != nil {
			return err
		}
	}
	if err := execWithoutTimeout(ctx, conn, t.addIndexesSQL()); err != nil {
		return failed("attach the partitions' indexes to "+t.String(), err)
	}
	return nil
}

func (t polledTable) buildIndexes(ctx context.Context, conn *pgx.Conn, progress func(string)) error {
	var statements []string
	err := pg.InTransaction(ctx, conn, func() (err error) { // its search_path makes the server qualify all names
		rows, _ := conn.Query(ctx, t.listBuildsSQL())
		statements, err = pgx.CollectRows(rows, pgx.RowTo[string])
		return err
	})
	if err != nil {
		return failed("list the indexes of "+t.String(), err)
	}
	if len(statements) > 0 {
		progress("indexing " + t.String() + " concurrently: this waits for open transactions, and does not block writes")
	}
	for _, statement := range statements {
		_, err := conn.Exec(ctx, statement)
		if code := pg.SQLState(err); code == pgerrcode.QueryCanceled || code == pgerrcode.LockNotAvailable {
			return &slot.Error{
				Kind: slot.ErrServer, Text: statement, SQLState: code, Err: err,
				HintText: "run the command again on a direct connection: through a pooler, the role's timeouts apply to the build",
			}
		}
		if err != nil {
			return failed(statement, err)
		}
	}
	return nil
}

// awaitOtherBuilds waits while another session indexes the table, as that of a killed init still does. Its index is
// invalid until then, and must not be dropped.
func (t polledTable) awaitOtherBuilds(ctx context.Context, conn *pgx.Conn, progress func(string)) error {
	sql := fmt.Sprintf(`select coalesce(min(pid), 0) from pg_stat_progress_create_index join pg_locks using (pid)
 where datname = current_database() and (relation = %[1]s or pg_partition_root(relation) = %[1]s)`, t.regclass())
	for announced := 0; ; {
		var pid int
		if err := pg.InquireRow(ctx, conn, sql).Scan(&pid); err != nil || pid == 0 {
			return err
		}
		if pid != announced {
			progress(fmt.Sprintf("waiting for PID %d, which is building an index on %s", pid, t))
			announced = pid
		}
		if err := retry.Wait(ctx, 500*time.Millisecond); err != nil {
			return err
		}
	}
}

// execWithoutTimeout runs a statement that limits its own waits, in a transaction of its own.
func execWithoutTimeout(ctx context.Context, conn *pgx.Conn, statement string) error {
	return pg.InTransaction(ctx, conn, func() error {
		_, err := conn.Exec(ctx, "set local statement_timeout = 0; "+statement)
		return err
	})
}

// connectForBuilds opens a connection without the role's timeouts. A concurrent build cannot use SET LOCAL, and a pooler
// would pass SET on to the application, so they are startup parameters. A pooler may refuse those.
func connectForBuilds(ctx context.Context, cfg *pgx.ConnConfig, application string, version int) (*pgx.Conn, error) {
	unlimited := cfg.Copy()
	unlimited.RuntimeParams["statement_timeout"] = "0"
	unlimited.RuntimeParams["lock_timeout"] = "0"
	unlimited.RuntimeParams["default_transaction_read_only"] = "off"
	if version >= 170000 {
		unlimited.RuntimeParams["transaction_timeout"] = "0"
	}
	if conn, err := pg.Connect(ctx, unlimited, application); err == nil {
		return conn, nil
	}
	return pg.Connect(ctx, cfg, application)
}
