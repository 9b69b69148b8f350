package slot

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// onServers runs f against a fresh server of each version.
func onServers(t *testing.T, settings map[string]string, f func(t *testing.T, srv *pgserver.Server)) {
	for _, major := range testkit.Majors(t) {
		t.Run(strconv.Itoa(major), func(t *testing.T) {
			t.Parallel()
			f(t, startServer(t, major, settings))
		})
	}
}

func startServer(t *testing.T, major int, settings map[string]string) *pgserver.Server {
	t.Helper()
	return testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true, Settings: settings})
}

// database makes a database and gives a connection to it.
func database(t *testing.T, srv *pgserver.Server, name string) *pgx.Conn {
	t.Helper()
	exec(t, connect(t, srv.DSN("postgres")), "create database "+pg.QuoteIdent(name)+srv.CopyStrategy())
	return connect(t, srv.DSN(name))
}

func connect(t *testing.T, dsn string) *pgx.Conn {
	t.Helper()
	cfg, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	conn, err := pg.Connect(t.Context(), cfg, "walpost/test")
	must.OK(t, err)
	exec(t, conn, pg.OwnPath) // tests have tables in public
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func exec(t *testing.T, conn *pgx.Conn, statements ...string) {
	t.Helper()
	for _, s := range statements {
		testkit.ExecOn(t, conn, s)
	}
}

func twoLines(err error) string {
	if err == nil {
		return "no error"
	}
	hint := ""
	if h, ok := err.(interface{ Hint() string }); ok {
		hint = h.Hint()
	}
	return fmt.Sprintf("error: %s\nhint: %s", err, hint)
}

func value[T any](t *testing.T, conn *pgx.Conn, sql string) (v T) {
	t.Helper()
	if err := conn.QueryRow(t.Context(), sql).Scan(&v); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return v
}
