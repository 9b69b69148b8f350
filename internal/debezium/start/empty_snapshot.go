package start

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/slot/catalog"
)

// IsSnapshotEmpty reports whether the role can see that no table of the connector's snapshot has a row. The tables in
// named, if any, replace the connector's lists.
func IsSnapshotEmpty(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec, named []catalog.Table) bool {
	if len(spec.SnapshotSelects) > 0 { // such a query can read any table
		return false
	}
	if len(named) > 0 {
		return catalog.AreEmpty(ctx, conn, named)
	}
	found, err := Match(ctx, conn, spec)
	if err != nil || found.Invalid != nil {
		return false
	}
	beyond, err := Beyond(ctx, conn, spec, nil)
	others := beyond.InSnapshot
	if spec.SnapshotMode == "no_data" { // a signal can ask for any captured table
		others = beyond.Tables
	}
	return err == nil && catalog.AreEmpty(ctx, conn, slices.Concat(found.Outbox, others))
}
