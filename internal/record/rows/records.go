package rows

import (
	"context"
	"fmt"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
)

// Compile returns the plan for a configured table. For a partition or a renamed table it takes the first mapping
// that fits.
func Compile(ctx context.Context, translator route.Translator, rel *decoder.Relation) (route.Plan, error) {
	if table, ok := translator.Lookup(rel.Namespace, rel.Name); ok {
		return translator.Compile(ctx, rel, table)
	}
	for table := range translator.Tables() { // a partition, or renamed since
		if plan, err := translator.Compile(ctx, rel, table); err == nil || pg.IsLocked(err) {
			return plan, err
		}
	}
	return nil, fmt.Errorf("table %s.%s is not configured", rel.Namespace, rel.Name)
}
