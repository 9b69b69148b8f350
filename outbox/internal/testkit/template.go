package testkit

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
)

// Template is a database on the default server that is filled once and copied for each test. Main drops it.
type Template struct {
	// Fill creates the contents. Copies do not inherit the settings and privileges of the database itself.
	Fill func(context.Context, *pgx.Conn) error

	once sync.Once
	name string
	err  error
}

// NewDB creates a copy of the template for the test, and returns its connection string.
func (m *Template) NewDB(t testing.TB) string {
	t.Helper()
	server := Postgres(t, 0)
	m.once.Do(func() { m.err = m.create(t.Context(), server) })
	if m.err != nil {
		t.Fatalf("create the template database: %v", m.err)
	}
	return server.copyDatabase(t, m.name)
}

func (m *Template) create(ctx context.Context, server *PG) error {
	m.name = Unique("template")
	if err := server.createDatabase(ctx, m.name, "template1"); err != nil {
		return err
	}
	servers.mu.Lock()
	servers.templates[m.name] = server
	servers.mu.Unlock()

	conn, err := pgx.Connect(ctx, server.DSN(m.name))
	if err != nil {
		return err
	}
	return errors.Join(m.Fill(ctx, conn), conn.Close(ctx)) // PostgreSQL copies only a database without sessions
}
