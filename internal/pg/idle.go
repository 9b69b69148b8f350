package pg

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// A connection whose client has vanished counts against the connection limits until the server ends it. TCP
// keepalives do not find it behind a proxy, or if the client is frozen. An idle timeout does.

const (
	// PingInterval is the longest time for which the owner of an Expiring connection may leave it idle.
	PingInterval = 20 * time.Second
	pingTimeout  = 5 * time.Second

	// expiring marks a configuration, and is not sent to the server.
	expiring = "walpost.expiring"
	// expireSQL makes the server end the session after a minute without a statement. PostgreSQL 13 lacks the first setting.
	expireSQL = `select set_config(name, '1min', false) from unnest(array['idle_session_timeout', 'idle_in_transaction_session_timeout']) name
 where current_setting(name, true) is not null`
)

// Expiring returns a configuration whose connections the server ends after an idle minute. It is not for
// connections that wait for Kafka, and has no effect on Pooled ones. A connection's Config does not inherit it.
func Expiring(cfg *pgx.ConnConfig) *pgx.ConnConfig {
	cfg = cfg.Copy()
	if cfg.RuntimeParams == nil {
		cfg.RuntimeParams = map[string]string{}
	}
	cfg.RuntimeParams[expiring] = "on"
	return cfg
}

// Ping restarts the idle timeout of a connection. It closes a connection that does not respond.
func Ping(ctx context.Context, conn *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	return conn.Ping(ctx)
}

// KeepAlive pings a connection at each PingInterval until it is closed. Every user of the connection must hold mu.
func KeepAlive(conn *pgx.Conn, mu *sync.Mutex) {
	time.AfterFunc(PingInterval, func() {
		mu.Lock()
		defer mu.Unlock()
		if !conn.IsClosed() {
			_ = Ping(context.Background(), conn) // the next user finds the connection closed
			KeepAlive(conn, mu)
		}
	})
}
