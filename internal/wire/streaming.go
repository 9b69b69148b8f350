package wire

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source"
)

// catalogTimeout bounds how long the commit of a streamed transaction waits for checkCatalog.
const catalogTimeout = 5 * time.Second

// checkCatalog implements relay.Source.CheckCatalog on the monitor's connection.
func (w *wiring) checkCatalog() error {
	ctx, cancel := context.WithTimeout(context.Background(), catalogTimeout)
	defer cancel()
	p := &w.opt.Config.Postgres
	return pg.Borrow(ctx, w.slotMonitor, func(ctx context.Context, conn *pgx.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
		defer cancel()
		return source.CheckCatalog(ctx, conn, p.Slot, p.Publication)
	})
}
