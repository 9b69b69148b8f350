package pg

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
)

// LongWait is the time after which walpost looks what the server waits for.
const LongWait = 3 * time.Second

// ErrNoStandby says that commits wait for a synchronous standby. No timeout of the server ends that wait.
var ErrNoStandby = errors.New("commits wait for a synchronous standby")

func noStandby(names string) *Error {
	return &Error{
		Err:  ErrNoStandby,
		Text: ErrNoStandby.Error() + " that is down or not responding: synchronous_standby_names is " + QuoteLiteral(names),
		Fix: problem.Do("start that standby or, if it was promoted, point the DSN to it").
			Or("To continue without a synchronous standby, see docs/high-availability.md#failover"),
	}
}

// missingSQL gives the setting if fewer standbys are connected than it asks for. A role without pg_read_all_stats
// sees only their names: then each one counts that the setting may mean.
const missingSQL = `
select names from current_setting('synchronous_standby_names') names
 where names <> '' and not pg_is_in_recovery() and current_setting('synchronous_commit') not in ('local', 'off')
   and coalesce(substring(lower(names) from '^\s*(?:any|first)?\s*(\d+)\s*\(')::int, 1) > (
       select count(*) from pg_stat_replication
        where coalesce(sync_state in ('sync', 'quorum'), names like '%*%' or strpos(lower(names), lower(application_name)) > 0))`

// MissingStandbys says that the server lacks synchronous standbys; nil: it does not, or it does not tell.
func MissingStandbys(ctx context.Context, conn *pgx.Conn) *Error {
	var names string
	if conn.QueryRow(ctx, missingSQL).Scan(&names) != nil {
		return nil
	}
	return noStandby(names)
}

type (
	tellKey  struct{}
	watchKey struct{}
)

// OnWait gives a context in which tell is called with the reason of a long wait, again and again while it lasts.
// Another goroutine may call it.
func OnWait(ctx context.Context, tell func(*Error)) context.Context {
	return context.WithValue(ctx, tellKey{}, tell)
}

// TellWait gives the reason of a long wait to the function of OnWait, if there is one.
func TellWait(ctx context.Context, why *Error) {
	if tell, ok := ctx.Value(tellKey{}).(func(*Error)); ok {
		tell(why)
	}
}

// mayCommit says whether a statement may end a transaction that has written. Those that only read can take hours.
func mayCommit(sql string, status byte) bool {
	sql = strings.TrimSpace(sql)
	first := sql[:min(len(sql), 6)]
	return strings.EqualFold(first, "commit") || status == 'I' && !strings.EqualFold(first, "select")
}

// watch looks what a statement waits for, from LongWait on until unwatch gets the context.
func watch(ctx context.Context, conn *pgx.Conn, sql string) context.Context {
	if ctx.Value(tellKey{}) == nil || !mayCommit(sql, conn.PgConn().TxStatus()) {
		return ctx
	}
	pid := BackendPID(conn)
	stop := WhileWaiting(ctx, func(ctx context.Context) *Error { return waitsFor(ctx, &conn.Config().Config, pid) })
	return context.WithValue(ctx, watchKey{}, stop)
}

// WhileWaiting asks for the reason of a wait, from LongWait on until stop is called, and gives it to the function of OnWait.
// ask gives nil where it knows none. It runs in another goroutine.
func WhileWaiting(ctx context.Context, ask func(context.Context) *Error) (stop func()) {
	if ctx.Value(tellKey{}) == nil {
		return func() {}
	}
	running, end := context.WithCancel(ctx)
	timer := time.AfterFunc(LongWait, func() {
		for {
			if why := ask(running); why != nil && running.Err() == nil {
				TellWait(ctx, why)
			}
			select {
			case <-running.Done():
				return
			case <-time.After(2 * LongWait):
			}
		}
	})
	return func() { timer.Stop(); end() }
}

func unwatch(ctx context.Context) {
	if stop, ok := ctx.Value(watchKey{}).(func()); ok {
		stop()
	}
}

// syncRepSQL needs no right: a role sees its own sessions.
const syncRepSQL = `select current_setting('synchronous_standby_names') from pg_stat_activity where pid::text = $1 and wait_event = 'SyncRep'`

// waitsFor is nil where the session does not wait for a standby, or where that is not known.
func waitsFor(ctx context.Context, cfg *pgconn.Config, pid int) *Error {
	rows := askAside(ctx, cfg, 1, syncRepSQL, []byte(strconv.Itoa(pid)))
	if len(rows) == 0 {
		return nil
	}
	return noStandby(string(rows[0][0]))
}

// askAside asks on a connection of its own, for a short time. It gives no rows where that fails. It changes cfg.
func askAside(ctx context.Context, cfg *pgconn.Config, columns int, sql string, params ...[]byte) [][][]byte {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, _, err := open(ctx, cfg, pgconn.ConnectConfig)
	if err != nil {
		return nil
	}
	defer func() { _ = conn.Close(ctx) }()
	result := conn.ExecParams(ctx, sql, params, nil, nil, nil).Read()
	if result.Err != nil || Columns(columns, result.Rows...) != nil {
		return nil
	}
	return result.Rows
}
