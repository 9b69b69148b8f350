package pg

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// AdvisoryLock is the number of an advisory lock that a session has in this database, where l is of pg_locks. It is
// to be compared, as in AdvisoryLock + " = 17".
const AdvisoryLock = `l.locktype = 'advisory' and l.granted and l.objsubid = 1 and l.database = (select oid from pg_database where datname = current_database())
   and (l.classid::bigint << 32 | l.objid::bigint)`

// SnapshotLock, followed by the slot's name, names the advisory lock that a relay holds during a snapshot or backfill.
const SnapshotLock = "walpost snapshot "

// ClaimLock, followed by the slot's name, names the advisory lock that a relay shares once it has claimed the
// checkpoint. If walpost's tables are dropped, it shows that they existed.
const ClaimLock = "walpost claim "

// holderSQL finds the session that has an advisory lock. Every role may see which it is, but not always
// the name of its application.
const holderSQL = `
select coalesce(l.pid, 0), coalesce(a.usename::text, ''), coalesce(a.application_name, '')
  from pg_locks l left join pg_stat_activity a on a.pid = l.pid
 where ` + AdvisoryLock + ` = hashtextextended($1, 0) and l.pid is distinct from pg_backend_pid()
 order by l.pid limit 1`

// Holder names the session that has an advisory lock, and says how to end it. Any role that may connect to the
// database can take a lock of which he knows the name, so a wait for one has to say for whom. Both are empty
// where no session has it, or where that is not to be found out.
func Holder(ctx context.Context, db interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}, name string) (who, hint string) {
	var pid int32
	var role, application string
	if err := db.QueryRow(ctx, holderSQL, name).Scan(&pid, &role, &application); err != nil {
		return "", ""
	}
	if pid == 0 {
		return "a prepared transaction holds the lock", endPrepared
	}
	if application != "" {
		application = ", application " + application
	}
	return fmt.Sprintf("PID %d (role %s%s) holds the lock", pid, role, application), fmt.Sprintf("wait for that session to finish or, if it does not belong to walpost, terminate it: select pg_terminate_backend(%d)", pid)
}
