package main

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

// depositTypes are the types of the bank's only event. A record without a type counts as a deposit.
var depositTypes = []string{"Deposited", ""}

// depositPayload is the payload of the event Deposited.
type depositPayload struct{ Amount int64 }

const upsertSQL = `insert into account_view as v (id, balance, events) values ($1, $2, 1)
	on conflict (id) do update set balance = v.balance + excluded.balance, events = v.events + 1`

func updateView(ctx context.Context, tx pgx.Tx, m outbox.Message, deposit depositPayload) error {
	_, err := tx.Exec(ctx, upsertSQL, m.AggregateID, deposit.Amount)
	return err
}

func updateViewSQL(ctx context.Context, tx *sql.Tx, m outbox.Message, deposit depositPayload) error {
	_, err := tx.ExecContext(ctx, upsertSQL, m.AggregateID, deposit.Amount)
	return err
}
