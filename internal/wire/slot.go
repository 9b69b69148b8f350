package wire

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/internal/source/topology"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// useSlot gives the relay a source that streams from a replication slot.
func (w *wiring) useSlot(opt *relay.Options) {
	w.slotFree = make(chan struct{})
	onFree := sync.OnceFunc(func() { close(w.slotFree) })
	if w.opt.Config.Postgres.OnLostSlot == config.LostSlotRecover {
		opt.LogRecovery = func(ctx context.Context) {
			w.startup.LogRecovery(ctx)
			w.resurvey.Send()
		}
	}
	opt.Source.Streaming = w.opt.Config.Postgres.Streaming
	opt.Source.CheckCatalog = w.checkCatalog
	opt.Source.NewMonitor = w.monitor
	opt.Source.WatchHolder = w.watchHolder
	opt.Source.Open = func(ctx context.Context, begin slot.Begin, expected *catalog.Published, consumer streaming.Consumer) (relay.Stream, error) {
		return w.open(ctx, begin, expected, consumer, onFree)
	}
	if opt.Source.Messages { // no table has the events
		opt.Initial, opt.Backfill, opt.CountMissing = nil, nil, nil
	}
}

// warmUp connects to the brokers while the relay takes the slot for the first time. An instance that only waits
// for the slot opens no further connections.
func (w *wiring) warmUp(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-w.slotFree:
	}
	load, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if c, _ := w.store.Load(load); c != nil { // the session reports errors
		name := w.opt.Config.Postgres.Slot
		w.kafka.WarmUp(ctx, topology.Group(c.SystemID, c.DatabaseID, c.Installation, name), relay.TransactionalID(c.SystemID, name, c))
	}
}

func (w *wiring) open(ctx context.Context, begin slot.Begin, expected *catalog.Published, consumer streaming.Consumer, onFree func()) (relay.Stream, error) {
	p := &w.opt.Config.Postgres
	at := w.hosts.Config()
	side, err := w.spare.Connect(ctx, at, w.name)
	if err != nil {
		w.servers.Failed(at, err)
		return nil, err
	}
	defer func() { _ = side.Close(context.WithoutCancel(ctx)) }()
	s, err := slot.Open(ctx, slot.StreamOptions{
		Config: at, Conn: side, OnFree: onFree, Slot: p.Slot, Publication: p.Publication, Application: w.name,
		Begin: begin, Consumer: consumer, Tables: w.outbox.Named, Select: w.selector, Expected: expected, Fits: w.fits,
		Connector: w.outbox.Connector, Messages: w.outbox.Messages, Unmoved: w.confirmsNothing(),
		LastMark: func(ctx context.Context, conn *pgx.Conn) (string, error) {
			return source.OwnMark(ctx, conn, w.opt.Config, w.outbox.Adopted())
		},
		LongMessage:    int(w.opt.Config.Relay.MaxEventBytes),
		StatusInterval: p.StatusInterval, ConfirmInterval: p.ConfirmInterval, Log: w.opt.Log,
	})
	if err != nil {
		w.servers.Failed(at, err)
		w.startup.NoteHolder(err)
		return nil, err // not a typed nil in the interface
	}
	if err := w.startup.NoteTopic(ctx); err != nil {
		s.Abort()
		return nil, err
	}
	w.servers.Streams(at, s)
	return s, nil
}

func (w *wiring) monitor(watcher slot.Watcher) relay.Monitor {
	p := &w.opt.Config.Postgres
	m := slot.NewMonitor(slot.MonitorOptions{
		Config: w.hosts.Config(), Slot: p.Slot, Publication: p.Publication, Tables: w.outbox.Named, Select: w.selector,
		Application: w.name, Connector: w.outbox.Connector, Interval: p.PollInterval, Log: w.opt.Log,
		Primary: w.servers.PrimaryWas, Watcher: watcher,
	})
	w.slotMonitor = m
	return m
}
