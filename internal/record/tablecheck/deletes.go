package tablecheck

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/slot/catalog"
)

// deletionWarnings reports that others delete the rows of a table that is polled without marks. Such a table does not
// show them which rows are published.
func deletionWarnings(ctx context.Context, conn *pgx.Conn, cfg *config.Config, def *catalog.Definition) []*problem.Error {
	if cfg.Source != config.SourcePoll || cfg.Postgres.MarkColumn != "" {
		return nil
	}
	deleted, err := checkpoint.DeletedFromPolled(ctx, conn, cfg.Postgres.Slot, def.OID)
	if err != nil || deleted.Rows <= 0 {
		return nil
	}
	return []*problem.Error{tableProblem(
		fmt.Sprintf("PostgreSQL's statistics show deletions from table %s: polling loses a row that is deleted before the relay has read it", def.Table),
		"stop deleting rows in the application, and let retention.published delete them once they are in Kafka")}
}
