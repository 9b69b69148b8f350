package tablecheck

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/slot/catalog"
)

// delayWarnings names the columns by which an earlier relay seems to have delayed events.
func delayWarnings(ctx context.Context, conn *pgx.Conn, def *catalog.Definition) (list []*problem.Error) {
	columns, possible := mapping.DelayColumns(def)
	for _, name := range possible {
		if sampleHas(ctx, conn, def, pg.QuoteIdent(name)+" > now() + interval '1 minute'") {
			columns = append(columns, name)
		}
	}
	for _, name := range columns {
		list = append(list, tableProblem(
			fmt.Sprintf("column %s seems to delay rows of table %s, but walpost publishes every row at once", pg.QuoteIfNeeded(name), def.Table),
			"keep events that are due later in another table, and let a job move them into the outbox when they are due"))
	}
	return list
}
