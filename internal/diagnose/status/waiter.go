package status

import (
	"context"
	"fmt"
	"hash/crc32"
	"net/url"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
)

// waitPrefix returns the beginning of the application_name with which a process announces a wait. The rest is
// "ID/KIND/CODE", and a checksum stands for the slot's name, which may not fit. The name is not that of an instance,
// because the commands that end a wait refuse to run beside one.
func waitPrefix(slot string) string {
	source, _, _ := checkpoint.ShareOf(slot)
	return fmt.Sprintf("walpost-waits/%08x/", crc32.ChecksumIEEE([]byte(source)))
}

// WaitJob returns the job that announces the waits between two instances, in the way of StallJob.
func (g *Gatherer) WaitJob(wait func() (diagnose.WaitKind, health.Snapshot), flags problem.Flags) job.Job {
	return g.announceJob("announce waits", flags, nil, func() (string, []health.Finding) {
		kind, s := wait()
		if kind == "" || s.Reason == health.TooManyConnections {
			return "", nil
		}
		prefix := waitPrefix(g.Config.Postgres.Slot) + url.QueryEscape(s.Instance) + "/" + string(kind) + "/"
		f := health.NewFinding(s.Reason, s.Detail, s.Hint)
		f.Since = s.Since
		f.SetImpact(health.Stops)
		return prefix, []health.Finding{f}
	})
}

// waitersSQL selects the announcements of waits in this database, from roles that could run a relay.
var waitersSQL = `
select substr(application_name, length($2::text) + 1), coalesce(query, '') from pg_stat_activity
 where starts_with(application_name, $2) and datname = current_database() and ` + stored.MayRelaySQL("$1::text") + `
 order by 1`

// readWaiters returns the waiting processes. It reads twice, because an announcement outlives its wait by a moment.
func readWaiters(ctx context.Context, conn *pgx.Conn, slot string) []diagnose.Waiter {
	read := func() []diagnose.Waiter {
		rows, _ := conn.Query(ctx, waitersSQL, slot, waitPrefix(slot))
		waiters, _ := pgx.CollectRows(rows, scanWaiter) // a server may refuse to list sessions
		return waiters
	}
	if len(read()) == 0 || retry.Wait(ctx, 2*stallTick) != nil {
		return nil
	}
	return read()
}

func scanWaiter(row pgx.CollectableRow) (diagnose.Waiter, error) {
	var name, query string
	if err := row.Scan(&name, &query); err != nil {
		return diagnose.Waiter{}, err
	}
	id, rest, _ := strings.Cut(name, "/")
	kind, code, _ := strings.Cut(rest, "/")
	return diagnose.Waiter{ID: id, Kind: diagnose.WaitKind(kind), Fault: parseStall(id, code, query)[0]}, nil
}
