package retention

import (
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
)

// fewRows can be unfinished after the last deleted row without showing that the condition is wrong.
const fewRows = 4

// ConditionWarning returns a warning if the retention condition keeps every expired row, and otherwise nil. A few rows,
// or rows that are left between deleted ones, do not count unless an hour's worth has expired without a deletion.
func (r *Result) ConditionWarning() *problem.Error {
	kept := r.Kept[Unfinished]
	if kept == nil || r.Deleted.Rows > 0 {
		return nil
	}
	if (kept.Rows <= fewRows || !kept.Oldest.After(r.newestDeleted)) && kept.Newest.Sub(r.newestDeleted) < time.Hour {
		return nil
	}
	return &problem.Error{
		Text: fmt.Sprintf("the retention condition keeps every expired row of %s (%d)", r.Table, kept.Rows),
		Fix:  problem.Plain("if nothing marks rows as finished any more, set retention.condition or the table's retention_condition to 'true'"),
	}
}
