package checkpoint

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestStopLetsACallFinish checks that a cancelled call keeps the connection, unless it outlasts cancelGrace.
func TestStopLetsACallFinish(t *testing.T) {
	t.Parallel()
	config, err := pg.ParseDSN(testkit.Postgres(t, 0).NewDB(t))
	must.OK(t, err)
	s := NewStore(config, "orders", "test")
	defer s.Close(t.Context())
	cancelled := func(rest func(context.Context, *pgx.Conn) error) error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		return s.do(ctx, "test", func(ctx context.Context, conn *pgx.Conn) error {
			cancel()
			return rest(ctx, conn)
		})
	}
	if err := cancelled(func(ctx context.Context, _ *pgx.Conn) error { return ctx.Err() }); err != nil || s.conn == nil {
		t.Fatalf("a short call ends with %v, and leaves the connection %v", err, s.conn)
	}
	err = cancelled(func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, "select pg_sleep(60)")
		return err
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("a long call ends with %v", err)
	}
}
