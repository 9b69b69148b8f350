package outbox

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// bouncer puts PgBouncer in transaction mode before the database, with fewer
// connections than clients, so that transactions change places.
func bouncer(t testing.TB, dsn string, settings ...string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs real servers: run without -short")
	}
	binary, libraries := testkit.PgBouncer(t)
	cfg, err := pgx.ParseConfig(dsn)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := listener.Addr().(*net.TCPAddr).Port
	_ = listener.Close()
	dir, err := os.MkdirTemp("", "walpost-bouncer-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	ini := filepath.Join(dir, "pgbouncer.ini")
	args := []string{ini}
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
ignore_startup_parameters = extra_float_digits
%s
`, cfg.Database, cfg.Host, cfg.Port, cfg.User, port, strings.Join(settings, "\n"))
	if os.Geteuid() == 0 { // PgBouncer refuses to run as root
		if _, err := user.Lookup("nobody"); err != nil {
			t.Fatal("pgbouncer does not run as root, and there is no user nobody")
		}
		args = append([]string{"-u", "nobody"}, args...)
	}
	if err := os.WriteFile(ini, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	var out strings.Builder
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+libraries)
	if err := cmd.Start(); err != nil {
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
	deadline, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for {
		conn, err := pgx.Connect(deadline, through)
		if err == nil {
			_ = conn.Close(deadline)
			return through
		}
		if sleep(deadline, 20*time.Millisecond) != nil {
			t.Fatalf("pgbouncer does not answer: %v", err)
		}
	}
}

// bouncerMode is a way to use pgx behind PgBouncer.
type bouncerMode struct {
	name string
	exec pgx.QueryExecMode
}

var bouncerModes = []bouncerMode{
	{"prepared", pgx.QueryExecModeCacheStatement}, // pgx's default
	{"exec", pgx.QueryExecModeExec},
	{"simple protocol", pgx.QueryExecModeSimpleProtocol},
}

// useBouncer replaces the pool by one that connects through PgBouncer. It skips the test if that is too old for the mode.
func (b *bench) useBouncer(mode bouncerMode) {
	b.Helper()
	var settings []string
	if mode.exec == pgx.QueryExecModeCacheStatement {
		if version := bouncerVersion(b); slices.Compare(version, []int{1, 21}) < 0 {
			b.Skipf("max_prepared_statements needs PgBouncer 1.21 or later on the PATH, not %d.%d", version[0], version[1])
		}
		settings = []string{"max_prepared_statements = 200"}
	}
	b.pool = newPool(b, bouncer(b, b.dsn, settings...))
	b.pool.mode = mode.exec
}

// bouncerVersion returns PgBouncer's major and minor version.
func bouncerVersion(t testing.TB) []int {
	t.Helper()
	binary, libraries := testkit.PgBouncer(t)
	cmd := exec.Command(binary, "--version")
	cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+libraries)
	out, err := cmd.Output()
	okOrFatal(t, err)
	version := make([]int, 2)
	_, err = fmt.Sscanf(string(out), "PgBouncer %d.%d", &version[0], &version[1])
	okOrFatal(t, err)
	return version
}

// TestThroughPgBouncer runs the writer, the migrations and the consumer through PgBouncer's transaction mode.
func TestThroughPgBouncer(t *testing.T) {
	t.Parallel()
	for _, mode := range bouncerModes {
		t.Run(mode.name, func(t *testing.T) {
			t.Parallel()
			for i, check := range []invariant{
				func(b *bench, _ variant) error { return invariantO1(b, b.writer(WriterOptions{}).Write) },
				func(b *bench, _ variant) error { return invariantO2(b, writers(b.writer(WriterOptions{}))["Copy"]) },
				invariantO3, invariantO6, invariantO7, invariantO8, invariantO10, invariantO11,
			} {
				// A subtest closes its connections before the next check opens more.
				t.Run(fmt.Sprint(i), func(t *testing.T) {
					b := setup(t)
					b.useBouncer(mode)
					if err := check(b, variant{}); err != nil {
						t.Error(err)
					}
					if r, err := Migrate(b.ctx, b.pool, MigrateOptions{}); err != nil || r.Changed() {
						t.Errorf("%+v, %v", r, err)
					}
				})
			}
		})
	}
}

// TestJoinThroughPgBouncer creates the tables after statements have failed to be prepared, as in a service's first start.
func TestJoinThroughPgBouncer(t *testing.T) {
	t.Parallel()
	for _, mode := range bouncerModes {
		t.Run(mode.name, func(t *testing.T) {
			b := setup(t)
			b.exec("create schema billing")
			b.useBouncer(mode)
			consumer, err := NewConsumer(b.pool, ConsumerOptions{Name: "billing", Schema: "billing"})
			okOrFatal(t, err)
			okOrFatal(t, consumer.Join(b.ctx, "billing"))
			_, err = consumer.PinServer(b.ctx, nil)
			okOrFatal(t, err)
			_, err = consumer.OpenPartition(b.ctx, "orders", 0, 7)
			okOrFatal(t, err)
			want := Bookmark{Topic: "orders", Next: 7, SampleOffset: -1}
			okOrFatal(t, consumer.SaveBookmark(b.ctx, want))
			if got, err := consumer.OpenPartition(b.ctx, "orders", 0, 7); got != want || err != nil {
				t.Errorf("got %+v, %v; want %+v", got, err, want)
			}
		})
	}
}
