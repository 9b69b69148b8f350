package job

import (
	"context"
	"math"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// Conn is the PostgreSQL connection of one job. It opens at its first use. The runner keeps it alive, and closes it
// when the job stops or no longer applies to the instance's role.
type Conn struct {
	Dial func(context.Context) (*pgx.Conn, error)
	// Session, if set, identifies the relay's session. A new one may be on another server, and gets a new connection.
	Session func() any
	// MaxAge, if set, limits the reuse. Such a connection is pinged before each use, and not while it is idle.
	MaxAge time.Duration

	conn         *pgx.Conn // nil: closed
	session      any
	opened, used time.Time
}

// Open returns the connection, and replaces one that is broken or outdated.
func (c *Conn) Open(ctx context.Context) (*pgx.Conn, error) {
	var session any
	if c.Session != nil {
		session = c.Session()
	}
	if c.conn != nil && (session != c.session || c.conn.IsClosed() || c.MaxAge > 0 && pg.Ping(ctx, c.conn) != nil) {
		c.Close(ctx)
	}
	if c.conn == nil {
		conn, err := c.Dial(ctx)
		if err != nil {
			return nil, err
		}
		c.conn, c.session, c.opened = conn, session, time.Now()
	}
	c.used = time.Now()
	return c.conn, nil
}

// Close closes the connection until the next Open. c may be nil.
func (c *Conn) Close(ctx context.Context) {
	if c.isOpen() {
		_ = c.conn.Close(context.WithoutCancel(ctx))
		c.conn = nil
	}
}

// CloseOnError closes the connection after a failure, which may have left a lock or a setting behind.
func (c *Conn) CloseOnError(ctx context.Context, err error) {
	if err != nil {
		c.Close(ctx)
	}
}

func (c *Conn) isOpen() bool { return c != nil && c.conn != nil }

// untilPing returns how much longer the connection may stay idle.
func (c *Conn) untilPing() time.Duration {
	if !c.isOpen() || c.MaxAge > 0 {
		return math.MaxInt64
	}
	return pg.PingInterval - time.Since(c.used)
}

// maintain pings an idle connection, and closes one that would be too old at its next use.
func (c *Conn) maintain(ctx context.Context, nextUse time.Time) {
	switch {
	case c.untilPing() <= 0:
		c.used = time.Now()
		c.CloseOnError(ctx, pg.Ping(ctx, c.conn))
	case c.isOpen() && c.MaxAge > 0 && nextUse.Sub(c.opened) >= c.MaxAge:
		c.Close(ctx)
	}
}
