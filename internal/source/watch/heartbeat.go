package watch

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/internal/source/topology"
)

// Heartbeat returns the job that runs a connector's heartbeat.action.query in the active relay, at the given interval.
func Heartbeat(servers *topology.Follower, query string, every time.Duration) job.Job {
	dial := func(ctx context.Context) (*pgx.Conn, error) {
		conn, err := pg.Connect(ctx, pg.Expiring(servers.Hosts.Writable()), servers.Application+"/heartbeat")
		if err != nil {
			return nil, err
		}
		if _, err := conn.Exec(ctx, pg.OwnPath); err != nil {
			_ = conn.Close(ctx)
			return nil, err
		}
		return conn, nil
	}
	db := &job.Conn{Dial: dial, Session: servers.Session}
	run := func(ctx context.Context, _ *job.Turn) ([]health.Finding, error) {
		conn, err := db.Open(ctx)
		if err == nil {
			_, err = conn.Exec(ctx, query, pgx.QueryExecModeSimpleProtocol)
		}
		if err != nil {
			return nil, fmt.Errorf("heartbeat.action.query failed: %w", err)
		}
		return nil, nil
	}
	return job.Job{Name: "heartbeat", When: job.Active, Every: every, Conn: db, Run: run}
}
