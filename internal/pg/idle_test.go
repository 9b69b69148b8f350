package pg

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestOnlyDirectExpiringConnectionsExpire(t *testing.T) {
	t.Parallel()
	for _, major := range testkit.Majors(t) {
		dsn := testkit.Postgres(t, major).NewDB(t)
		admin := testkit.Connect(t, dsn)
		testkit.ExecOn(t, admin, "alter database "+QuoteIdent(admin.Config().Database)+" set idle_session_timeout = '1h'")
		derived := func(from *pgx.Conn) *pgx.Conn {
			return connectTo(t, dsn, "test", func(*pgx.ConnConfig) *pgx.ConnConfig { return from.Config() })
		}
		expiring, pooled := connectTo(t, dsn, "test", Expiring), connectTo(t, Pooled(dsn), "test", Expiring)
		for name, c := range map[string]struct {
			conn *pgx.Conn
			want string
		}{
			"ordinary": {connectTo(t, dsn, "test"), "0"}, "expiring": {expiring, "1min"}, "derived from expiring": {derived(expiring), "0"},
			"pooled": {pooled, "1h"}, "derived from pooled": {derived(pooled), "1h"},
		} {
			var got string
			must.OK(t, c.conn.QueryRow(t.Context(), "show idle_session_timeout").Scan(&got))
			if got != c.want {
				t.Errorf("PostgreSQL %d, %s: idle_session_timeout is %s, want %s", major, name, got, c.want)
			}
		}
	}
}
