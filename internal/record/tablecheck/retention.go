package tablecheck

import (
	"context"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/slot/catalog"
)

// RetentionWarnings names the tables from which cleanup would refuse to delete although retention.published is set.
// It also reports a retention.time_zone that is missing or unknown to the server. Checks that fail to run are skipped.
func RetentionWarnings(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) (list []*problem.Error) {
	if name := cfg.Retention.TimeZone; name != "" {
		_, err := conn.Exec(ctx, "select now() at time zone $1::text", name)
		if pg.SQLState(err) == pgerrcode.InvalidParameterValue {
			list = append(list, &problem.Error{
				Kind: catalog.ErrServer,
				Text: "PostgreSQL does not know retention.time_zone " + name + ", so cleanup and commands that read the rows' times fail",
				Fix:  problem.Plain("choose a name from pg_timezone_names"),
			})
		}
	}
	if cfg.Retention.Published == 0 && cfg.Retention.TimeZone != "" {
		return list
	}
	for _, def := range readableTables(ctx, conn, tables) {
		if unknown, _ := mapping.UnknownZone(ctx, conn, cfg, def); unknown != nil {
			list = append(list, &problem.Error{
				Kind: catalog.ErrTable, Fix: unknown.Remedy(),
				Text: unknown.Error() + ", so commands refuse ranges of time, and cleanup adds 12 hours to the retention",
			})
		}
		if cfg.Retention.Published == 0 {
			continue
		}
		_, noCondition, _ := mapping.RetentionCondition(ctx, conn, cfg, def)
		_, noTime, _ := mapping.RetentionTime(ctx, conn, cfg, def)
		for _, refused := range []*pg.Error{noCondition, noTime} {
			if refused != nil {
				list = append(list, &problem.Error{Kind: catalog.ErrTable, Text: "no row of " + def.String() + " can be deleted: " + refused.Text, Fix: refused.Remedy()})
			}
		}
	}
	return list
}
