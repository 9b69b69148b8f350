package debezium

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/pg"
)

// RunHeartbeatQuery runs a connector's heartbeat.action.query at every interval on its own connection, until ctx
// ends. It logs a failure and tries again at the next interval.
func RunHeartbeatQuery(ctx context.Context, hosts *pg.Hosts, application, query string, every time.Duration, log *zap.Logger) {
	var conn *pgx.Conn
	var at *pgx.ConnConfig // the session's, when it was made
	defer func() {
		if conn != nil {
			_ = conn.Close(context.WithoutCancel(ctx))
		}
	}()
	tick := time.NewTicker(every)
	defer tick.Stop()
	ping := time.NewTicker(pg.PingInterval)
	defer ping.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ping.C:
			if conn != nil && !conn.IsClosed() {
				_ = pg.Ping(ctx, conn) // the next heartbeat replaces a closed connection
			}
			continue
		case <-tick.C:
		}
		err := func() (err error) {
			if conn != nil && at != hosts.Config() {
				_ = conn.Close(ctx)
			}
			if conn == nil || conn.IsClosed() {
				at = hosts.Config()
				if conn, err = pg.Connect(ctx, pg.Expiring(hosts.Writable()), application+"/heartbeat"); err != nil {
					return err
				}
				if _, err = conn.Exec(ctx, pg.OwnPath); err != nil {
					return err
				}
			}
			_, err = conn.Exec(ctx, query, pgx.QueryExecModeSimpleProtocol)
			return err
		}()
		if err != nil && ctx.Err() == nil {
			log.Warn("heartbeat.action.query failed", zap.Error(err))
		}
	}
}
