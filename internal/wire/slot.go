package wire

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
)

// useSlot gives the relay a source that streams from a replication slot, and the jobs that watch the WAL it retains.
func (w *wiring) useSlot(opt *relay.Options) {
	opt.Source.Open, opt.Source.NewMonitor = w.open, w.monitor
	if opt.Source.Messages { // no table has the events
		opt.Initial, opt.Backfill, opt.CountMissing = nil, nil, nil
	}
	w.sourceJobs = append(w.sourceJobs, w.guard, func(ctx context.Context) {
		w.servers.WatchStandbys(ctx, func() slot.Observation { return w.slotMonitor.Latest() }, w.metrics.StandbysSeen)
	})
}

func (w *wiring) open(ctx context.Context, begin slot.Begin, expected *slot.Published) (relay.Stream, error) {
	p := &w.opt.Config.Postgres
	at := w.hosts.Config()
	s, err := slot.Open(ctx, slot.StreamOptions{
		Config: at, Slot: p.Slot, Publication: p.Publication, Application: w.name,
		Begin: begin, Tables: w.translation.Tables, Select: w.selector, Expected: expected, Fits: w.fits,
		Connector: w.opt.Translation != nil, Messages: w.translation.Messages, Unmoved: w.confirmsNothing(),
		Check: func(ctx context.Context, conn *pgx.Conn) error {
			return source.CheckOwner(ctx, conn, w.opt.Config, w.translation.Current())
		},
		LongMessage:    int(w.opt.Config.Relay.MaxEventBytes),
		StatusInterval: p.StatusInterval, ConfirmInterval: p.ConfirmInterval, Log: w.opt.Log,
	})
	if err != nil {
		w.servers.Failed(at, err)
		return nil, err // not a typed nil in the interface
	}
	if err := w.noteTopic(ctx); err != nil {
		s.Abort()
		return nil, err
	}
	w.servers.Streams(at, s)
	return s, nil
}

func (w *wiring) monitor(watcher relay.Watcher) relay.Monitor {
	p := &w.opt.Config.Postgres
	m := slot.NewMonitor(slot.MonitorOptions{
		Config: w.hosts.Config(), Slot: p.Slot, Publication: p.Publication, Tables: w.translation.Tables, Select: w.selector,
		Application: w.name, Connector: w.opt.Translation != nil, Interval: p.PollInterval, Log: w.opt.Log,
		Primary: w.servers.PrimaryWas,
	})
	m.OnPublicationBroken(watcher.Broken)
	m.OnPublicationChanged(watcher.Changed)
	m.OnServerShutdown(watcher.Shutdown)
	w.slotMonitor = m
	return m
}
