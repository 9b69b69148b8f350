package tablescan

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestOpenWhileRowsArePublished: an instance that fills a gap does not stream meanwhile. No other instance takes the slot.
func TestOpenWhileRowsArePublished(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int)",
			"create publication pub for table events with (publish = 'insert')",
			"select pg_create_logical_replication_slot('orders', 'pgoutput')")
		cfg, err := pg.ParseDSN(srv.DSN("app"))
		must.OK(t, err)
		opt := slot.StreamOptions{Config: cfg, Slot: "orders", Publication: "pub", Application: "walpost/orders/test", Tables: []catalog.Table{{Schema: "public", Name: "events"}}}
		snapshot, err := OpenSnapshot(t.Context(), SnapshotOptions{Config: opt.Config, Application: "walpost/orders/other", Slot: "orders", Existing: true})
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		t.Cleanup(func() { snapshot.Close(context.Background()) })
		if s, err := slot.Open(t.Context(), opt); err == nil {
			s.Abort()
			t.Error("the slot was taken")
		} else if !errors.Is(err, catalog.ErrInUse) || !strings.Contains(err.Error(), "walpost/orders/other") {
			t.Errorf("got %s", slottest.TwoLines(err))
		}
		// Its own last session does not hold it up.
		opt.Application = "walpost/orders/other"
		s, err := slot.Open(t.Context(), opt)
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		s.Abort()
	})
}
