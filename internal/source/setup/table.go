package setup

import (
	"context"
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/slot/catalog"
)

// Payloads are the types that the payload column can have.
var Payloads = [...]string{"jsonb", "json", "text", "bytea"}

// tableState describes an outbox table.
type tableState struct {
	def   *catalog.Definition // nil if the table does not exist
	unfit error
}

const guardSQL = `
select exists (select from pg_namespace where nspname = 'walpost'),
       exists (select from pg_proc p join pg_namespace n on n.oid = p.pronamespace
                where n.nspname = 'walpost' and p.proname = 'append_only' and p.pronargs = 0)`

func (o *observer) readTables(ctx context.Context) error {
	defs, err := catalog.FindTables(ctx, o.primary, o.Tables)
	if err != nil {
		return err
	}
	if err := catalog.CheckExtensions(ctx, o.primary, o.Tables); err != nil {
		return err
	}
	o.tables = make(map[catalog.Table]tableState)
	for _, t := range o.Tables {
		o.tables[t] = tableState{def: defs[t], unfit: o.checkTable(ctx, t, defs[t])}
	}
	err = o.primary.QueryRow(ctx, guardSQL).Scan(&o.own.hasSchema, &o.own.hasGuard)
	return failed("check for the append-only trigger", err)
}

func (o *observer) checkTable(ctx context.Context, t catalog.Table, def *catalog.Definition) error {
	if def == nil {
		return catalog.Moved(ctx, o.primary, t)
	}
	err := def.Check(o.CheckTable)
	if err == nil && o.CheckIDs != nil {
		err = o.CheckIDs(ctx, o.primary, def)
	}
	if err != nil || def.Partitioned {
		return err
	}
	return catalog.CheckChildren(ctx, o.primary, t, def.OID, o.Tables)
}

func (p *planner) planTables() (err error) {
	for _, t := range p.Tables {
		step := newStep(creating, "table", t.String())
		missing := p.tables[t].def == nil
		switch {
		case p.tables[t].unfit != nil:
			return p.tables[t].unfit
		case missing && p.CreateTables:
			step.State = Created
			step.sql, err = p.createTableSQL(t)
			if err != nil {
				return err
			}
		case missing && !p.script:
			fix := problem.Do("create it with %q, or name the outbox table with --table; names are case sensitive", walpost.InitCreateTable)
			return &problem.Error{Kind: catalog.ErrTable, Text: "table " + t.String() + " does not exist", Fix: fix}
		}
		if p.Source == Window {
			p.planTxColumn(t, &step)
		}
		p.add(step)
	}
	return nil
}

// createTableSQL returns the library's statements for an outbox table, and closes the table to anonymous roles. It
// refuses a table that the relay would then refuse.
func (p *planner) createTableSQL(t catalog.Table) ([]string, error) {
	if unfit, ok := catalog.Definite(defaultDefinition(t, p.payload()).Check(p.CheckTable)); ok {
		unfit.Fix = problem.Do("--create-table creates walpost's default columns: " +
			"remove the table's columns and headers from the configuration, or create the table yourself")
		return nil, unfit
	}
	if p.Source == Marks {
		return nil, newError(catalog.ErrTable, "a table created by --create-table needs no mark column", "omit --mark-column")
	}
	guard, err := p.needGuard()
	if err != nil {
		return nil, err
	}
	options := outbox.SchemaOptions{Parts: outbox.Table, Table: t.Quoted(), Payload: p.payload(), CheckByTrigger: p.CheckByTrigger}
	create, err := outbox.Statements(options)
	return slices.Concat(p.needSchema(), guard, p.unless(findTableSQL(t.Quoted()), create...)), err
}

// needSchema returns the statement that creates the schema walpost, unless that exists or is planned.
func (p *planner) needSchema() []string {
	if p.own.hasSchema {
		return nil
	}
	p.own.hasSchema = true
	return []string{"create schema if not exists walpost"}
}

// needGuard does the same for the function that keeps new tables append-only.
func (p *planner) needGuard() ([]string, error) {
	if p.own.hasGuard || !p.CreateTables {
		return nil, nil
	}
	p.own.hasGuard = true
	statements, err := outbox.Statements(outbox.SchemaOptions{Parts: outbox.Guard})
	if err != nil {
		return nil, err
	}
	return statements[len(statements)-1:], nil // the others create the schema
}

// defaultDefinition returns a new outbox table as the catalog will show it.
func defaultDefinition(t catalog.Table, payload string) *catalog.Definition {
	types := map[string]uint32{"jsonb": 3802, "json": 114, "text": 25, "bytea": 17}
	def := &catalog.Definition{Table: t, Persistent: true}
	for _, c := range []struct {
		name string
		oid  uint32 // pg_type.oid
	}{
		{"seq", 20}, {"event_id", 2950}, {"aggregate_type", 25}, {"aggregate_id", 25}, {"aggregate_version", 20},
		{"event_type", 25}, {"schema_version", 23}, {"payload", types[payload]}, {"occurred_at", 1184},
		{"created_at", 1184}, {"tenant_id", 25}, {"traceparent", 25}, {"tracestate", 25}, {"headers", 3802},
	} {
		def.Columns = append(def.Columns, catalog.Column{Name: c.name, TypeOID: c.oid})
	}
	return def
}
