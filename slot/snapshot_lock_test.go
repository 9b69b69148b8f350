package slot

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// TestOpenWhileRowsArePublished: an instance that fills a gap does not stream meanwhile. No other instance takes the slot.
func TestOpenWhileRowsArePublished(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := database(t, srv, "app")
		exec(t, conn, "create table events (id int)",
			"create publication pub for table events with (publish = 'insert')",
			"select pg_create_logical_replication_slot('orders', 'pgoutput')")
		cfg, err := pg.ParseDSN(srv.DSN("app"))
		must.OK(t, err)
		opt := StreamOptions{Config: cfg, Slot: "orders", Publication: "pub", Application: "walpost/orders/test", Tables: []Table{{"public", "events"}}}
		snapshot, err := OpenSnapshot(t.Context(), SnapshotOptions{Config: opt.Config, Application: "walpost/orders/other", Slot: "orders", Existing: true})
		if err != nil {
			t.Fatal(twoLines(err))
		}
		t.Cleanup(func() { snapshot.Close(context.Background()) })
		if s, err := Open(t.Context(), opt); err == nil {
			s.Abort()
			t.Error("the slot was taken")
		} else if !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), "walpost/orders/other") {
			t.Errorf("got %s", twoLines(err))
		}
		// Its own last session does not hold it up.
		opt.Application = "walpost/orders/other"
		s, err := Open(t.Context(), opt)
		if err != nil {
			t.Fatal(twoLines(err))
		}
		s.Abort()
	})
}
