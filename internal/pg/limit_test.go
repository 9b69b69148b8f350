package pg

import (
	"strings"
	"testing"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestFullLimit(t *testing.T) {
	t.Parallel()
	for _, major := range testkit.Majors(t) {
		ctx, server := t.Context(), testkit.Postgres(t, major)
		admin, role := testkit.Connect(t, server.NewDB(t)), testkit.Unique("limited")
		testkit.ExecOn(t, admin, "create role "+role+" login replication connection limit 3")
		dsn := server.DSNAs(admin.Config().Database, role, "")
		connectTo(t, dsn, "reports")
		connectTo(t, dsn, "reports")
		if got := FullLimit(ctx, admin.PgConn(), role); got != "" {
			t.Errorf("PostgreSQL %d, below the limit: %s", major, got)
		}
		connectTo(t, dsn, "walpost/orders/abc")
		cfg, err := ParseDSN(dsn)
		must.OK(t, err)
		if _, err := Connect(ctx, cfg, "test"); SQLState(err) != pgerrcode.TooManyConnections {
			t.Fatalf("PostgreSQL %d, above the limit: %v", major, err)
		}
		for who, got := range map[string]string{"administrator": FullLimit(ctx, admin.PgConn(), role), "role": FullLimitAfterRefusal(ctx, cfg, "test")} {
			t.Log(got)
			if !strings.Contains(got, "role "+role) || !strings.Contains(got, "2 by reports") || !strings.Contains(got, "1 by walpost/orders/abc") {
				t.Errorf("PostgreSQL %d, the %s sees: %q", major, who, got)
			}
		}
	}
}
