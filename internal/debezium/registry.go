package debezium

import (
	"context"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// SchemaIDs implements route.RegistryUser.
func (t *Translator) SchemaIDs() codec.SchemaIDs { return t.router.SchemaIDs() }

// BindRegistry implements route.RegistryUser.
func (t *Translator) BindRegistry(ctx context.Context, onSlow func(error) func()) (unbind func()) {
	before := t.caller
	t.caller = kafkaconnect.Caller{Context: ctx, OnSlow: onSlow}
	return func() { t.caller = before }
}
