package pg

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proxy"
)

// TestCancelRequestHoldsTheGate interrupts a statement while the server is silent. It is not parallel, because the gate is global.
func TestCancelRequestHoldsTheGate(t *testing.T) {
	cfg, err := ParseDSN(Pooled(testkit.Postgres(t, testkit.Majors(t)[0]).NewDB(t)))
	must.OK(t, err)
	link, err := proxy.New(address(cfg.Host, cfg.Port))
	must.OK(t, err)
	t.Cleanup(link.Close)
	through, err := pgx.ParseConfig("postgres://" + link.Addr())
	must.OK(t, err)
	cfg.Host, cfg.Port, cfg.Fallbacks = through.Host, through.Port, nil
	isFree := func() bool {
		free := cancelGate.TryLock()
		if free {
			cancelGate.Unlock()
		}
		return free
	}

	conn, err := Connect(t.Context(), cfg, "test")
	must.OK(t, err)
	if !isFree() {
		t.Fatal("an ordinary connection holds the gate")
	}
	link.Stall()
	ctx, interrupt := context.WithCancel(t.Context())
	result := conn.PgConn().Exec(ctx, "select 1")
	interrupt()
	if result.Close() == nil {
		t.Fatal("the statement was not interrupted")
	}
	testkit.Await(t, "the cancel request", func() bool { return !isFree() })
	link.Resume()
	testkit.Await(t, "the end of the cancel request", isFree)
}
