package wire

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	// lookupTimeout bounds a lookup in the catalog, in case the connection is silent.
	lookupTimeout = 10 * time.Second
	// catalogTimeout bounds how long the commit of a streamed transaction waits for checkCatalog.
	catalogTimeout = 5 * time.Second
)

// queryCatalog runs a lookup of the pump on the monitor's connection, so that streaming needs no new login. It waits
// while the monitor has no connection. If ctx ends first, do may still be running.
func (w *wiring) queryCatalog(ctx context.Context, do func(context.Context, *pgx.Conn) error) error {
	return w.slotMonitor.Borrow(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		return do(ctx, conn)
	})
}

// checkCatalog implements relay.Source.CheckCatalog.
func (w *wiring) checkCatalog() error {
	ctx, cancel := context.WithTimeout(context.Background(), catalogTimeout)
	defer cancel()
	p := &w.opt.Config.Postgres
	return w.queryCatalog(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return source.CheckCatalog(ctx, conn, p.Slot, p.Publication)
	})
}

// fittingLayout is Outbox.FittingLayout on the relay's server.
func (w *wiring) fittingLayout(ctx context.Context, rel *decoder.Relation) ([]decoder.Column, error) {
	var layout []decoder.Column
	err := w.queryCatalog(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
		layout, err = w.outbox.FittingLayout(ctx, conn, rel)
		return err
	})
	if err != nil {
		return nil, err
	}
	return layout, nil
}

// reuse implements relay.Options.Reuse. A polling relay has no monitor, so it uses the checkpoint's connection.
func (w *wiring) reuse(ctx context.Context) (sink.Reuse, error) {
	lend := w.queryCatalog
	if w.slotMonitor == nil {
		lend = w.store.Lend
	}
	var reuse sink.Reuse
	err := lend(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
		reuse, err = w.outbox.Reuse(ctx, conn, w.translator)
		return err
	})
	if err != nil {
		return nil, err
	}
	return reuse, nil
}

// presentColumns implements relay.Options.PresentColumns.
func (w *wiring) presentColumns(ctx context.Context, rel *decoder.Relation) ([]decoder.Column, error) {
	var def *catalog.Definition
	err := w.queryCatalog(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
		def, err = rows.PresentTable(ctx, conn, rel)
		return err
	})
	if def == nil || err != nil {
		return nil, err
	}
	return rowchange.RelationOf(def).Columns, nil
}
