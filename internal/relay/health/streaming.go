package health

import (
	"fmt"
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot/catalog"
)

// NarrowHint is the hint for a wide publication.
const NarrowHint = "switch to a publication that names only the outbox tables: see docs/large-transactions.md#narrowing-a-publication"

// IsWide reports whether a publication covers the outbox as one of all tables, or of a whole schema. The relay does not
// stream large transactions then, because it would have to hold their rows. p may be nil.
func IsWide(p *catalog.Published) bool {
	return p != nil && (p.AllTables || slices.ContainsFunc(p.Tables, func(t catalog.PublishedTable) bool { return t.Membership == 0 }))
}

// WidePublication is the warning about a publication for which IsWide is true.
func WidePublication(p *catalog.Published) error {
	scope := "a whole schema"
	if p.AllTables {
		scope = "all tables"
	}
	return problem.New(fmt.Sprintf("publication %q covers %s, so large transactions cannot be streamed: they spill to disk and delay events", p.Name, scope), NarrowHint)
}
