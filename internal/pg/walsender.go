package pg

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const walSenderSQL = `select setting, pg_backend_pid() from pg_catalog.pg_settings where name = 'wal_sender_timeout'`

// WalSender is a replication connection, and what its server process says of itself.
type WalSender struct {
	Conn    *pgconn.PgConn
	PID     int32         // the one that Conn reports may be a proxy's
	Timeout time.Duration // wal_sender_timeout
}

// ConnectWalSender is ConnectReplication for a stream. It takes no further round trip.
func ConnectWalSender(ctx context.Context, cfg *pgconn.Config) (WalSender, error) {
	ctx = withChecks(ctx, identitySQL, walSenderSQL)
	conn, err := connectReplication(ctx, cfg)
	if err != nil {
		return WalSender{}, err
	}
	sender := WalSender{Conn: conn}
	if err := sender.read(ctx); err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		return WalSender{}, fmt.Errorf("read wal_sender_timeout and the walsender's PID: %w", err)
	}
	return sender, nil
}

// read sets PID and Timeout.
func (w *WalSender) read(ctx context.Context) error {
	results, err := runCheck(ctx, w.Conn, walSenderSQL)
	if err != nil {
		return err
	}
	if len(results) != 1 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) < 2 {
		return errors.New("unexpected response")
	}
	row := results[0].Rows[0]
	if w.Timeout, err = time.ParseDuration(string(row[0]) + "ms"); err != nil {
		return err
	}
	pid, err := strconv.ParseInt(string(row[1]), 10, 32)
	w.PID = int32(pid)
	return err
}
