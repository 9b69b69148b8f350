package cleanup

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/source/topology"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestCleanupSession: cleanups that follow each other closely share a connection, as long as nothing speaks against it.
func TestCleanupSession(t *testing.T) {
	t.Parallel()
	dsn, ctx := testkit.Postgres(t, 0).NewDB(t), t.Context()
	db := &connection{connect: func(ctx context.Context) (*pgx.Conn, error) { return pgx.Connect(ctx, dsn) }}
	defer db.close(ctx)
	pid := func() (pid int) {
		conn, err := db.open(ctx)
		must.OK(t, err)
		must.OK(t, conn.QueryRow(ctx, "select pg_backend_pid()").Scan(&pid))
		return pid
	}
	for _, step := range []struct {
		name    string
		between func(pid int)
		same    bool
	}{
		{"nothing", func(int) {
			db.closeAfter(ctx, nil)
			db.follow(ctx, nil)
			db.closeBefore(ctx, db.opened.Add(time.Second))
		}, true},
		{"a failure", func(int) { db.closeAfter(ctx, errors.New("failed")) }, false},
		{"another stream", func(int) { db.follow(ctx, new(topology.Session)) }, false},
		{"a long interval", func(int) { db.closeBefore(ctx, db.opened.Add(5*time.Minute)) }, false},
		{"the server ends it", func(pid int) { testkit.Exec(t, dsn, fmt.Sprintf("select pg_terminate_backend(%d, 60000)", pid)) }, false},
	} {
		before := pid()
		if step.between(before); (pid() == before) != step.same {
			t.Errorf("after %s: want the same connection: %t", step.name, step.same)
		}
	}
}
