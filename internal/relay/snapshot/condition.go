package snapshot

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// snapshotConditions returns the filter of each table that has a snapshot_condition, as SQL by OID. Rows written since
// the slot began always pass, because the stream would otherwise send them after newer rows of the snapshot.
func (r *Reader) snapshotConditions(ctx context.Context, conn *pgx.Conn, info *slot.Info, tables []*catalog.Definition) (map[uint32]string, error) {
	left, err := r.left(ctx, info)
	if err != nil {
		return nil, err
	}
	orStreamed := ""
	if info.Exists && left.Checkpoint != nil && left.PublishedBefore != "" {
		orStreamed = " or " + pg.WrittenAfter(left.PublishedBefore)
	}
	conditions := make(map[uint32]string)
	for _, def := range tables {
		condition, err := mapping.SnapshotCondition(ctx, conn, r.Config, def)
		if err != nil {
			return nil, err
		}
		if condition != "" {
			conditions[def.OID] = condition + orStreamed
		}
	}
	return conditions, nil
}

// withCondition returns a table with its filter, if it has one.
func (i *initial) withCondition(table *catalog.Definition) *catalog.Definition {
	filtered := *table
	if condition := i.conditions[table.OID]; condition != "" {
		filtered.Select = "where " + condition
	}
	return &filtered
}
