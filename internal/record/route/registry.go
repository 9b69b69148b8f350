package route

import (
	"context"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

// RegistryUser is a Translator that may ask a schema registry while it builds a record.
type RegistryUser interface {
	// SchemaIDs returns where its records have the registry's ids.
	SchemaIDs() SchemaIDs
	// LacksSchema reports whether the last record has the id 0, which only a translator for comparisons or plans writes.
	LacksSchema() bool
	// BindRegistry makes ctx cancel the requests, until unbind is called. onSlow, if not nil, is called in the
	// translator's goroutine when a response is overdue, and the function that it returns when that wait is over.
	BindRegistry(ctx context.Context, onSlow func(why error) (over func())) (unbind func())
}

// SchemaIDs are the places in which a translator's records have a schema registry's ids.
type SchemaIDs struct {
	All     codec.SchemaIDs
	Varying codec.SchemaIDs // the ids that can differ between two sends of one event
	// Redundant are those of Varying that say nothing about the event. A decision not to send a record may ignore only these.
	Redundant codec.SchemaIDs
	// Reencoded are those of Varying whose schema also decides the bytes that follow.
	Reencoded codec.SchemaIDs
}

// SchemaIDsOf is RegistryUser.SchemaIDs for any translator.
func SchemaIDsOf(t Translator) SchemaIDs {
	if t, ok := t.(RegistryUser); ok {
		return t.SchemaIDs()
	}
	return SchemaIDs{}
}

// LacksSchema is RegistryUser.LacksSchema for any translator.
func LacksSchema(t Translator) bool {
	user, ok := t.(RegistryUser)
	return ok && user.LacksSchema()
}

// Unreliable returns the ids that a comparison of the translator's last record with an earlier one must leave out.
func (ids SchemaIDs) Unreliable(t Translator) codec.SchemaIDs {
	if LacksSchema(t) {
		return ids.All
	}
	return ids.Varying
}

// BindRegistry is RegistryUser.BindRegistry for any translator.
func BindRegistry(ctx context.Context, t Translator, onSlow func(why error) (over func())) (unbind func()) {
	if t, ok := t.(RegistryUser); ok {
		return t.BindRegistry(ctx, onSlow)
	}
	return func() {}
}

// ContentOf returns the part of a record that identifies it.
func ContentOf(r *sink.Record) dedup.Content {
	return dedup.Content{Topic: r.Topic, Key: r.Key, Value: r.Value, Headers: r.Headers}
}
