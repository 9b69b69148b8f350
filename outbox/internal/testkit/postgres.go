package testkit

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

// PG is a server of PostgreSQL.
type PG struct{ dsn string }

// DSN is the superuser's connection string for a database.
func (p *PG) DSN(database string) string {
	u, err := url.Parse(p.dsn)
	if err != nil {
		panic("testkit: the connection string is no URL") // neither ours nor a usual one
	}
	u.Path = "/" + database
	return u.String()
}

// DSNAs is DSN for another user.
func (p *PG) DSNAs(database, user, password string) string {
	u, err := url.Parse(p.DSN(database))
	if err != nil {
		panic(err) // it was one a moment ago
	}
	u.User = url.User(user)
	if password != "" {
		u.User = url.UserPassword(user, password)
	}
	query := u.Query() // the query wins over the rest of the DSN
	query.Del("user")
	query.Del("password")
	u.RawQuery = query.Encode()
	return u.String()
}

// NewDB makes a database for the test, and gives its connection string.
func (p *PG) NewDB(t testing.TB) string {
	t.Helper()
	return p.copyDatabase(t, "template1")
}

// copyDatabase creates a database from a template, drops it when the test ends, and returns its connection string.
func (p *PG) copyDatabase(t testing.TB, template string) string {
	t.Helper()
	name := Unique("test")
	if err := p.createDatabase(t.Context(), name, template); err != nil {
		t.Fatalf("create the test's database: %v", err)
	}
	t.Cleanup(func() {
		if err := p.dropDatabase(name); err != nil {
			t.Errorf("drop the test's database: %v", err)
		}
	})
	return p.DSN(name)
}

func (p *PG) dropDatabase(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	conn, err := pgx.Connect(ctx, p.dsn)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	_, err = conn.Exec(ctx, "drop database "+name+" with (force)")
	return err
}

// createDatabase copies the template's files if the server runs without fsync, where that is the cheaper strategy.
func (p *PG) createDatabase(ctx context.Context, name, template string) error {
	conn, err := pgx.Connect(ctx, p.dsn)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	const copyFilesSQL = `select current_setting('fsync') = 'off' and current_setting('server_version_num')::int >= 150000`
	var copyFiles bool
	if err := conn.QueryRow(ctx, copyFilesSQL).Scan(&copyFiles); err != nil {
		return err
	}
	create := "create database " + name + " template " + template
	if copyFiles {
		create += " strategy file_copy"
	}
	_, err = conn.Exec(ctx, create)
	return err
}

// Connect opens a connection that is closed when the test ends.
func Connect(t testing.TB, dsn string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// Exec runs statements on a connection of their own.
func Exec(t testing.TB, dsn string, statements ...string) {
	t.Helper()
	ctx := context.WithoutCancel(t.Context()) // the server is also needed when the test cleans up
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	for _, sql := range statements {
		if _, err := conn.Exec(ctx, sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// Unique is a name that no other test has, good for databases, roles, groups and topics.
func Unique(prefix string) string {
	return fmt.Sprintf("%s_%010x", strings.ToLower(prefix), rand.Uint64()&0xff_ffff_ffff)
}

// Await waits for a minute until the condition holds.
func Await(t testing.TB, what string, done func() bool) {
	t.Helper()
	const patience = time.Minute
	for end := time.Now().Add(patience); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited %v for: %s", patience, what)
		}
	}
}
