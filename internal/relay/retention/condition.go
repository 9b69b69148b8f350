package retention

import (
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
)

// ConditionWarning returns a warning if the retention condition keeps every expired row, and otherwise nil. Rows that
// are left between deleted ones do not count, unless an hour's worth of rows has expired without a deletion.
func (r *Result) ConditionWarning() *problem.Error {
	kept := r.Kept[Unfinished]
	if kept == nil || r.Deleted.Rows > 0 {
		return nil
	}
	if !kept.Oldest.After(r.newestDeleted) && kept.Newest.Sub(r.newestDeleted) < time.Hour {
		return nil
	}
	return &problem.Error{
		Text:     fmt.Sprintf("the retention condition keeps every expired row of %s (%d)", r.Table, kept.Rows),
		HintText: "if nothing marks rows as finished any more, set retention.condition or the table's retention_condition to 'true'",
	}
}
