package status

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/health"
)

// recoveryTicketAge is how long an automatic recovery is reported if nobody acknowledges it.
const recoveryTicketAge = 24 * time.Hour

// Recovery is a relay's automatic recovery from a lost slot.
type Recovery struct {
	At           time.Time
	Completed    bool // false: the attempt was interrupted, or is still waiting
	Acknowledged bool
}

// recoveriesSQL includes a recovery without an outcome, because its relay may have been killed after it created the slot.
const recoveriesSQL = `
select min(at), count(outcome) > 0,
       min(id) < (select coalesce(max(id), 0) from walpost.operator_log
                   where slot = $1 and command = 'walpost maintenance acknowledge' and not starts_with(outcome, $3))
  from walpost.operator_log where slot = $1 and reason = any($2) and at > now() - $4 * interval '1 second'
 group by run having bool_or(starts_with(outcome, $3)) is not true order by min(id) desc`

// ListRecoveries returns the automatic recoveries in the operator log with one of the reasons, up to an age, newest first.
func ListRecoveries(ctx context.Context, conn *pgx.Conn, slot string, age time.Duration, reasons ...string) ([]Recovery, error) {
	rows, _ := conn.Query(ctx, recoveriesSQL, slot, reasons, stored.OperationFailed, age.Seconds())
	return pgx.CollectRows(rows, pgx.RowToStructByPos[Recovery])
}

// FindRecovery returns the finding for the last automatic recovery, unless that is old or acknowledged.
func FindRecovery(ctx context.Context, conn *pgx.Conn, slot string) []health.Finding {
	recent, _ := ListRecoveries(ctx, conn, slot, recoveryTicketAge, stored.AutomaticRecovery, stored.AutomaticBackfill) // the role may not read the log
	if len(recent) == 0 || recent[0].Acknowledged {
		return nil
	}
	return []health.Finding{health.NewFinding(health.SlotRecovered, "a relay began to recover from a lost slot at "+recent[0].At.UTC().Format(time.RFC3339),
		problem.Do("run %q, because a restore looks like a failover; then run %q", walpost.Verify, walpost.Acknowledge)).WithCommand(walpost.Verify)}
}
