package snapshot

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/slot/tablescan"
)

// Preview returns the rows that a backfill of the plan would read, without a slot. It opens a second
// connection to conn's server.
func Preview(ctx context.Context, conn *pgx.Conn, cfg *config.Config, outbox *tables.Outbox, translator route.Translator, plan backfill.Plan) (backfill.Rows, error) {
	m, err := outboxSource{Reader: &Reader{Config: cfg, Outbox: outbox, Translator: translator}}.resolve(ctx, conn, backfill.Selection{})
	if err != nil {
		return nil, err
	}
	m.Snapshot, err = tablescan.PreviewSnapshot(ctx, tablescan.SnapshotOptions{
		Config: conn.Config(), Application: conn.Config().RuntimeParams["application_name"], Slot: cfg.Postgres.Slot,
		Tables: m.read, Order: cfg.Postgres.SnapshotOrder, WrittenSince: plan.Since, LongRow: int(cfg.Relay.MaxEventBytes),
	})
	if err != nil {
		return nil, err
	}
	if err := m.LimitRows(ctx, plan.Partitions, plan.Attached); err != nil {
		m.Close(context.WithoutCancel(ctx))
		return nil, err
	}
	return m, nil
}
