package debezium

import (
	"context"
	"slices"

	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/record/route"
)

// SchemaIDs implements route.RegistryUser.
func (t *Translator) SchemaIDs() route.SchemaIDs {
	return route.SchemaIDs{
		All:       t.router.SchemaIDs(func(kafkaconnect.Registered, string) bool { return true }),
		Varying:   t.router.SchemaIDs(t.idVaries),
		Redundant: t.router.SchemaIDs(t.idIsRedundant),
		Reencoded: t.router.SchemaIDs(t.bodyVaries),
	}
}

// bodyVaries reports whether two sends of one event can differ in their body too, because the latest schema encodes it.
func (t *Translator) bodyVaries(c kafkaconnect.Registered, column string) bool {
	return t.idVaries(c, column) && c.WritesLatest() && !c.WritesJSON()
}

// idVaries reports whether two sends of one event can differ in a converter's schema id. This is the only place that
// decides it. Bytes that the application has serialized are the same in every send, including their id.
func (t *Translator) idVaries(c kafkaconnect.Registered, column string) bool {
	return c.IDVaries() && (!kafkaconnect.PassesBytes(c) || !t.hasBytesColumn(column))
}

// idIsRedundant reports whether a schema id varies and says nothing about the event. A schema version column shows only
// in the schema, and so do the names of expanded members unless the body is JSON: {"a":1} and {"b":1} have one Avro body.
func (t *Translator) idIsRedundant(c kafkaconnect.Registered, column string) bool {
	o := &t.opt.Spec.Router
	return t.idVaries(c, column) && o.FieldEventSchemaVersion == "" && (!o.ExpandJSON || c.WritesJSON())
}

// hasBytesColumn reports whether an outbox table has a bytea column of that name, or of any name if it is empty.
func (t *adoptedTables) hasBytesColumn(name string) bool {
	matches := func(c column.Info) bool { return column.IsBytes(c) && (name == "" || c.Name == name) }
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.known, func(columns []column.Info) bool { return slices.ContainsFunc(columns, matches) })
}

// LacksSchema implements route.RegistryUser.
func (t *Translator) LacksSchema() bool { return t.router.LacksSchema() }

// BindRegistry implements route.RegistryUser.
func (t *Translator) BindRegistry(ctx context.Context, onSlow func(error) func()) (unbind func()) {
	before := t.caller
	t.caller = kafkaconnect.Caller{Context: ctx, OnSlow: onSlow}
	return func() { t.caller = before }
}
