package pg

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Lender calls do on its owner's connection. An exported type embeds it under an unexported alias, so that internal
// packages can use that connection without a new name in the type's API.
type Lender func(ctx context.Context, do func(context.Context, *pgx.Conn) error) error

func (l Lender) lend() Lender { return l }

// Borrow calls do on the connection of a value that embeds a Lender.
func Borrow(ctx context.Context, owner interface{ lend() Lender }, do func(context.Context, *pgx.Conn) error) error {
	return owner.lend()(ctx, do)
}
