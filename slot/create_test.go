package slot

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

func TestCheckServer(t *testing.T) {
	t.Parallel()
	onServers(t, map[string]string{"wal_level": "replica"}, func(t *testing.T, srv *pgserver.Server) {
		conn := database(t, srv, "app")
		if srv.Major() >= 19 {
			_, err := Create(t.Context(), conn, CreateOptions{Name: "orders"})
			must.OK(t, err)
			if level := value[string](t, conn, "show effective_wal_level"); level != "logical" {
				t.Errorf("effective_wal_level = %s with a slot", level)
			}
			return
		}
		want := "error: wal_level is \"replica\", and logical replication needs \"logical\"\n" +
			"hint: alter system set wal_level = logical, then restart the server; on a managed service, use the provider's parameter instead"
		_, err := CheckServer(t.Context(), conn)
		if twoLines(err) != want || !errors.Is(err, ErrServer) {
			t.Errorf("got  %s\nwant %s", twoLines(err), want)
		}
		if _, err := Create(t.Context(), conn, CreateOptions{Name: "orders"}); twoLines(err) != want {
			t.Errorf("got  %s\nwant %s", twoLines(err), want)
		}
	})
}

// TestOutputPluginLibraries: pg.CheckPlugin reads the list as the server does, and a refusal names the setting.
func TestOutputPluginLibraries(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := database(t, srv, "app")
		must.OK(t, pg.CheckPlugin(t.Context(), conn))
		if value[bool](t, conn, "select current_setting('output_plugin_libraries', true) is null") {
			t.Skip("this release lacks output_plugin_libraries")
		}
		for list, allowed := range map[string]bool{
			`wal2json , pgoutput`: true, `"pgoutput"`: true,
			``: false, `wal2json`: false, `"a, pgoutput, b"`: false, `$libdir/pgoutput`: false, `PGOUTPUT`: false,
		} {
			exec(t, conn, "select set_config('output_plugin_libraries', '"+list+"', false)")
			if err := pg.CheckPlugin(t.Context(), conn); (err == nil) != allowed {
				t.Errorf("check with %s: %v", list, err)
			}
			_, err := Create(t.Context(), conn, CreateOptions{Name: "plugins"})
			if allowed {
				must.OK(t, err)
				exec(t, conn, "select pg_drop_replication_slot('plugins')")
			} else if !errors.Is(err, ErrServer) || !strings.Contains(twoLines(err), "output_plugin_libraries") {
				t.Errorf("create with %s: %v", list, err)
			}
		}
		exec(t, conn, "set role pg_signal_backend") // any role that cannot read the setting
		must.OK(t, pg.CheckPlugin(t.Context(), conn))
	})
}

func TestCreateWithoutAFreeSlot(t *testing.T) {
	t.Parallel()
	onServers(t, map[string]string{"max_replication_slots": "1"}, func(t *testing.T, srv *pgserver.Server) {
		conn := database(t, srv, "app")
		if err := CheckCapacity(t.Context(), conn); err != nil {
			t.Fatal(twoLines(err))
		}
		exec(t, conn, "select pg_create_physical_replication_slot('backup')")
		want := "error: no replication slot is free: 1 of 1 are used (max_replication_slots)\n" +
			"hint: raise max_replication_slots and restart the server; to remove an unused slot instead, see docs/operator-commands.md#drain-and-drop"
		if err := CheckCapacity(t.Context(), conn); twoLines(err) != want {
			t.Errorf("got  %s\nwant %s", twoLines(err), want)
		}
		_, err := Create(t.Context(), conn, CreateOptions{Name: "orders"})
		if twoLines(err) != want {
			t.Errorf("got  %s\nwant %s", twoLines(err), want)
		}
	})
}

func TestCreateDenied(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		exec(t, database(t, srv, "app"), "create role app login")
		_, err := Create(t.Context(), connect(t, srv.DSNAs("app", "app", "")), CreateOptions{Name: "orders"})
		words := "permission denied to use replication slots"
		if srv.Major() < 16 {
			words = "must be superuser or replication role to use replication slots"
		}
		want := "error: create slot \"orders\": ERROR: " + words + " (SQLSTATE 42501)\n" +
			`hint: alter role "app" replication (on a managed service, grant the provider's replication role), or have an administrator run the output of "walpost init --print"`
		if twoLines(err) != want || !errors.Is(err, ErrDenied) {
			t.Errorf("got  %s\nwant %s", twoLines(err), want)
		}
	})
}

func TestCreateDoesNotWaitForEver(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn, holder := database(t, srv, "app"), connect(t, srv.DSN("postgres"))
		exec(t, holder, "begin", "create table held (id int)")
		_, err := Create(t.Context(), conn, CreateOptions{Name: "orders", Wait: 200 * time.Millisecond})
		want := regexp.MustCompile(fmt.Sprintf(`^error: create slot "orders": waited 200ms for open transactions to end; `+
			`the oldest is the transaction of PID %[1]d \(walpost/test\), \d+s old
hint: wait for the transaction or terminate it \(select pg_terminate_backend\(%[1]d\)\), then run the command again$`, holder.PgConn().PID()))
		if !want.MatchString(twoLines(err)) {
			t.Errorf("got  %s\nwant %s", twoLines(err), want)
		}
		info, err := Inspect(t.Context(), conn, "orders")
		if err != nil || info.Exists {
			t.Errorf("a slot was left behind: %+v, %v", info, err)
		}
		exec(t, holder, "prepare transaction 'in doubt'")
		_, err = Create(t.Context(), conn, CreateOptions{Name: "orders", Wait: 200 * time.Millisecond})
		if want := `check the application's transaction manager: if it has committed the other participants, commit prepared 'in doubt', otherwise rollback prepared 'in doubt', in database postgres; then run the command again`; err == nil || err.(*Error).Hint() != want {
			t.Errorf("got  %s\nwant %s", twoLines(err), want)
		}
		exec(t, holder, "rollback prepared 'in doubt'")
		if _, err := Create(t.Context(), conn, CreateOptions{Name: "orders"}); err != nil {
			t.Error(twoLines(err))
		}
		_, err = Create(t.Context(), conn, CreateOptions{Name: "orders"})
		if want := `create slot "orders": ERROR: replication slot "orders" already exists (SQLSTATE 42710)`; err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}
