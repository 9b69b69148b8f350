package migrations

import (
	"context"
	"database/sql"
	"errors"
	"io/fs"

	"github.com/golang-migrate/migrate/v4"
	"github.com/golang-migrate/migrate/v4/database/postgres"
	"github.com/golang-migrate/migrate/v4/source/iofs"
	"github.com/pressly/goose/v3"

	"github.com/walpost/walpost/outbox"
)

// tool is a migration tool.
type tool struct {
	name         string
	defaultTable string
	upPart       func(ctx context.Context, db *sql.DB, part outbox.Part, versionTable string) error
	// upShared applies files under the tool's default version table.
	upShared func(ctx context.Context, db *sql.DB, files fs.FS) error
}

var tools = []tool{
	{"goose", "goose_db_version", upWithGoose, upSharedWithGoose},
	{"golang-migrate", "schema_migrations", upWithGolangMigrate, upSharedWithGolangMigrate},
}

func upSharedWithGoose(ctx context.Context, db *sql.DB, files fs.FS) error {
	provider := must(goose.NewProvider(goose.DialectPostgres, db, files))
	_, err := provider.Up(ctx)
	return err
}

func upSharedWithGolangMigrate(ctx context.Context, db *sql.DB, files fs.FS) error {
	conn := must(db.Conn(ctx))
	defer func() { _ = conn.Close() }()
	target := must(postgres.WithConnection(ctx, conn, &postgres.Config{}))
	err := must(migrate.NewWithInstance("iofs", must(iofs.New(files, ".")), "postgres", target)).Up()
	if errors.Is(err, migrate.ErrNoChange) {
		return nil
	}
	return err
}
