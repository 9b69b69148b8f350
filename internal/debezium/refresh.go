package debezium

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/columninfo"
)

// Refresh implements route.CatalogPlan.
func (p *plan) Refresh(ctx context.Context) error {
	t, rel := p.translator, p.current.Relation()
	facts, changed, err := t.rereadFacts(ctx, rel, p.facts)
	if !changed {
		return err
	}
	plans, err := compileFacts(rel, facts, t.router.Compile)
	if err != nil {
		return err
	}
	p.compiled = plans
	t.rememberColumns(int(p.table), facts)
	return nil
}

// refreshExtras is Refresh for a table whose changes are published without the router.
func (t *Translator) refreshExtras(ctx context.Context, rel *decoder.Relation) error {
	b := t.extras[rel]
	if b == nil || b.current == nil {
		return nil
	}
	facts, changed, err := t.rereadFacts(ctx, rel, b.facts)
	if changed && t.compileChanges(b, rel, facts) != nil {
		delete(t.extras, rel) // Extra reports the table at its next change
	}
	return err
}

// rereadFacts returns the catalog's current facts about the known columns of a relation. The catalog can be ahead of
// the stream, so a column that has been dropped, renamed or given another type keeps its known facts.
func (t *Translator) rereadFacts(ctx context.Context, rel *decoder.Relation, known []column.Info) (facts []column.Info, changed bool, err error) {
	current, err := t.look(ctx, rel)
	if err != nil && !errors.Is(err, columninfo.ErrNotFound) {
		return nil, false, err
	}
	facts = slices.Clone(known)
	for i, old := range known {
		same := func(c column.Info) bool { return c.Name == old.Name && c.TypeOID == old.TypeOID }
		if at := slices.IndexFunc(current, same); at >= 0 {
			facts[i] = current[at]
		}
	}
	keepNullable(facts, known)
	return facts, !reflect.DeepEqual(facts, known), nil
}
