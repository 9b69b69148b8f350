package tablescan

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestOrderAfterFailover: commit times give an exact order only on the server that wrote the rows. A sequence always does.
func TestOrderAfterFailover(t *testing.T) {
	t.Parallel()
	primary := slottest.StartServer(t, 0, map[string]string{"track_commit_timestamp": "on"})
	slottest.Exec(t, slottest.Connect(t, primary.DSN("postgres")), "create table bare (id uuid)", "create table numbered (seq serial)")
	promoted, err := primary.Standby(t.Context(), pgserver.StandbyOptions{})
	must.OK(t, err)
	t.Cleanup(func() { _ = promoted.Close() })
	must.OK(t, promoted.Promote(t.Context()))
	for _, c := range []struct {
		server   *pgserver.Server
		table    string
		replayed bool
	}{{primary, "bare", false}, {promoted, "bare", true}, {promoted, "numbered", false}} {
		dsn := c.server.DSN("postgres")
		s, err := snapshotOf(t, dsn, nil, c.table)
		must.OK(t, err)
		order, err := s.Order(t.Context(), s.opt.Tables[0])
		must.OK(t, err)
		advised, err := OrderIsReplayed(t.Context(), slottest.Connect(t, dsn), s.opt.Tables[0])
		if err != nil || order.Exact == c.replayed || order.Replayed != c.replayed || advised != c.replayed {
			t.Errorf("%s on %s: %+v; OrderIsReplayed: %t, %v", c.table, dsn, order, advised, err)
		}
		s.Close(t.Context())
	}
}
