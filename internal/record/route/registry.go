package route

import (
	"context"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// RegistryUser is a Translator that may ask a schema registry while it builds a record.
type RegistryUser interface {
	// SchemaIDs returns where its records have the registry's ids.
	SchemaIDs() codec.SchemaIDs
	// BindRegistry makes ctx cancel the requests, until unbind is called. onSlow, if not nil, is called in the
	// translator's goroutine when a response is overdue, and the function that it returns when that wait is over.
	BindRegistry(ctx context.Context, onSlow func(why error) (over func())) (unbind func())
}

// SchemaIDs returns where the records of any translator have a schema registry's ids.
func SchemaIDs(t Translator) codec.SchemaIDs {
	if t, ok := t.(RegistryUser); ok {
		return t.SchemaIDs()
	}
	return codec.SchemaIDs{}
}

// BindRegistry is RegistryUser.BindRegistry for any translator.
func BindRegistry(ctx context.Context, t Translator, onSlow func(why error) (over func())) (unbind func()) {
	if t, ok := t.(RegistryUser); ok {
		return t.BindRegistry(ctx, onSlow)
	}
	return func() {}
}
