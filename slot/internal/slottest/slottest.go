// Package slottest has the helpers that the tests of slot, catalog and tablescan share.
package slottest

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// OnServers runs f against a fresh server of each version.
func OnServers(t *testing.T, settings map[string]string, f func(t *testing.T, srv *pgserver.Server)) {
	for _, major := range testkit.Majors(t) {
		t.Run(strconv.Itoa(major), func(t *testing.T) {
			t.Parallel()
			f(t, StartServer(t, major, settings))
		})
	}
}

// StartServer starts a server that belongs to the test.
func StartServer(t *testing.T, major int, settings map[string]string) *pgserver.Server {
	t.Helper()
	return testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true, Settings: settings})
}

// Database creates a database and connects to it.
func Database(t *testing.T, srv *pgserver.Server, name string) *pgx.Conn {
	t.Helper()
	Exec(t, Connect(t, srv.DSN("postgres")), "create database "+pg.QuoteIdent(name)+srv.CopyStrategy())
	return Connect(t, srv.DSN(name))
}

// Connect opens a connection with walpost's settings.
func Connect(t *testing.T, dsn string) *pgx.Conn {
	t.Helper()
	cfg, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	conn, err := pg.Connect(t.Context(), cfg, "walpost/test")
	must.OK(t, err)
	Exec(t, conn, pg.OwnPath) // tests have tables in public
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// Exec runs each statement by itself.
func Exec(t *testing.T, conn *pgx.Conn, statements ...string) {
	t.Helper()
	for _, s := range statements {
		testkit.ExecOn(t, conn, s)
	}
}

// TwoLines returns an error with its hint.
func TwoLines(err error) string {
	if err == nil {
		return "no error"
	}
	return fmt.Sprintf("error: %s\nhint: %s", err, problem.Hint(err))
}

// Value returns the result of a query with one row and one column.
func Value[T any](t *testing.T, conn *pgx.Conn, sql string) (v T) {
	t.Helper()
	if err := conn.QueryRow(t.Context(), sql).Scan(&v); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return v
}
