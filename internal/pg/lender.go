package pg

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Lender calls do on a connection that its owner keeps open.
type Lender func(ctx context.Context, do func(context.Context, *pgx.Conn) error) error
