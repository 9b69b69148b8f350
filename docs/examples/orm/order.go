// Package orm shows a writer and a handler for each of GORM, Bun, ent, sqlx and sqlc.
package orm

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/walpost/walpost/outbox"
)

// Order is a row of the table orders, in the writer's database or in the consumer's.
type Order struct{ ID string }

func placed(id string) *outbox.Event {
	return &outbox.Event{AggregateType: "order", AggregateID: id, Version: 1, Type: "Placed", Payload: Order{id}}
}

// onPlaced restricts a handler to the events of placed.
func onPlaced(handle outbox.SQLHandler) outbox.SQLHandler {
	return func(ctx context.Context, tx *sql.Tx, m outbox.Message) error {
		switch m.Type {
		case "Placed":
		case "": // ignoring it would drop every event of a producer that sends no type
			return outbox.Permanent(errors.New("the record has no event type header"))
		default:
			return nil // other types only advance the aggregate's version
		}
		if m.SchemaVersion != 1 { // the event is parked until a release knows its version
			return outbox.Permanent(fmt.Errorf("unknown schema version %d of %s", m.SchemaVersion, m.Type))
		}
		return handle(ctx, tx, m)
	}
}
