package cleanup

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/source/topology"
)

// sessionAge is how long one connection is reused. The server keeps its cached plans for that time.
const sessionAge = time.Minute

// connection is shared by cleanups that follow each other closely, because connecting costs the server more than
// deleting a few thousand rows.
type connection struct {
	connect func(context.Context) (*pgx.Conn, error)

	conn   *pgx.Conn // nil: there is none
	opened time.Time
	stream *topology.Session
}

// open returns a working connection.
func (c *connection) open(ctx context.Context) (_ *pgx.Conn, err error) {
	if c.conn != nil {
		call, cancel := context.WithTimeout(ctx, sessionAge)
		defer cancel()
		c.closeAfter(ctx, c.conn.Ping(call))
	}
	if c.conn == nil {
		c.conn, err = c.connect(ctx)
		c.opened = time.Now()
	}
	return c.conn, err
}

// follow closes the connection when the relay has a new session, which may be on another server.
func (c *connection) follow(ctx context.Context, s *topology.Session) {
	if s != c.stream {
		c.close(ctx)
	}
	c.stream = s
}

// closeAfter closes the connection after a failure, which may have left a lock behind.
func (c *connection) closeAfter(ctx context.Context, err error) {
	if err != nil {
		c.close(ctx)
	}
}

// closeBefore closes a connection that would be too old at its next use.
func (c *connection) closeBefore(ctx context.Context, next time.Time) {
	if next.Sub(c.opened) >= sessionAge {
		c.close(ctx)
	}
}

func (c *connection) close(ctx context.Context) {
	if c.conn != nil {
		_ = c.conn.Close(context.WithoutCancel(ctx))
		c.conn = nil
	}
}
