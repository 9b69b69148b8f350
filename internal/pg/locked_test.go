package pg

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/silence"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestLockHolderAheadOfMigration(t *testing.T) {
	t.Parallel()
	for _, major := range testkit.Majors(t) {
		dsn := testkit.Postgres(t, major).NewDB(t)
		holder := testkit.Connect(t, dsn)
		migration := testkit.Connect(t, dsn)
		reader := connectTo(t, dsn, "reader")
		testkit.ExecOn(t, holder, "create table outbox (id int)")
		testkit.ExecOn(t, holder, "begin; select from outbox")
		testkit.ExecOn(t, reader, "set lock_timeout = '50ms'")
		altered := migration.PgConn().Exec(t.Context(), "alter table outbox add note text")
		var err error
		testkit.Await(t, "the migration to block readers", func() bool {
			_, err = reader.Exec(t.Context(), "select from public.outbox")
			return IsLocked(err)
		})
		ends := func(pid uint32) bool {
			return strings.Contains(Describe(err).Hint(), fmt.Sprintf("pg_terminate_backend(%d)", pid))
		}
		if !ends(holder.PgConn().PID()) || ends(migration.PgConn().PID()) {
			t.Errorf("PostgreSQL %d: %v; %s", major, err, Describe(err).Hint())
		}
		testkit.ExecOn(t, holder, "rollback")
		must.OK(t, altered.Close())
	}
}

func TestQueriesRestartASilenceTimeout(t *testing.T) {
	t.Parallel()
	const limit = 2 * time.Second
	conn := connectTo(t, testkit.Postgres(t, 0).NewDB(t), "reader")
	ctx, cancel := silence.WithTimeout(t.Context(), limit)
	defer cancel()
	for began := time.Now(); time.Since(began) < limit*3/2; {
		_, err := conn.Exec(ctx, "select pg_sleep(0.05)")
		must.OK(t, err)
	}
	if _, err := conn.Exec(ctx, "select pg_sleep(8)"); err == nil {
		t.Error("a silent server did not time out")
	}
}
