package source

import (
	"context"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// Queries gathers facts one by one, so that a query which the server refuses leaves only its own fact unknown.
type Queries struct {
	Conn  *pgx.Conn
	Facts *diagnose.Facts
	// Err is a failure that no further query can get past, such as a lost connection.
	Err error
}

// Run calls query unless Err is set. A table of walpost that is missing or unreadable is no failure.
func (q *Queries) Run(subject string, query func() error) {
	if q.Err != nil {
		return
	}
	switch err := query(); {
	case checkpoint.IgnoreNoStore(err) == nil:
	case q.Conn.IsClosed():
		q.Err = pg.Describe(err)
	case pg.SQLState(err) == "":
		q.Err = err
	case problem.RemedyOf(err) != nil:
		q.Facts.Failed = append(q.Facts.Failed, diagnose.FailedQuery{Subject: subject, Err: err})
	default:
		q.Facts.Failed = append(q.Facts.Failed, diagnose.FailedQuery{Subject: subject, Err: pg.Describe(err)})
	}
}

// Read runs a query that takes the name of the slot or cursor, and returns its result.
func Read[T, DB any](ctx context.Context, q *Queries, subject string, read func(context.Context, DB, string) (T, error)) (fact T) {
	q.Run(subject, func() (err error) {
		fact, err = read(ctx, any(q.Conn).(DB), q.Facts.Name) // DB is *pgx.Conn or checkpoint.Executor
		return err
	})
	return fact
}

// followersSQL names the physical replication clients that are not backup tools, and the physical slots without
// a client. Every role can read these columns.
const followersSQL = `
select array(
  select coalesce(s.slot_name::text, a.application_name)
    from pg_stat_replication r join pg_stat_activity a using (pid) left join pg_replication_slots s on s.active_pid = r.pid
   where a.datid is null and a.application_name !~ '^(pg_basebackup|pg_receivewal|barman|wal-g)'
  union all
  select slot_name::text from pg_replication_slots where slot_type = 'physical' and not active and restart_lsn is not null
  order by 1)`

// Followers returns the standbys of a primary, as far as it reveals them.
func Followers(ctx context.Context, conn *pgx.Conn, info *slot.Info) (names []string, err error) {
	if info.Exists && !info.InRecovery {
		err = pg.InquireRow(ctx, conn, followersSQL).Scan(&names)
	}
	return names, err
}

// senderSQL returns no row for a role that may not see the session's state.
const senderSQL = `
select lower(coalesce(a.wait_event, '')), coalesce(s.spill_bytes, 0), coalesce(s.stream_bytes, 0)
  from pg_stat_activity a left join pg_stat_replication_slots s on s.slot_name = $2
 where a.pid = $1 and a.state is not null`

// sampleSender watches the WAL sender of a slot with a backlog for a moment.
func sampleSender(ctx context.Context, conn *pgx.Conn, info *slot.Info) (s diagnose.Sender) {
	if info.ActivePID == nil || info.LagBytes == nil || *info.LagBytes < diagnose.Backlog {
		return s
	}
	const samples, interval = 7, 40 * time.Millisecond
	var streamedBefore int64
	for before := int64(0); s.Samples < samples && retry.Wait(ctx, interval) == nil; s.Samples++ {
		var wait string
		var spilled, streamed int64
		if pg.InquireRow(ctx, conn, senderSQL, *info.ActivePID, info.Name).Scan(&wait, &spilled, &streamed) != nil {
			break
		}
		switch wait {
		case "walsenderwritedata", "clientwrite":
			s.Blocked++
		case "walsenderwaitforwal", "walsendermain", "waitforstandbyconfirmation":
			s.Idle++
		}
		s.Spills = s.Spills || strings.HasPrefix(wait, "reorderbuffer") || s.Samples > 0 && spilled > before
		before = spilled
		s.Streams = s.Streams || s.Samples > 0 && streamed > streamedBefore
		streamedBefore = streamed
	}
	return s
}
