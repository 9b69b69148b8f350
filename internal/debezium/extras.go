package debezium

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/columninfo"
	"github.com/walpost/walpost/internal/debezium/router"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// extraPlan is what becomes of a relation's changes beside events.
type extraPlan struct {
	compiled[*router.Changes] // without plans, the changes are only counted
	captured                  bool
	name                      string
}

// HasExtras implements route.Extras.
func (t *Translator) HasExtras() bool {
	return t.opt.Spec.Router.TransactionTopic != "" || t.opt.Spec.Router.Predicate != nil
}

// Extra implements route.Extras: changes of tables that the router's predicate leaves
// out go out as they are, and transactions have a beginning and an end.
func (t *Translator) Extra(ctx context.Context, c *decoder.Change, number int, rec *sink.Record) (bool, error) {
	rec.Tag.Source = 0
	switch c.Kind {
	case decoder.KindBegin, decoder.KindCommit:
		if number > 0 {
			return false, nil
		}
		made, err := t.router.Transaction(c, rec)
		return t.checked(rec, made, err, "(transaction metadata)")
	case decoder.KindRelation:
		return false, t.refreshExtras(ctx, c.Relation)
	case decoder.KindInsert, decoder.KindUpdate, decoder.KindDelete:
	default:
		return false, nil
	}
	b := t.extras[c.Relation]
	if b == nil {
		var err error
		if b, err = t.extrasOf(ctx, c.Relation); err != nil {
			return false, err
		}
		if len(t.extras) >= maxTopics {
			clear(t.extras)
		}
		// Relations are described again with every connection, and when their tables are altered.
		maps.DeleteFunc(t.extras, func(rel *decoder.Relation, _ *extraPlan) bool { return rel.OID == c.Relation.OID })
		t.extras[c.Relation] = b
	}
	switch {
	case !b.captured:
	case b.current != nil:
		made, err := b.planOf(c).Record(c, number, rec)
		return t.checked(rec, made, err, b.name)
	case number == 0:
		t.router.Count(c, b.name)
	}
	return false, nil
}

// captured says whether changes of a table are published. Where the tables are named, no
// others are.
func (t *Translator) captured(table catalog.Table) bool {
	if len(t.opt.Tables) > 0 {
		return slices.Contains(t.opt.Tables, table)
	}
	return t.selection.Captured(table)
}

func (t *Translator) extrasOf(ctx context.Context, rel *decoder.Relation) (*extraPlan, error) {
	table := catalog.Table{Schema: rel.Namespace, Name: rel.Name}
	b := &extraPlan{captured: t.captured(table), name: rel.Namespace + "." + rel.Name}
	if !b.captured || t.selection.Fate(table) != router.Raw {
		return b, nil
	}
	columns, err := t.look(ctx, rel)
	if err != nil && !errors.Is(err, columninfo.ErrNotFound) {
		return nil, err
	}
	for former, known := range t.extras {
		if former.OID == rel.OID {
			keepNullable(columns, known.facts)
		}
	}
	return b, t.compileChanges(b, rel, columns)
}

// compileChanges sets the plan for the changes of a table that the router leaves alone.
func (t *Translator) compileChanges(b *extraPlan, rel *decoder.Relation, facts []column.Info) error {
	_, outbox := t.Lookup(rel.Namespace, rel.Name) // its rows are never dropped, also where the predicate leaves it out
	plans, err := compileFacts(rel, facts, func(rel *decoder.Relation, table router.Table) (*router.Changes, error) {
		changes, err := t.router.CompileChanges(rel, table)
		if err == nil {
			changes.Tolerant = t.opt.Spec.Tolerant && !outbox
		}
		return changes, err
	})
	if err == nil {
		b.compiled = plans
	}
	return err
}
