package job

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestConnReuse(t *testing.T) {
	t.Parallel()
	dsn, ctx, session := testkit.Postgres(t, 0).NewDB(t), t.Context(), 0
	db := &Conn{Dial: func(ctx context.Context) (*pgx.Conn, error) { return pgx.Connect(ctx, dsn) }, Session: func() any { return session }}
	defer db.Close(ctx)
	pid := func() (pid int) {
		conn, err := db.Open(ctx)
		must.OK(t, err)
		must.OK(t, conn.QueryRow(ctx, "select pg_backend_pid()").Scan(&pid))
		return pid
	}
	terminate := func(pid int) { testkit.Exec(t, dsn, fmt.Sprintf("select pg_terminate_backend(%d, 60000)", pid)) }
	idle := func(int) {
		db.used = db.used.Add(-pg.PingInterval)
		db.maintain(ctx, db.opened.Add(time.Hour))
	}
	for _, step := range []struct {
		name    string
		maxAge  time.Duration
		between func(pid int)
		same    bool
	}{
		{"a short interval", time.Minute, func(int) { db.maintain(ctx, db.opened.Add(time.Second)) }, true},
		{"a long interval", time.Minute, idle, false},
		{"a long interval without MaxAge", 0, idle, true},
		{"a success", 0, func(int) { db.CloseOnError(ctx, nil) }, true},
		{"a failure", 0, func(int) { db.CloseOnError(ctx, errors.New("failed")) }, false},
		{"another session", 0, func(int) { session++ }, false},
		{"its termination", time.Minute, terminate, false},
		{"its termination while idle", 0, func(pid int) { terminate(pid); idle(pid) }, false},
	} {
		db.MaxAge = step.maxAge
		before := pid()
		if step.between(before); (pid() == before) != step.same {
			t.Errorf("after %s: want the same connection: %t", step.name, step.same)
		}
	}
}
