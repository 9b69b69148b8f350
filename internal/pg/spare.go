package pg

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
)

// spareLifetime is short, because nothing notices when an unused connection breaks.
const spareLifetime = 2 * time.Second

// Spare passes a connection from one step of a start to the next, which saves five round trips or more. It closes
// the connection if the next step does not follow soon. The zero value is empty.
type Spare struct{ kept atomic.Pointer[spareConn] }

type spareConn struct {
	conn   *pgx.Conn
	config *pgx.ConnConfig
}

func (c *spareConn) close() {
	if c != nil {
		_ = c.conn.Close(context.Background())
	}
}

// Keep takes over a connection that was opened with config.
func (s *Spare) Keep(conn *pgx.Conn, config *pgx.ConnConfig) {
	kept := &spareConn{conn, config}
	s.kept.Swap(kept).close()
	time.AfterFunc(spareLifetime, func() {
		if s.kept.CompareAndSwap(kept, nil) {
			kept.close()
		}
	})
}

// Connect hands the kept connection to the caller if it was opened with this very config, and otherwise opens an
// Expiring one.
func (s *Spare) Connect(ctx context.Context, config *pgx.ConnConfig, application string) (*pgx.Conn, error) {
	kept := s.kept.Swap(nil)
	if kept != nil && kept.config == config && !kept.conn.IsClosed() {
		return kept.conn, nil
	}
	kept.close()
	return Connect(ctx, Expiring(config), application)
}

// Close closes the kept connection.
func (s *Spare) Close() { s.kept.Swap(nil).close() }
