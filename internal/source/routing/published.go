package routing

import (
	"context"
	"maps"
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
)

// advancedSQL reports whether a partition has grown since the slot's relay first stored its offset.
const advancedSQL = `select exists (select from walpost.checkpoint_offset where slot = $1 and log_offset is distinct from first_offset)`

// hasPublished reports whether the slot's relays have published an event. Stored offsets alone do not show that: a fixed
// topic gets them at the start, and they lag behind Kafka.
func (w *Watcher) hasPublished(ctx context.Context) (published bool, err error) {
	conn, err := pg.Connect(ctx, w.Hosts.Config(), w.Application)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	saved, err := checkpoint.Read(ctx, conn, w.Config.Postgres.Slot)
	if err != nil || saved == nil || len(saved.Offsets) == 0 {
		return false, err
	}
	if err := conn.QueryRow(ctx, advancedSQL, w.Config.Postgres.Slot).Scan(&published); err != nil || published {
		return published, err
	}
	ends, err := w.Kafka.Client().ListOffsets(ctx, slices.Collect(maps.Keys(saved.Offsets)), client.Latest)
	for partition, end := range ends {
		if end.Err == nil && end.At > saved.Offsets[partition] {
			return true, nil
		}
	}
	return false, err
}
