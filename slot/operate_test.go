package slot

import (
	"testing"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestUsersHaveARelaysRights: any session can take a relay's name. It must not keep an operator from a slot.
func TestUsersHaveARelaysRights(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "shop")
		slottest.Exec(t, conn, "create role stranger login", "create role reads login replication", "create role polls login",
			"create role rds_replication", "create role managed login in role rds_replication",
			"create schema walpost", "create table walpost.checkpoint ()", "grant update on walpost.checkpoint to polls")
		asking := slottest.Connect(t, srv.DSNAs("shop", "stranger", ""))
		for _, c := range []struct {
			role, slot string
			want       int
		}{{"stranger", "a", 0}, {"stranger", "a.poll", 0}, {"reads", "b", 1}, {"managed", "c", 1}, {"polls", "d.poll", 1}} {
			slottest.Exec(t, slottest.Connect(t, srv.DSNAs("shop", c.role, "")), "set application_name = "+pg.QuoteLiteral("walpost/"+c.slot+"/0123456789ab"))
			users, err := Users(t.Context(), asking, c.slot)
			must.OK(t, err)
			if len(users) != c.want {
				t.Errorf("role %s with the name of a relay of %s: %v", c.role, c.slot, users)
			}
		}
	})
}

// TestEndedOnAnIdleServer checks that Ended does not depend on a later commit to flush the WAL of an open transaction.
func TestEndedOnAnIdleServer(t *testing.T) {
	t.Parallel()
	// The background writer's record of running transactions would flush the WAL too, but not before 15 seconds.
	settings := map[string]string{"autovacuum": "off", "synchronous_standby_names": "missing", "synchronous_commit": "local"}
	slottest.OnServers(t, settings, func(t *testing.T, srv *pgserver.Server) {
		writer := slottest.Connect(t, srv.DSN("postgres"))
		slottest.Exec(t, writer, "create table orders (id int)", "create role relay login")
		conn := slottest.Connect(t, srv.DSNAs("postgres", "relay", ""))
		slottest.Exec(t, conn, "set synchronous_commit = on", "set default_transaction_read_only = on")
		slottest.Exec(t, writer, "begin", "insert into orders values (1)")
		var inserted pglogrepl.LSN
		must.OK(t, writer.QueryRow(t.Context(), "select pg_current_wal_insert_lsn()::text").Scan(&inserted))

		end, _, err := EndedWithin(t.Context(), conn, 10*time.Second)
		must.OK(t, err)
		if end+pageHeader < inserted {
			t.Errorf("EndedWithin() = %s, want at least %s", end, inserted)
		}
	})
}
