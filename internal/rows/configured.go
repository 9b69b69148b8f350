package rows

import (
	"context"
	"fmt"
	"slices"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/event"
	"github.com/walpost/walpost/internal/mapping"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/slot"
)

// OwnTranslation builds the Translation of walpost's own configuration.
func OwnTranslation(cfg *config.Config) (*Translation, error) {
	router, err := route.New(route.Options{Topic: cfg.Topic, Allow: cfg.Topics.Allow})
	if err != nil {
		return nil, err
	}
	again := func(context.Context) (route.Translator, error) {
		t, err := OwnTranslation(cfg)
		if err != nil {
			return nil, err
		}
		return t.Translator, nil
	}
	if cfg.Messages() {
		messages, err := route.NewMessages(router)
		if err != nil {
			return nil, err
		}
		return &Translation{Translator: messages, Messages: true, Failover: true, Topics: router.Reaches, Timed: true, Again: again}, nil
	}
	mapper, err := event.NewMapper(EventTables(cfg.Postgres.Tables))
	if err != nil {
		return nil, err
	}
	return &Translation{
		Translator: route.NewRows(mapper, router), Tables: SlotTables(cfg.Postgres.Tables), Fits: Fits(mapper, router),
		Failover: true, IDColumn: IDColumn(mapper), Topics: router.Reaches,
		Timed: !slices.ContainsFunc(cfg.Postgres.Tables, func(t config.Table) bool { return t.Columns.Timestamp != "" }),
		Again: again,
	}, nil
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
func EventTables(configured []config.Table) []event.Table {
	list := make([]event.Table, len(configured))
	for i, t := range configured {
		list[i] = event.Table{Name: t.String(), Schema: t.Schema, Table: t.Name, Columns: event.Columns(t.Columns)}
		for _, h := range t.Headers {
			list[i].Headers = append(list[i].Headers, event.HeaderColumn(h))
		}
	}
	return list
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
		return fits(relay.RelationOf(&table))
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
	mapper, err := event.NewMapper(EventTables(cfg.Postgres.Tables))
	if err != nil {
		return nil
	}
	index, ok := mapper.Lookup(def.Schema, def.Name)
	if !ok {
		return nil
	}
	all := *def
	all.Columns = slices.Concat(def.Columns, def.Generated)
	plan, err := mapper.Compile(relay.RelationOf(&all), index)
	if err != nil {
		return nil
	}
	return plan
}

// IDColumn returns a lookup of the event id column, for configured tables and for renamed ones.
func IDColumn(mapper *event.Mapper) func(*decoder.Relation) string {
	return func(rel *decoder.Relation) string {
		for i := range mapper.Tables() {
			if at, ok := mapper.Lookup(rel.Namespace, rel.Name); ok && at != i {
				continue
			}
			if plan, err := mapper.Compile(rel, i); err == nil {
				return plan.IDColumn()
			}
		}
		return ""
	}
}
