package rows

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// refit makes the record of a row that was written while its table did not fit the mapping. The row gets the table's
// present columns, and the values that it lacks are read from the table.
func (r *Remaking) refit(ctx context.Context, c *decoder.Change) (*sink.Record, bool, error) {
	def, err := r.presentTable(ctx, c.Relation)
	if err != nil {
		return nil, false, err
	}
	c = rowchange.NewConformer(c.Relation, rowchange.RelationOf(def).Columns).Conform(c, decoder.Value{Kind: decoder.Unchanged})
	lacked := slices.Clone(c.New)
	if slices.ContainsFunc(lacked, func(v decoder.Value) bool { return v.Kind == decoder.Unchanged }) {
		if err := r.fromTable(ctx, c, def.Table); err != nil {
			return nil, false, err
		}
	}
	plan, err := Compile(ctx, r.Translator, c.Relation)
	if err != nil {
		return nil, false, err
	}
	record, needed, err := r.apply(plan, c)
	for i, was := range lacked {
		if err == nil && record.Value == nil && r.Payload == nil && was.Kind == decoder.Unchanged && c.New[i].Kind == decoder.Null {
			return nil, false, problem.New("column "+c.Relation.Columns[i].Name+" is still NULL in this row, and the event would be a tombstone",
				problem.Do("fill the column, then run %q", walpost.RetryEvent))
		}
	}
	return record, needed, err
}

// presentTable is PresentTable for a stored row, whose table must exist.
func (r *Remaking) presentTable(ctx context.Context, rel *decoder.Relation) (*catalog.Definition, error) {
	conn, done, err := r.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	def, err := PresentTable(ctx, conn, rel)
	if def == nil && err == nil {
		err = problem.New("the table no longer exists", problem.Do("create it with the mapped columns, then run %q", walpost.RetryEvent))
	}
	return def, err
}

// PresentTable returns the table of a relation: the one with its OID, or else the one with its name. It is nil if there is none.
func PresentTable(ctx context.Context, conn *pgx.Conn, rel *decoder.Relation) (*catalog.Definition, error) {
	name, _, exists, err := catalog.Root(ctx, conn, "", rel.OID)
	if err != nil {
		return nil, err
	}
	if !exists {
		name = catalog.Table{Schema: rel.Namespace, Name: rel.Name}
	}
	return catalog.FindTable(ctx, conn, name)
}

// compileStored returns the plan for a stored row, which may be older than the column of a listed header.
func (r *Remaking) compileStored(ctx context.Context, rel *decoder.Relation) (route.Plan, error) {
	plan, unfit := Compile(ctx, r.Translator, rel)
	if !event.LacksHeader(unfit) {
		return plan, unfit
	}
	def, err := r.presentTable(ctx, rel)
	if err != nil {
		return nil, err
	}
	table, ok := r.Translator.Lookup(def.Schema, def.Name)
	if !ok {
		return nil, unfit
	}
	return route.CompileOlder(ctx, r.Translator, rel, table, rowchange.RelationOf(def).Columns)
}

// stillUnfit turns an error of refit into a rejection that keeps the row's quarantine reason.
func stillUnfit(rel *decoder.Relation, err error) error {
	reject, ok := errors.AsType[*event.Reject](err)
	if !ok {
		reject = &event.Reject{Table: catalog.Table{Schema: rel.Namespace, Name: rel.Name}.String(), Err: problem.New(err.Error(), problem.RemedyOf(err))}
	}
	reject.Unfit = true
	return reject
}
