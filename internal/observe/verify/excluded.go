package verify

import (
	"context"

	"github.com/walpost/walpost/internal/pg"
)

// A snapshot_condition excludes only rows that predate the relay. The stream publishes newer rows whatever they contain,
// so those are compared as usual. Rows are dated by their time, because an update or a dump changes their transaction id.

// firstRunSQL finds the entry in which the slot's first relay recorded its routing.
const firstRunSQL = `select min(at) from walpost.operator_log where slot = $1 and command = 'walpost run'`

// readSnapshotConditions loads the tables' conditions and the time of the relay's first start.
func (r *comparison) readSnapshotConditions(ctx context.Context) error {
	if r.SnapshotCondition == nil {
		return nil
	}
	r.readHistory(ctx)
	r.conditions = make(map[uint32]string)
	for _, def := range r.Tables {
		condition, err := r.SnapshotCondition(ctx, def)
		if err != nil {
			return err
		}
		if condition != "" {
			r.conditions[def.OID] = condition
		}
	}
	if len(r.conditions) == 0 {
		return nil
	}
	if err := r.Conn.QueryRow(ctx, firstRunSQL, r.Slot).Scan(&r.firstRun); err != nil && !pg.IsMissingTable(err) {
		return pg.Describe(err)
	}
	return nil
}
