package slot

import (
	"slices"
	"strings"
)

// resolveWhere turns a Select that is only a WHERE clause into a filter on the table. Unlike a query, a filter keeps
// the snapshot's order, its search path and its handling of long rows.
func (d *Definition) resolveWhere() *Definition {
	condition, found := strings.CutPrefix(d.Select, "where ")
	if !found {
		return d
	}
	filtered := *d
	filtered.Select = ""
	filtered.uncopied = append(slices.Clone(d.uncopied), "("+condition+")")
	return &filtered
}
