package startup

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/source/readers"
	"github.com/walpost/walpost/slot/catalog"
)

// peersTimeout bounds the search for peers. It is also how long a killed peer is assumed to have published after its last save.
const peersTimeout = 20 * time.Second

// Peers implements relay.Source.Peers. A failed search does not stop delivery (I10).
func (c *Checks) Peers(ctx context.Context, cluster string, first bool) ([]*checkpoint.Checkpoint, error) {
	if c.onlyReader {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, peersTimeout)
	defer cancel()
	list, err := c.findPeers(ctx, cluster, first)
	if err != nil && !errors.Is(err, catalog.ErrUnfit) {
		c.Log.Warn("cannot check for other slots or cursors of these tables; events that they have published may be duplicated", zap.Error(err))
		return list, nil
	}
	return list, err
}

func (c *Checks) findPeers(ctx context.Context, cluster string, first bool) (list []*checkpoint.Checkpoint, err error) {
	conn, err := c.Spare.Connect(ctx, c.Hosts.Config(), c.Application)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	g, err := readers.Find(ctx, conn, c.Config.Postgres.Slot, "", c.Outbox.Adopted())
	if err != nil {
		return nil, err
	}
	g.Own.Cluster = cluster
	g.Own.Routing = c.Outbox.Template
	if first {
		if err := g.CheckDrained(ctx, conn); err != nil {
			return nil, err
		}
	}
	for _, peer := range g.Peers() {
		if !first && !peer.Exists && peer.SavedAt.Add(peersTimeout).Before(g.Own.PublishedTo) {
			continue
		}
		saved, err := checkpoint.Read(ctx, conn, peer.Name)
		if err != nil {
			return list, err
		}
		if saved != nil && len(saved.Offsets) > 0 {
			list = append(list, saved)
		}
		if first && g.CoversOlderRows(peer) {
			c.Log.Info("the older rows need no snapshot: another slot or cursor has published them", zap.String("other", peer.Name))
			_ = c.Store.NoteSnapshot(ctx, checkpoint.SnapshotNone) // if this fails, status asks about them
		}
	}
	return list, nil
}
