package wire

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source/readers"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot"
)

// locate chooses the server, and upgrades the relay's tables while checkPredecessors runs.
func (w *wiring) locate(ctx context.Context) error {
	if err := w.servers.Locate(ctx); err != nil {
		return err
	}
	touched := make(chan bool, 1)
	go func() { touched <- w.migrate(ctx, migrationUnchecked) }()
	err := w.checkPredecessors(ctx)
	if <-touched { // the check may have found the tables locked or unusable
		w.predecessorsChecked = false
		return w.checkPredecessors(ctx)
	}
	return err
}

// checkPredecessors checks that no other slot has older events in quarantine, before the relay can create a slot
// or publish anything. A check that fails does not stop delivery (I10).
func (w *wiring) checkPredecessors(ctx context.Context) error {
	if err := w.resolvePatterns(ctx); err != nil || w.predecessorsChecked || w.confirmsNothing() {
		return err
	}
	at := w.hosts.Config()
	conn, err := w.spare.Connect(ctx, at, w.name)
	if err != nil {
		w.servers.Failed(at, err)
		return err
	}
	defer w.spare.Keep(conn, at)
	topic := w.opt.Config.Topic
	if w.opt.Translation != nil {
		topic = ""
	}
	err = pg.WithTimeout(ctx, conn, 2*time.Second, func() error {
		g, err := readers.Find(ctx, conn, w.opt.Config.Postgres.Slot, "", w.translation.Current())
		w.onlyReader = err == nil && len(g.Others) == 0
		if g.Alone {
			return nil
		}
		return setup.CheckPredecessors(ctx, conn, w.opt.Config.Postgres.Slot, topic, w.translation.Current())
	})
	if errors.Is(err, slot.ErrUnfit) {
		return err
	}
	if err != nil {
		w.opt.Log.Debug("cannot determine whether another slot has quarantined events", zap.Error(err))
	}
	w.predecessorsChecked = !conn.IsClosed()
	return nil
}
