package rows

import (
	"context"
	"fmt"
	"slices"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/slot"
)

// OwnTranslation builds the Translation of walpost's own configuration. It knows the tables that patterns select
// only after Translation.Selector has selected them.
func OwnTranslation(cfg *config.Config) (*Translation, error) {
	mapper, err := namedMapper(cfg)
	if err != nil {
		return nil, err
	}
	translator, router, err := ownTranslator(cfg, mapper)
	if err != nil {
		return nil, err
	}
	t := &Translation{Translator: translator, Failover: true, Topics: router.Reaches}
	t.Again = func(context.Context) (route.Translator, error) {
		again, _, err := ownTranslator(cfg, mapper)
		return again, err
	}
	if cfg.Messages() {
		t.Messages, t.Timed = true, true
		return t, nil
	}
	t.Tables, t.Fits, t.IDColumn = SlotTables(cfg.Postgres.Named()), Fits(mapper, router), IDColumn(mapper)
	t.Timed = !cfg.Postgres.MapsTimestamp()
	if cfg.Postgres.HasPatterns() {
		t.followPatterns(cfg, mapper)
	}
	return t, nil
}

// namedMapper has the tables that the configuration names in full.
func namedMapper(cfg *config.Config) (*event.Mapper, error) {
	named := cfg.Postgres.Named()
	if len(named) == 0 {
		return new(event.Mapper), nil
	}
	return event.NewMapper(EventTables(cfg, named))
}

// RouteOptions returns the configured routing.
func RouteOptions(cfg *config.Config) route.Options {
	return route.Options{Topic: cfg.Topic, Map: cfg.Topics.Map, Allow: cfg.Topics.Allow}
}

func ownTranslator(cfg *config.Config, mapper *event.Mapper) (route.Translator, *route.Router, error) {
	router, err := route.New(RouteOptions(cfg))
	if err != nil {
		return nil, nil, err
	}
	if cfg.Messages() {
		messages, err := route.NewMessages(router, eventTable(cfg, config.Table{}))
		return messages, router, err
	}
	rows := route.NewRows(mapper, router)
	rows.Match = func(schema, name string) (event.Table, bool) {
		t, ok := cfg.Postgres.Table(schema, name)
		return eventTable(cfg, t), ok
	}
	return rows, router, nil
}

// SlotTables are the configured tables as the catalog names them.
func SlotTables(configured []config.Table) []slot.Table {
	list := make([]slot.Table, len(configured))
	for i, t := range configured {
		list[i] = slot.Table{Schema: t.Schema, Name: t.Name}
	}
	return list
}

// EventTables are the configured tables with their mapping.
func EventTables(cfg *config.Config, configured []config.Table) []event.Table {
	list := make([]event.Table, len(configured))
	for i, t := range configured {
		list[i] = eventTable(cfg, t)
	}
	return list
}

func eventTable(cfg *config.Config, t config.Table) event.Table {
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

// mapperOf has one configured table, at index 0.
func mapperOf(cfg *config.Config, schema, name string) (*event.Mapper, error) {
	t, ok := cfg.Postgres.Table(schema, name)
	if !ok {
		return nil, fmt.Errorf("table %s is not configured", slot.Table{Schema: schema, Name: name})
	}
	return event.NewMapper([]event.Table{eventTable(cfg, t)})
}

// CheckTable returns a check that a table in the catalog fits the configured mapping, or nil if the source has no
// tables.
func CheckTable(cfg *config.Config) (func(*slot.Definition) error, error) {
	if cfg.Messages() {
		return nil, nil
	}
	t, err := OwnTranslation(cfg)
	if err != nil {
		return nil, err
	}
	return func(def *slot.Definition) error { return CheckDefinition(def, t.Fits, cfg.Postgres.Publication) }, nil
}

// Fits returns a check that the mapper and the router can handle a relation.
func Fits(mapper *event.Mapper, router *route.Router) func(*decoder.Relation) error {
	return func(rel *decoder.Relation) error {
		index, ok := mapper.Lookup(rel.Namespace, rel.Name)
		if !ok {
			return fmt.Errorf("table %s is not configured", slot.Table{Schema: rel.Namespace, Name: rel.Name})
		}
		plan, err := mapper.Compile(rel, index)
		if err != nil {
			return err
		}
		return router.Check(mapper.Tables()[index].Name, plan)
	}
}

// FitsDefinition adapts such a check to a table in the catalog.
func FitsDefinition(fits func(*decoder.Relation) error) func(*slot.Definition) error {
	return func(def *slot.Definition) error { return CheckDefinition(def, fits, "") }
}

// CheckDefinition applies fits to a table in the catalog. If the table lacks only generated columns, the error
// says so.
func CheckDefinition(def *slot.Definition, fits func(*decoder.Relation) error, publication string) error {
	with := func(generated []slot.Column) error {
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
func PlanOf(cfg *config.Config, def *slot.Definition) *event.Plan {
	mapper, err := mapperOf(cfg, def.Schema, def.Name)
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

// IDColumn returns a lookup of the event id column, for configured tables and for renamed ones.
func IDColumn(mapper *event.Mapper) func(*decoder.Relation) string {
	return func(rel *decoder.Relation) string {
		first, end := 0, len(mapper.Tables())
		if at, ok := mapper.Lookup(rel.Namespace, rel.Name); ok {
			first, end = at, at+1
		}
		for i := first; i < end; i++ {
			if plan, err := mapper.Compile(rel, i); err == nil {
				return plan.IDColumn()
			}
		}
		return ""
	}
}
