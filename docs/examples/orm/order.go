// Package orm shows a writer and a handler for each of GORM, Bun, ent, sqlx and sqlc.
package orm

import "github.com/walpost/walpost/outbox"

// Order is a row of the table orders, in the writer's database or in the consumer's.
type Order struct{ ID string }

func placed(id string) *outbox.Event {
	return &outbox.Event{AggregateType: "order", AggregateID: id, Version: 1, Type: "Placed", Payload: Order{id}}
}
