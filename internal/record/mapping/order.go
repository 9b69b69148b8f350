package mapping

import (
	"cmp"
	"context"
	"regexp"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// OrderCaveat states what else follows from a snapshot_order by creation time.
const OrderCaveat = "it also orders backfills and replays, and rows of one transaction, or of overlapping ones, can still swap"

var (
	creationTimeName = regexp.MustCompile(`creat|insert|^added|^(en)?queued`)
	eventTimeName    = regexp.MustCompile(`^occurr?ed|^timestamp$`)
)

// GuessOrder returns the column with the creation time, if snapshot_order is unset, every table has that column, and none
// has a sequence. A snapshot would otherwise sort a row by its last update. The result is "" if the catalog cannot be read.
func GuessOrder(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) (column string) {
	if cfg.Postgres.SnapshotOrder != "" || cfg.Source == config.SourcePoll {
		return ""
	}
	for _, table := range tables {
		def, err := catalog.FindTable(ctx, conn, table)
		if err != nil || def == nil {
			return ""
		}
		if column == "" {
			column = creationTime(def.Columns)
		}
		sequence, _, err := tablescan.NumberColumns(ctx, conn, def)
		if err != nil || sequence != "" || indexOfColumn(def.Columns, column) < 0 {
			return ""
		}
	}
	return column
}

// creationTime returns the timestamp column that is named like the time of the insert, or else of the event, or "".
func creationTime(columns []catalog.Column) string {
	for _, matches := range []func(string) bool{creationTimeName.MatchString, eventTimeName.MatchString} {
		for _, c := range columns {
			base := Column{Type: cmp.Or(c.BaseOID, c.TypeOID)}
			if base.is(kindTime) && matches(normalize(c.Name)) {
				return c.Name
			}
		}
	}
	return ""
}
