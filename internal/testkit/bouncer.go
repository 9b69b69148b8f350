package testkit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// PgBouncer puts one in transaction mode, with its own default settings, before a database. All clients
// share three sessions. Each of settings is a further line of its configuration.
func PgBouncer(t *testing.T, dsn string, settings ...string) string {
	t.Helper()
	user, err := proc.Unprivileged() // it does not run as root
	if err != nil {
		Missing(t, "pgbouncer", err)
	}
	cache, err := fetch.Open(user, t.Logf)
	must.OK(t, err)
	binary, libraries, err := cache.PgBouncer(t.Context())
	if errors.Is(err, exec.ErrNotFound) {
		Missing(t, "pgbouncer", err)
	}
	must.OK(t, err)
	cfg, err := pgx.ParseConfig(dsn)
	must.OK(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	port := listener.Addr().(*net.TCPAddr).Port
	_ = listener.Close()
	dir, err := os.MkdirTemp("", "walpost-bouncer-")
	must.OK(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	ini := filepath.Join(dir, "pgbouncer.ini")
	text := fmt.Sprintf(`[databases]
%s = host=%s port=%d user=%s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 3
max_client_conn = 100
%s
`, cfg.Database, cfg.Host, cfg.Port, cfg.User, port, strings.Join(settings, "\n"))
	must.OK(t, os.WriteFile(ini, []byte(text), 0o644))
	must.OK(t, os.Chmod(dir, 0o755))
	ctx, stop := context.WithCancel(context.Background())
	var out strings.Builder
	cmd := exec.CommandContext(ctx, binary, ini)
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+libraries)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user.Credential()}
	if err := cmd.Start(); err != nil {
		stop()
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stop()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("pgbouncer:\n%s", out.String())
		}
	})
	through := fmt.Sprintf("postgres://%s@127.0.0.1:%d/%s?sslmode=disable", url.PathEscape(cfg.User), port, url.PathEscape(cfg.Database))
	Await(t, "an answer of PgBouncer", func() bool {
		conn, err := pgx.Connect(t.Context(), through)
		if err == nil {
			_ = conn.Close(t.Context())
		}
		return err == nil
	})
	return through
}
