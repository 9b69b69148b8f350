package pg

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
)

func TestDefaultRole(t *testing.T) {
	t.Parallel()
	for _, major := range testkit.Majors(t) {
		server := testkit.Postgres(t, major)
		admin := testkit.Connect(t, server.NewDB(t))
		owner := testkit.Unique("owner")
		login := testkit.Unique("login")
		testkit.ExecOn(t, admin, "create role "+owner+"; create role "+login+" login replication in role "+owner+"; alter role "+login+" set role "+owner)
		conn := connectTo(t, server.DSNAs(admin.Config().Database, login, ""), "test")
		lacking := CheckDefaultRole(t.Context(), conn)
		if lacking == nil {
			t.Fatalf("PostgreSQL %d: the default role passes", major)
		}
		testkit.ExecOn(t, admin, lacking.Fix.First().SQL)
		testkit.ExecOn(t, conn, "select pg_drop_replication_slot(slot_name) from pg_create_physical_replication_slot('"+login+"', false, true)")
		if lacking = CheckDefaultRole(t.Context(), conn); lacking != nil {
			t.Errorf("PostgreSQL %d, after the fix: %v", major, lacking)
		}
	}
}
