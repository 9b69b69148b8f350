// Package queries stands in for the package that sqlc generates in your project. It is not generated.
package queries

import (
	"context"
	"database/sql"
)

// Queries runs statements in a transaction.
type Queries struct{ tx *sql.Tx }

// New binds the queries to tx.
func New(tx *sql.Tx) *Queries { return &Queries{tx} }

// CreateOrder inserts an order.
func (q *Queries) CreateOrder(ctx context.Context, id string) error {
	_, err := q.tx.ExecContext(ctx, "insert into orders (id) values ($1)", id)
	return err
}
