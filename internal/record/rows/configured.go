package rows

import (
	"fmt"
	"slices"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/slot/catalog"
)

// RouteOptions returns the configured routing.
func RouteOptions(cfg *config.Config) route.Options {
	return route.Options{Topic: cfg.Topic, Map: cfg.Topics.Map, Allow: cfg.Topics.Allow}
}

// SlotTables are the configured tables as the catalog names them.
func SlotTables(configured []config.Table) []catalog.Table {
	list := make([]catalog.Table, len(configured))
	for i, t := range configured {
		list[i] = catalog.Table{Schema: t.Schema, Name: t.Name}
	}
	return list
}

// EventTables are the configured tables with their mapping.
func EventTables(cfg *config.Config, configured []config.Table) []event.Table {
	list := make([]event.Table, len(configured))
	for i, t := range configured {
		list[i] = EventTable(cfg, t)
	}
	return list
}

// EventTable returns the mapping of an entry of postgres.tables.
func EventTable(cfg *config.Config, t config.Table) event.Table {
	table := event.Table{Name: t.String(), Schema: t.Schema, Table: t.Name, Columns: event.Columns(t.Columns)}
	table.TimeFormat, table.TraceColumn, table.CloudEvents = cfg.Records.TimeFormat, cfg.Records.TraceColumn, cfg.Records.CloudEvents
	for _, h := range t.Headers {
		table.Headers = append(table.Headers, event.HeaderColumn(h))
	}
	for _, h := range cfg.HeaderValuesOf(t) {
		table.Values = append(table.Values, event.HeaderValue(h))
	}
	return table
}

// MapperOf has one configured table, at index 0.
func MapperOf(cfg *config.Config, schema, name string) (*event.Mapper, error) {
	t, ok := cfg.Postgres.Table(schema, name)
	if !ok {
		return nil, fmt.Errorf("table %s is not configured", catalog.Table{Schema: schema, Name: name})
	}
	return event.NewMapper([]event.Table{EventTable(cfg, t)})
}

// Fits returns a check that the mapper and the router can handle a relation.
func Fits(mapper *event.Mapper, router *route.Router) func(*decoder.Relation) error {
	return func(rel *decoder.Relation) error {
		index, ok := mapper.Lookup(rel.Namespace, rel.Name)
		if !ok {
			return fmt.Errorf("table %s is not configured", catalog.Table{Schema: rel.Namespace, Name: rel.Name})
		}
		plan, err := mapper.Compile(rel, index)
		if err != nil {
			return err
		}
		return router.Check(mapper.Tables()[index].Name, plan)
	}
}

// CheckDefinition applies fits to a table in the catalog. If the table lacks only generated columns, the error
// says so.
func CheckDefinition(def *catalog.Definition, fits func(*decoder.Relation) error, publication string) error {
	with := func(generated []catalog.Column) error {
		table := *def
		table.Columns = slices.Concat(def.Columns, generated)
		return fits(rowchange.RelationOf(&table))
	}
	err := with(nil)
	if err == nil {
		return nil
	}
	for i, column := range def.Generated {
		if with(def.Generated[:i+1]) == nil {
			return mapping.Generated(def.Table, column.Name, publication)
		}
	}
	return err
}

// PlanOf compiles a configured table, including its generated columns. It returns nil on failure, which other
// checks explain.
func PlanOf(cfg *config.Config, def *catalog.Definition) *event.Plan {
	mapper, err := MapperOf(cfg, def.Schema, def.Name)
	if err != nil {
		return nil
	}
	all := *def
	all.Columns = slices.Concat(def.Columns, def.Generated)
	plan, err := mapper.Compile(rowchange.RelationOf(&all), 0)
	if err != nil {
		return nil
	}
	return plan
}
