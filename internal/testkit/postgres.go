package testkit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// PG is a PostgreSQL server that one test after the other uses.
type PG struct {
	// Server is nil if the server is not of this test run.
	Server *pgserver.Server

	config *pgx.ConnConfig // of the superuser
	dsn    string
	source string
	major  int
}

// Majors returns the major versions that a matrix test runs on: the default,
// or what WALPOST_TEST_PG says.
func Majors(t testing.TB) []int {
	t.Helper()
	majors, err := parseMajors(os.Getenv("WALPOST_TEST_PG"))
	must.OK(t, err)
	return majors
}

// orDefault replaces 0 with the highest of Majors, so that no result depends on what is installed. A newer version
// than the default also replaces the default where a test names it, so that one variable moves all tests there.
func orDefault(t testing.TB, major int) int {
	t.Helper()
	highest := slices.Max(Majors(t))
	if major == 0 || major == pgserver.Default && highest > major && !slices.Contains(Majors(t), major) {
		return highest
	}
	return major
}

func parseMajors(text string) ([]int, error) {
	all := pgserver.Majors()
	switch text {
	case "":
		return []int{pgserver.Default}, nil
	case "all":
		return all, nil
	}
	var majors []int
	for part := range strings.SplitSeq(text, ",") {
		major, err := strconv.Atoi(strings.TrimSpace(part))
		if err != nil || !slices.Contains(all, major) {
			return nil, fmt.Errorf("WALPOST_TEST_PG=%q: want all, or some of %v separated by commas", text, all)
		}
		majors = append(majors, major)
	}
	return majors, nil
}

// Postgres returns a server of a major version, 0 for the default. The test and its subtests have it for
// themselves, and get the same one at each call. A later test uses it again, so tests must neither
// stop it nor change its settings.
//
// A database for each test is not enough. A new slot waits for the open transactions of all
// databases, and each walsender reads the WAL of all of them.
func Postgres(t testing.TB, major int) *PG {
	t.Helper()
	NeedServers(t)
	if os.Getenv("WALPOST_TEST_DSN") == "" {
		major = orDefault(t, major)
	}
	pg, err := suite.takePostgres(t, major).get(func() (*PG, error) {
		// Not the test's context: the server outlives this test.
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		pg, err := startShared(ctx, major)
		if err == nil {
			suite.use(pg.String())
		}
		return pg, err
	})
	if err != nil {
		fatal(t, err)
	}
	return pg
}

// pooled is a server, and the name of the test that has it now.
type pooled struct {
	shared[*PG]
	test string // empty: it is free
}

// takePostgres returns the server that the test or a parent of it has, else a free one, else a new one.
func (s *servers) takePostgres(t testing.TB, major int) *pooled {
	for {
		if p := s.tryTakePostgres(t, major); p != nil {
			return p
		}
		time.Sleep(growAfter / 20)
	}
}

// growAfter is how long no server must have been handed out before the pool grows beyond one server for each core.
// A start costs more than most tests, so only packages whose tests are long get many servers.
const growAfter = 600 * time.Millisecond

// tryTakePostgres returns nil if the test should wait for a free server.
func (s *servers) tryTakePostgres(t testing.TB, major int) *pooled {
	s.mu.Lock()
	defer s.mu.Unlock()
	var free *pooled
	for _, p := range s.postgres[major] {
		if p.test == "" {
			free = p
		} else if strings.HasPrefix(t.Name()+"/", p.test+"/") {
			return p
		}
	}
	if free == nil {
		if len(s.postgres[major]) >= runtime.NumCPU() && time.Since(s.lastTaken) < growAfter {
			return nil
		}
		free = &pooled{}
		s.postgres[major] = append(s.postgres[major], free)
	}
	free.test = t.Name()
	s.lastTaken = time.Now()
	t.Cleanup(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		free.test = ""
	})
	return free
}

func startShared(ctx context.Context, major int) (*PG, error) {
	if dsn := os.Getenv("WALPOST_TEST_DSN"); dsn != "" {
		pg, err := connected(ctx, dsn, "WALPOST_TEST_DSN")
		if err != nil {
			return nil, fmt.Errorf("use WALPOST_TEST_DSN: %w", err)
		}
		if major == 0 || major == pg.major {
			return pg, nil
		}
	}
	server, err := pgserver.Start(ctx, pgserver.Options{Major: major, FsyncOff: true, Small: !tier.Enabled(), Log: say})
	if err == nil {
		suite.onClose(server.Close)
		pg, err := connected(ctx, server.DSN("postgres"), server.String())
		if err != nil {
			return nil, err
		}
		pg.Server = server
		return pg, nil
	}
	var missing *pgserver.NoBinariesError
	if !errors.As(err, &missing) {
		return nil, err
	}
	dsn, dockerErr := startContainer("postgres", strconv.Itoa(major))
	if dockerErr != nil {
		return nil, fmt.Errorf("%w; %w", err, dockerErr)
	}
	return connected(ctx, dsn, "a container")
}

// say is for what takes long; tests that share a server have no log in common.
func say(format string, args ...any) { fmt.Printf("testkit: "+format+"\n", args...) }

func connected(ctx context.Context, dsn, source string) (*PG, error) {
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		return nil, err
	}
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	version := conn.PgConn().ParameterStatus("server_version")
	number, _, _ := strings.Cut(version, " ")
	digits, _, _ := strings.Cut(number, ".")
	major, err := strconv.Atoi(digits)
	if err != nil {
		return nil, fmt.Errorf("server version %q: %w", version, err)
	}
	if !strings.HasPrefix(source, "PostgreSQL") {
		source = "PostgreSQL " + number + " from " + source
	}
	return &PG{config: config, dsn: dsn, source: source, major: major}, nil
}

// String names version and source.
func (p *PG) String() string { return p.source }

// Major returns the major version.
func (p *PG) Major() int { return p.major }

// DSN returns the superuser's connection string for a database.
func (p *PG) DSN(database string) string {
	return p.DSNAs(database, p.config.User, p.config.Password)
}

// DSNAs returns the connection string of any user for a database.
func (p *PG) DSNAs(database, user, password string) string {
	return withDatabase(p.dsn, database, user, password)
}

// NewDB creates a database for the test and returns its connection string. When
// the test ends the database is dropped, with its slots and connections.
func (p *PG) NewDB(t testing.TB) string {
	t.Helper()
	name := Unique(t.Name())
	ctx, cancel := stopContext()
	defer cancel()
	create := "create database " + pgx.Identifier{name}.Sanitize()
	if p.Server != nil {
		create += p.Server.CopyStrategy()
	}
	if err := p.exec(ctx, create); err != nil {
		t.Fatalf("create database %q: %v", name, err)
	}
	t.Cleanup(func() {
		ctx, cancel := stopContext()
		defer cancel()
		if err := p.drop(ctx, name); err != nil {
			t.Errorf("drop database %q: %v", name, err)
		}
	})
	return p.DSN(name)
}

const (
	killConnections = `
select count(pg_terminate_backend(pid)) from pg_stat_activity
where datname = $1 and pid <> pg_backend_pid()`
	dropSlots = `
select count(pg_drop_replication_slot(slot_name)) from pg_replication_slots
where database = $1 and not active`
	leftSlots = `select count(*) from pg_replication_slots where database = $1`
)

func (p *PG) drop(ctx context.Context, name string) error {
	conn, err := pgx.ConnectConfig(ctx, p.config)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		// A walsender holds its slot until it has noticed; a relay that was not
		// stopped may come back in between.
		left, err := tryDrop(ctx, conn, name)
		if err == nil && left == 0 {
			_, err := conn.Exec(ctx, "drop database if exists "+pgx.Identifier{name}.Sanitize()+" with (force)")
			if err == nil {
				return nil
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("%d slots left: %w", left, context.Cause(ctx)), err)
		}
	}
}

func tryDrop(ctx context.Context, conn *pgx.Conn, name string) (left int, err error) {
	for _, sql := range []string{killConnections, dropSlots} {
		if _, err := conn.Exec(ctx, sql, name); err != nil {
			return 0, err
		}
	}
	err = conn.QueryRow(ctx, leftSlots, name).Scan(&left)
	return left, err
}

func (p *PG) exec(ctx context.Context, sql string) error {
	conn, err := pgx.ConnectConfig(ctx, p.config)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, sql)
	return err
}

// PrivatePostgres starts a server for one test alone, which may do with it what
// it wants.
func PrivatePostgres(t testing.TB, opts pgserver.Options) *pgserver.Server {
	t.Helper()
	NeedServers(t)
	if opts.Log == nil {
		opts.Log = t.Logf
	}
	opts.Major = orDefault(t, opts.Major)
	opts.Small = !tier.Enabled()
	server, err := pgserver.Start(t.Context(), opts)
	if err != nil {
		fatal(t, err)
	}
	suite.use(server.String())
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the last lines of %s:\n%s", server, server.LogTail())
		}
		if err := server.Close(); err != nil {
			t.Errorf("close %s: %v", server, err)
		}
	})
	return server
}

// Connect opens a connection that is closed when the test ends.
func Connect(t testing.TB, dsn string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), dsn)
	must.OK(t, err)
	t.Cleanup(func() {
		ctx, cancel := stopContext()
		defer cancel()
		_ = conn.Close(ctx) // the test may have killed the server
	})
	return conn
}

// Exec runs statements, each in a transaction of its own, on a connection of
// their own.
func Exec(t testing.TB, dsn string, statements ...string) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), dsn)
	must.OK(t, err)
	defer conn.Close(t.Context())
	for _, sql := range statements {
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// ExecOn runs a statement on a connection that is open, or in a transaction.
func ExecOn(t testing.TB, on interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
}, sql string, args ...any) {
	t.Helper()
	if _, err := on.Exec(t.Context(), sql, args...); err != nil {
		t.Fatalf("%.300s: %v", sql, err)
	}
}
