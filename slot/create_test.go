package slot

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

func TestCheckServer(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, map[string]string{"wal_level": "replica"}, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		if srv.Major() >= 19 {
			_, err := Create(t.Context(), conn, CreateOptions{Name: "orders"})
			must.OK(t, err)
			if level := slottest.Value[string](t, conn, "show effective_wal_level"); level != "logical" {
				t.Errorf("effective_wal_level = %s with a slot", level)
			}
			return
		}
		want := "error: wal_level is \"replica\", and logical replication needs \"logical\"\n" +
			"hint: alter system set wal_level = logical, then restart the server; on a managed service, use the provider's parameter instead"
		_, err := CheckServer(t.Context(), conn)
		if slottest.TwoLines(err) != want || !errors.Is(err, catalog.ErrServer) {
			t.Errorf("got  %s\nwant %s", slottest.TwoLines(err), want)
		}
		if _, err := Create(t.Context(), conn, CreateOptions{Name: "orders"}); slottest.TwoLines(err) != want {
			t.Errorf("got  %s\nwant %s", slottest.TwoLines(err), want)
		}
	})
}

// TestOutputPluginLibraries: pg.CheckPlugin reads the list as the server does, and a refusal names the setting.
func TestOutputPluginLibraries(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		must.OK(t, pg.CheckPlugin(t.Context(), conn))
		if slottest.Value[bool](t, conn, "select current_setting('output_plugin_libraries', true) is null") {
			t.Skip("this release lacks output_plugin_libraries")
		}
		for list, allowed := range map[string]bool{
			`wal2json , pgoutput`: true, `"pgoutput"`: true,
			``: false, `wal2json`: false, `"a, pgoutput, b"`: false, `$libdir/pgoutput`: false, `PGOUTPUT`: false,
		} {
			slottest.Exec(t, conn, "select set_config('output_plugin_libraries', '"+list+"', false)")
			if err := pg.CheckPlugin(t.Context(), conn); (err == nil) != allowed {
				t.Errorf("check with %s: %v", list, err)
			}
			_, err := Create(t.Context(), conn, CreateOptions{Name: "plugins"})
			if allowed {
				must.OK(t, err)
				slottest.Exec(t, conn, "select pg_drop_replication_slot('plugins')")
			} else if !errors.Is(err, catalog.ErrServer) || !strings.Contains(slottest.TwoLines(err), "output_plugin_libraries") {
				t.Errorf("create with %s: %v", list, err)
			}
		}
		slottest.Exec(t, conn, "set role pg_signal_backend") // any role that cannot read the setting
		must.OK(t, pg.CheckPlugin(t.Context(), conn))
	})
}

func TestCreateWithoutAFreeSlot(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, map[string]string{"max_replication_slots": "1"}, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		if err := CheckCapacity(t.Context(), conn); err != nil {
			t.Fatal(slottest.TwoLines(err))
		}
		slottest.Exec(t, conn, "select pg_create_physical_replication_slot('backup')")
		want := "error: no replication slot is free: 1 of 1 are used (max_replication_slots)\n" +
			"hint: raise max_replication_slots and restart the server; to remove an unused slot instead, see docs/operator-commands.md#drain-and-drop"
		if err := CheckCapacity(t.Context(), conn); slottest.TwoLines(err) != want {
			t.Errorf("got  %s\nwant %s", slottest.TwoLines(err), want)
		}
		_, err := Create(t.Context(), conn, CreateOptions{Name: "orders"})
		if slottest.TwoLines(err) != want {
			t.Errorf("got  %s\nwant %s", slottest.TwoLines(err), want)
		}
	})
}

func TestCreateDenied(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		slottest.Exec(t, slottest.Database(t, srv, "app"), "create role app login")
		_, err := Create(t.Context(), slottest.Connect(t, srv.DSNAs("app", "app", "")), CreateOptions{Name: "orders"})
		words := "permission denied to use replication slots"
		if srv.Major() < 16 {
			words = "must be superuser or replication role to use replication slots"
		}
		want := "error: create slot \"orders\": ERROR: " + words + " (SQLSTATE 42501)\n" +
			`hint: alter role "app" replication (on a managed service, grant the provider's replication role), or have an administrator run the output of "walpost init --print"`
		if slottest.TwoLines(err) != want || !errors.Is(err, catalog.ErrDenied) {
			t.Errorf("got  %s\nwant %s", slottest.TwoLines(err), want)
		}
	})
}

func TestCreateDoesNotWaitForEver(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn, holder := slottest.Database(t, srv, "app"), slottest.Connect(t, srv.DSN("postgres"))
		slottest.Exec(t, holder, "begin", "create table held (id int)")
		_, err := Create(t.Context(), conn, CreateOptions{Name: "orders", Wait: 200 * time.Millisecond})
		want := regexp.MustCompile(fmt.Sprintf(`^error: create slot "orders": waited 200ms for open transactions to end; `+
			`the oldest is the transaction of PID %[1]d \(walpost/test\), \d+s old
hint: wait for the transaction or terminate it \(select pg_terminate_backend\(%[1]d\)\), then run the command again$`, holder.PgConn().PID()))
		if !want.MatchString(slottest.TwoLines(err)) {
			t.Errorf("got  %s\nwant %s", slottest.TwoLines(err), want)
		}
		info, err := Inspect(t.Context(), conn, "orders")
		if err != nil || info.Exists {
			t.Errorf("a slot was left behind: %+v, %v", info, err)
		}
		slottest.Exec(t, holder, "prepare transaction 'in doubt'")
		_, err = Create(t.Context(), conn, CreateOptions{Name: "orders", Wait: 200 * time.Millisecond})
		if want := `check the application's transaction manager: if it has committed the other participants, commit prepared 'in doubt', otherwise rollback prepared 'in doubt', in database postgres; then run the command again`; err == nil || problem.Hint(err) != want {
			t.Errorf("got  %s\nwant %s", slottest.TwoLines(err), want)
		}
		slottest.Exec(t, holder, "rollback prepared 'in doubt'")
		if _, err := Create(t.Context(), conn, CreateOptions{Name: "orders"}); err != nil {
			t.Error(slottest.TwoLines(err))
		}
		_, err = Create(t.Context(), conn, CreateOptions{Name: "orders"})
		if want := `create slot "orders": ERROR: replication slot "orders" already exists (SQLSTATE 42710)`; err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}
