package tablecheck

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/slot"
)

// RetentionWarnings names the tables from which cleanup would refuse to delete although retention.published is set.
// Checks that fail to run are skipped.
func RetentionWarnings(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []slot.Table) (list []*slot.Error) {
	if cfg.Retention.Published == 0 {
		return nil
	}
	for _, t := range tables {
		def, err := slot.FindTable(ctx, conn, t)
		if err != nil || def == nil {
			continue
		}
		_, noCondition, _ := mapping.RetentionCondition(ctx, conn, cfg, def)
		_, noTime, _ := mapping.RetentionTime(ctx, conn, cfg, def)
		for _, refused := range []*pg.Error{noCondition, noTime} {
			if refused != nil {
				list = append(list, &slot.Error{Kind: slot.ErrTable, Text: "no row of " + t.String() + " can be deleted: " + refused.Text, HintText: refused.HintText})
			}
		}
	}
	return list
}
