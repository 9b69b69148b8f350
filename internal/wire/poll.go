package wire

import (
	"context"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// useCursor gives the relay a source that queries the table, and takes from it what only a slot can do.
func (w *wiring) useCursor(opt *relay.Options, instance string) {
	monitor := &poll.Monitor{}
	var watcher slot.Watcher
	opt.Source.NewMonitor = func(w slot.Watcher) relay.Monitor {
		watcher = w
		return monitor
	}
	opt.Source.Open = func(ctx context.Context, begin slot.Begin, expected *catalog.Published, _ streaming.Consumer) (relay.Stream, error) {
		w.spare.Close() // polling opens its own connections
		cfg, at := w.opt.Config, w.hosts.Config()
		s, err := poll.Open(ctx, poll.Options{
			Config: at, Cursor: cfg.Postgres.Slot, Application: w.name, Instance: instance,
			Table: w.outbox.Named[0], Marks: cfg.Postgres.MarkColumn, Roles: source.RolesOf(cfg),
			Fits: w.fits, Begin: begin, Timeline: w.servers.Timeline, Changed: watcher.Changed, CheckInterval: cfg.Postgres.PollInterval,
			Initial: cfg.Postgres.Snapshot == config.SnapshotInitial, Unmoved: w.confirmsNothing(), NoteGap: w.relay.NoteGap,
			LongMessage: int(cfg.Relay.MaxEventBytes), ConfirmInterval: cfg.Postgres.ConfirmInterval, Log: w.opt.Log,
		})
		if err != nil {
			w.servers.Failed(at, err)
			return nil, err
		}
		if err := w.startup.NoteTopic(ctx); err != nil {
			s.Abort()
			return nil, err
		}
		if expected != nil {
			if err := expected.Changed(s.Published()); err != nil { // rows may wait in the table of the last session
				watcher.Changed(slot.PublicationChange{Err: err, After: s.History().LSN, Now: s.Published()})
			}
		}
		if s.TookOver() {
			w.metrics.LeaseExpired()
		}
		w.store.Stay(s.History().Server)
		monitor.Follow(s)
		w.servers.Streams(at, s)
		w.snapshots.DecideOlderPolled(ctx, s.First())
		return s, nil
	}
	opt.Cleanup = monitor.Unmarked
	w.store.FollowCursor()
	opt.Source.Marks, opt.Source.Cursor, opt.Source.Undated = source.MarksOf(w.opt.Config), monitor.Cursor, monitor.Undated
	opt.UseCursor()
}
