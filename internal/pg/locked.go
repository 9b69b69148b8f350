package pg

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/silence"
)

// IsLocked says that err is about a table that another session has locked.
func IsLocked(err error) bool { return SQLState(err) == pgerrcode.LockNotAvailable }

// lockedSQL finds the sessions that keep all others from reading a table, because they have a lock on it or on an index,
// or wait for one. It also finds those that have held a table of walpost, or rows of it, for more than a second.
// A role without the right to see it gets no query, and no age. Of the query it takes the first words: the others may be a
// secret, or data of the application.
// A session that waits is replaced by those at the head of its queue, and named in the last column.
const lockedSQL = `
with recursive queue (relation, is_index, waiter, pid) as (
  select l.relation, c.relkind in ('i', 'I'), coalesce(l.pid, 0), coalesce(l.pid, 0)
    from (select relation, pid, bool_or(mode = 'AccessExclusiveLock') as alone from pg_locks
           where (granted or mode = 'AccessExclusiveLock') and mode not in ('AccessShareLock', 'ShareUpdateExclusiveLock')
             and database = (select oid from pg_database where datname = current_database()) group by 1, 2) l
    join pg_class c on c.oid = l.relation left join pg_stat_activity a on a.pid = l.pid
   where c.relkind in ('r', 'p', 'i', 'I') and c.relpersistence <> 't'
     and (l.alone or c.relkind = 'r' and c.relnamespace = to_regnamespace('walpost')
                     and a.wait_event_type is distinct from 'Lock' and coalesce(a.xact_start < now() - interval '1 second', true))
  union
  select q.relation, q.is_index, q.waiter, blocker from queue q, unnest(pg_blocking_pids(q.pid)) blocker)
select q.relation::regclass::text, q.pid::text, coalesce(a.usename::text, ''), coalesce(a.application_name, ''),
       coalesce(extract(epoch from now() - a.xact_start)::bigint::text, ''),
       lower(coalesce(substring(a.query from '^\s*([[:alpha:]]{1,20}(?:\s+[[:alpha:]]{1,20})?)'), '')), coalesce(q.waiter::text, '')
  from (select relation, is_index, pid, min(nullif(waiter, pid)) as waiter from queue group by 1, 2, 3) q
  left join pg_stat_activity a on a.pid = q.pid
 where cardinality(pg_blocking_pids(q.pid)) = 0
 order by q.is_index, a.xact_start limit 3`

// locks is a tracer that has the server's error say who has locked what. By then the statement
// does not wait any more, so pg_blocking_pids would be empty. It also watches commits that take long: see OnWait.
// Each successful query restarts the timeouts of package silence in its context.
type locks struct {
	pooled bool // see IsPooled
}

// endKey carries the result of pinSyntax from a query's start to its end.
type endKey struct{}

func (locks) TraceQueryStart(ctx context.Context, conn *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	if end := pinSyntax(ctx, conn.PgConn(), data.SQL); end != nil {
		ctx = context.WithValue(ctx, endKey{}, end)
	}
	return watch(ctx, conn, data.SQL)
}

func (locks) TraceQueryEnd(ctx context.Context, conn *pgx.Conn, data pgx.TraceQueryEndData) {
	unwatch(ctx)
	if data.Err == nil {
		silence.Restart(ctx)
	}
	if end, ok := ctx.Value(endKey{}).(func()); ok {
		end()
	}
	pinSyntaxAfterBegin(ctx, conn.PgConn(), data.CommandTag)
	nameLockHolder(ctx, conn, data.Err)
}

// nameLockHolder rewrites a lock timeout's message and hint.
func nameLockHolder(ctx context.Context, conn *pgx.Conn, err error) {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || pe.Code != pgerrcode.LockNotAvailable {
		return
	}
	if who, hint := locked(ctx, &conn.Config().Config); who != "" {
		pe.Message, pe.Hint = who, hint
	}
}

// endPrepared is for a transaction that may be a part of one that other databases have committed: only who coordinates them knows.
const endPrepared = "find the transaction in pg_prepared_xacts and check the application's transaction manager: if it has committed the other participants, commit prepared, otherwise rollback prepared"

// locked asks on a connection of its own: the other one may be in a transaction that failed.
func locked(ctx context.Context, cfg *pgconn.Config) (who, hint string) {
	rows := askAside(ctx, cfg, 7, lockedSQL)
	if len(rows) == 0 {
		return "", ""
	}
	var list, ends []string
	for _, row := range rows {
		table, pid, user, application, age, query := string(row[0]), string(row[1]), string(row[2]), string(row[3]), string(row[4]), string(row[5])
		if pid == "0" {
			list = append(list, table+" is locked by a prepared transaction")
			ends = append(ends, endPrepared)
			continue
		}
		of := []string{"role " + user}
		if application != "" {
			of = append(of, "application "+application)
		}
		if age != "" {
			of = append(of, "for "+age+" s")
		}
		text := fmt.Sprintf("%s is locked by PID %s (%s)", table, pid, strings.Join(of, ", "))
		if query != "" {
			text += ": " + query
		}
		if waiter := string(row[6]); waiter != "" {
			text += " (PID " + waiter + " waits for it, and blocks other sessions meanwhile)"
		}
		list, ends = append(list, text), append(ends, "select pg_terminate_backend("+pid+")")
	}
	return strings.Join(list, "; "), "wait for that transaction to finish, or end it: " + strings.Join(slices.Compact(ends), "; ")
}
