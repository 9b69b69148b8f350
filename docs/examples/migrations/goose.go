package migrations

import (
	"context"
	"database/sql"

	"github.com/pressly/goose/v3"

	"github.com/walpost/walpost/outbox"
)

func upWithGoose(ctx context.Context, db *sql.DB, part outbox.Part, versionTable string) error {
	files, err := outbox.FS(outbox.SchemaOptions{Parts: part})
	if err != nil {
		return err
	}
	// The global registry holds your own Go migrations, which must not run again under this table.
	provider, err := goose.NewProvider(goose.DialectPostgres, db, files,
		goose.WithTableName(versionTable), goose.WithDisableGlobalRegistry(true))
	if err != nil {
		return err
	}
	_, err = provider.Up(ctx)
	return err
}
