package status

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/observe/diagnosis"
	"github.com/walpost/walpost/internal/record/zone"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
)

// queryLocalTime adds a finding for the first table that needs retention.time_zone.
func (g *Gatherer) queryLocalTime(ctx context.Context, conn *pgx.Conn, f *diagnosis.Facts) error {
	if g.Config.Retention.TimeZone != "" {
		return nil
	}
	if stored, _ := zone.List(ctx, conn); len(stored) == 0 { // the role may not read the log
		return nil
	}
	defs, err := slot.DescribeTables(ctx, conn, f.Tables)
	if err != nil {
		return err
	}
	found, err := zone.Unresolved(ctx, conn, slices.Collect(maps.Values(defs)), g.Config.Retention.TimeColumn)
	if len(found) > 0 {
		f.Found = append(f.Found, health.FindingOf(health.LocalTime, found[0]))
	}
	return err
}
