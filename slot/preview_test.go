package slot

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestPreview: it shows what a slot will send, also while a relay streams from it. The slot does
// not move, and no copy of it stays behind.
func TestPreview(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, map[string]string{"max_replication_slots": "2"}, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int)", "create publication pub for table events with (publish = 'insert')",
			"select pg_create_logical_replication_slot('orders', 'pgoutput')",
			"insert into events values (1)", "insert into events select generate_series(2, 1000)")
		const position = `select string_agg(slot_name || ' ' || confirmed_flush_lsn, ',') from pg_replication_slots`
		before := slottest.Value[string](t, conn, position)
		cfg, err := pg.ParseDSN(srv.DSN("app"))
		must.OK(t, err)
		look := func(most int) (inserts int, p Previewed, err error) {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			p, err = Preview(ctx, PreviewOptions{Config: cfg, Application: "walpost/test", Slot: "orders", Publication: "pub"}, func(m *Message) (bool, error) {
				if m.Data[0] == 'I' {
					inserts++
				}
				return inserts < most, nil
			})
			return inserts, p, err
		}
		want := func(what string, most, rows int, all bool) {
			t.Helper()
			if n, p, err := look(most); err != nil || n != rows || p.All != all {
				t.Errorf("%s: %d rows, %+v, %s; want %d", what, n, p, slottest.TwoLines(err), rows)
			}
			testkit.Await(t, "the server to see that we are gone", func() bool {
				return slottest.Value[int](t, conn, "select count(*) from pg_replication_slots where temporary") == 0
			})
			if after := slottest.Value[string](t, conn, position); after != before {
				t.Errorf("%s: the slots are %s, and were %s", what, after, before)
			}
		}
		want("idle", 5000, 1000, true)
		want("the first rows", 7, 7, false)
		stream, err := Open(t.Context(), streamOptions(t, srv.DSN("app")))
		if err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		want("in use", 5000, 1000, true)

		slottest.Exec(t, conn, "select pg_create_physical_replication_slot('other')")
		if _, _, err := look(1); !errors.Is(err, catalog.ErrInUse) {
			t.Errorf("in use, and no slot is free: %s", slottest.TwoLines(err))
		}
		stream.Abort()
		free := func() { // the server ends a session a moment after its client
			testkit.Await(t, "the slot to be free", func() bool {
				return !slottest.Value[bool](t, conn, "select active from pg_replication_slots where slot_name = 'orders'")
			})
		}
		free()
		before = slottest.Value[string](t, conn, position)
		want("no slot is free", 5000, 1000, true)

		free()
		slottest.Exec(t, conn, "alter table events add t text", "insert into events values (1001, repeat('x', 30000000))")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		broken := false
		p, err := Preview(ctx, PreviewOptions{Config: cfg, Application: "walpost/test", Slot: "orders", Publication: "pub", LongMessage: 1000}, func(m *Message) (bool, error) {
			if m.Rest == nil {
				return true, nil
			}
			cancel()
			var err error
			piece := make([]byte, 1<<16)
			testkit.Await(t, "the end of the message", func() bool {
				_, err = m.Rest.Read(piece)
				return err != nil
			})
			broken = !errors.Is(err, io.EOF)
			return true, err
		})
		if err != nil || !broken || p.All {
			t.Errorf("told to end in the middle of a long message: broken off %t, %+v, %s", broken, p, slottest.TwoLines(err))
		}

		free()
		slottest.Exec(t, conn, "select pg_drop_replication_slot('other')", "select pg_drop_replication_slot('orders')")
		if _, _, err := look(1); !errors.Is(err, ErrNotFound) {
			t.Errorf("no slot: %s", slottest.TwoLines(err))
		}
	})
}
