package replaycmd

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
)

// briefly is how long replay waits for open transactions. Most end soon, and then nothing is left out because of them.
const briefly = time.Second

// awaitOpenTransactions waits briefly for the transactions that are open at the call. It returns the first
// transaction id that was unused then.
func awaitOpenTransactions(ctx context.Context, conn *pgx.Conn) (next uint64, err error) {
	for deadline := time.Now().Add(briefly); ; {
		var oldest, newest uint64
		err := conn.QueryRow(ctx, "select pg_snapshot_xmin(s)::text::bigint, pg_snapshot_xmax(s)::text::bigint from pg_current_snapshot() s").Scan(&oldest, &newest)
		if err != nil {
			return 0, pg.Describe(err)
		}
		if next == 0 {
			next = newest
		}
		if oldest >= next || time.Now().After(deadline) {
			break
		}
		if err := retry.Wait(ctx, 50*time.Millisecond); err != nil {
			return 0, err
		}
	}
	return next, nil
}

// lockRun locks a replay run for the life of the connection, so that only one process resumes it.
func lockRun(ctx context.Context, conn *pgx.Conn, name string) error {
	var ours bool
	lock := "walpost replay " + name
	if err := conn.QueryRow(ctx, "select pg_try_advisory_lock(hashtextextended($1, 0))", lock).Scan(&ours); err != nil {
		return pg.Describe(err)
	}
	if !ours {
		e := &problem.Error{Code: cli.Failure, Err: fmt.Errorf("run %s is already in progress in another process", name), Fix: problem.Plain("wait for it, or stop it")}
		if who, hint := pg.Holder(ctx, conn, lock); who != "" {
			e.Err, e.Fix = fmt.Errorf("%w: %s", e.Err, who), problem.Plain(hint)
		}
		return e
	}
	return nil
}
