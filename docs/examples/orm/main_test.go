package orm

import (
	"database/sql"
	"errors"
	"os"
	"testing"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	_ "github.com/lib/pq"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"github.com/uptrace/bun/driver/pgdriver"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/walpost/walpost/docs/examples/orm/ent"
	"github.com/walpost/walpost/outbox"
)

// rig connects each library to DATABASE_URL: Bun with its own driver, sqlx with lib/pq, and the others with pgx.
type rig struct {
	db             *sql.DB
	gorm, prepared *gorm.DB
	bun            *bun.DB
	ent            *ent.Client
	sqlx           *sqlx.DB
	writer         *outbox.Writer
}

const bytesTable = `"bytes?0"`

func newRig(t *testing.T) *rig {
	dsn := os.Getenv("DATABASE_URL")
	if dsn == "" {
		t.Fatal("DATABASE_URL must name an empty database: see ../README.md")
	}
	ctx := t.Context()
	conn := must(pgx.Connect(ctx, dsn))
	defer func() { _ = conn.Close(ctx) }()
	must(conn.Exec(ctx, "create table orders (id text primary key)"))
	must(outbox.Migrate(ctx, conn, outbox.MigrateOptions{}))
	must(outbox.Migrate(ctx, conn, outbox.MigrateOptions{SchemaOptions: outbox.SchemaOptions{Table: bytesTable, Payload: "bytea"}}))
	db := must(sql.Open("pgx", dsn))
	t.Cleanup(func() { must(db.Exec("drop table orders")) })
	return &rig{
		db:       db,
		gorm:     must(gorm.Open(postgres.Open(dsn), &gorm.Config{Logger: logger.Discard})),
		prepared: must(gorm.Open(postgres.Open(dsn), &gorm.Config{PrepareStmt: true})),
		bun:      bun.NewDB(sql.OpenDB(pgdriver.NewConnector(pgdriver.WithDSN(dsn))), pgdialect.New()),
		ent:      ent.NewClient(ent.Driver(entsql.OpenDB(dialect.Postgres, db))),
		sqlx:     sqlx.MustOpen("postgres", dsn),
		writer:   must(outbox.NewWriter(outbox.WriterOptions{})),
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func requireError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func (r *rig) requireRows(t *testing.T, want int, from string, args ...any) {
	t.Helper()
	var got int
	requireError(t, r.db.QueryRow("select count(*) from "+from, args...).Scan(&got), nil)
	if got != want {
		t.Fatalf("%s %v: %d rows, want %d", from, args, got, want)
	}
}
