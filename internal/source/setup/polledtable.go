package setup

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// polledTable adds the column tx and two indexes to an outbox. Its statements consult the catalog themselves, so that
// init and its printed script share them, and both can be repeated after an interruption.
type polledTable struct {
	catalog.Table
	number string // the sequence column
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
	lacks := "select where not exists (select from pg_attribute where attrelid = " + regclass(t.Table) + " and attname = 'tx')"
	add := "alter table " + t.Quoted() + " add column if not exists tx xid8 not null default '" + beforeAll + "';\n" +
		"    alter table " + t.Quoted() + " alter column tx set default pg_current_xact_id()"
	return pg.DoBlock("walpost", fmt.Sprintf(briefLockSQL, t.Quoted(), lacks, add))
}

// missingIndexesSQL lists the indexes that the table lacks, by the rules of poll.Columns.
func (t polledTable) missingIndexesSQL() string {
	return fmt.Sprintf(`
  select c.oid::regclass as outbox, col, kind
    from pg_class c, lateral (values ('tx', 'index'), (%s, case c.relkind when 'p' then 'index' else 'unique index' end)) wanted (col, kind)
   where c.oid = %s and not exists (
         select from pg_index i join pg_attribute a on a.attrelid = i.indrelid and a.attnum = i.indkey[0]
          where i.indrelid = c.oid and a.attname = col and i.indisvalid and i.indpred is null
            and (kind = 'index' or i.indisunique and i.indnkeyatts = 1))`, pg.QuoteLiteral(t.number), regclass(t.Table))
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
	return pg.DoBlock("walpost", fmt.Sprintf(briefLockSQL, t.Quoted(), t.missingIndexesSQL(), create))
}

// migrationsPage explains how to prepare a table for the script.
const migrationsPage = "docs/polling.md#setting-up-polling-with-a-migration-tool"

// concurrentSQL prepares an unpartitioned table by hand, without blocking its writers.
const concurrentSQL = `
  set lock_timeout = '1s';
  alter table %[1]s add column if not exists tx xid8 not null default '3', alter column tx set default pg_current_xact_id();
  reset lock_timeout;
  create index concurrently on %[1]s (tx);
  create unique index concurrently on %[1]s (seq);`

// planTxColumn adds the column tx and the indexes to the step of a table. An existing table is indexed concurrently
// beforehand, which plain SQL cannot do conditionally.
func (p *planner) planTxColumn(t catalog.Table, step *Step) {
	table := polledTable{t, cmp.Or(p.polling.columns.Number, "seq")}
	if p.tables[t].def == nil {
		const why = "-- The transaction id tx identifies new rows, and the sequence column seq determines their order.\n"
		step.sql = append(step.sql, why+table.addColumnSQL(), table.addIndexesSQL())
	} else if !p.polling.columns.Prepared {
		step.State = Upgraded
		p.add(Step{phase: preparing, run: table.upgrade})
	}
	if p.script {
		const risk = "if the table has rows and lacks the indexes for polling, this script blocks writes and reads while it builds them"
		const advice = "to avoid that, first run these one by one (for partitions, or if seq is unique, see " + migrationsPage + "):"
		warning := newError(catalog.ErrTable, risk, advice+fmt.Sprintf(strings.ReplaceAll(concurrentSQL, "\n ", ""), t.Quoted()))
		comment := "Warning: " + risk + ";\n" + advice + fmt.Sprintf(concurrentSQL, t.Quoted())
		p.add(Step{phase: preparing, Warning: warning, comment: comment})
	}
}

// upgrade prepares a table that may be in use. Each statement commits by itself.
func (t polledTable) upgrade(a *applier, ctx context.Context) error {
	if err := a.reconnectWithoutTimeouts(ctx); err != nil {
		return err
	}
	if err := t.awaitOtherBuilds(ctx, a.primary, a.Progress); err != nil {
		return failed("check for index builds on "+t.String(), err)
	}
	if err := execWithoutTimeout(ctx, a.primary, t.addColumnSQL()); err != nil {
		return a.rolledBack("add the column tx to "+t.String(), err)
	}
	a.committed = true
	for range 2 { // the second pass covers partitions that were added during the first
		if err := t.buildIndexes(ctx, a.primary, a.Progress); err != nil {
			return err
		}
	}
	return failed("attach the partitions' indexes to "+t.String(), execWithoutTimeout(ctx, a.primary, t.addIndexesSQL()))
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
			return &problem.Error{
				Kind: catalog.ErrServer, Text: statement + ": " + err.Error(), Err: err,
				Fix: problem.Plain("run the command again on a direct connection: through a pooler, the role's timeouts apply to the build"),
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
 where datname = current_database() and (relation = %[1]s or pg_partition_root(relation) = %[1]s)`, regclass(t.Table))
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

// polledComment is the line in the comment of the column tx which says that the table has had a cursor. It outlives the
// schema walpost. Later releases must recognize it.
const polledComment = "Polled by walpost."

// readCommentSQL returns the comment of the column tx.
func (t polledTable) readCommentSQL() string {
	return "(select col_description(attrelid, attnum) from pg_attribute where attrelid = " + regclass(t.Table) + " and attname = 'tx')"
}

// hasCommentSQL is true if the column tx has the polledComment.
func (t polledTable) hasCommentSQL() string {
	return "strpos(coalesce(" + t.readCommentSQL() + ", ''), '" + polledComment + "') > 0"
}

// addCommentSQL appends the polledComment to the user's own comment. Its lock lets writers pass.
func (t polledTable) addCommentSQL() string {
	return pg.DoBlock("walpost", "begin if not "+t.hasCommentSQL()+" then\n"+
		"  execute format('comment on column %s.tx is %L', "+regclass(t.Table)+", concat_ws(chr(10),\n"+
		"    "+t.readCommentSQL()+", '"+polledComment+"'));\nend if; end")
}

// planTxComment adds the polledComment. Only the table's owner may set it, and relays work without it.
func (p *planner) planTxComment() {
	statement := polledTable{Table: p.Tables[0]}.addCommentSQL()
	if p.script {
		p.add(Step{phase: creating, comment: "This comment lets init report a gap if walpost's tables are dropped.", sql: []string{statement}})
		return
	}
	p.add(Step{phase: finishing, run: func(a *applier, ctx context.Context) error {
		if err := execWithoutTimeout(ctx, a.primary, statement); err != nil {
			const text = "could not add walpost's comment to the column tx, so no gap is recorded if walpost's tables are dropped"
			a.step.Warning = &problem.Error{Kind: catalog.ErrTable, Text: text + ": " + err.Error(), Err: err, Fix: problem.Plain("run this command again as the table's owner")}
		}
		return nil
	}})
}
