package ops

import (
	"context"
	"errors"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// TakeoverName is the application name of a takeover's connections.
const TakeoverName = "walpost-takeover"

// NoteTakeover moves an older checkpoint of ours to where Debezium has come since:
// otherwise the slot would look like one that was created again. Where nothing tells that Debezium
// has had the slot since, it may be such a one, and the relay has to see that. stored is Debezium's
// own position, and held says that it had the slot until now.
func NoteTakeover(ctx context.Context, config *pgx.ConnConfig, name string, stored pglogrepl.LSN, held bool) error {
	conn, err := pg.Connect(ctx, config, TakeoverName)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	info, err := slot.Inspect(ctx, conn, name)
	if err != nil || info.ConfirmedFlushLSN == nil {
		return err
	}
	left, err := checkpoint.Read(ctx, conn, name)
	if errors.Is(err, checkpoint.ErrNoStore) || err == nil && left == nil {
		return nil
	}
	if err == nil {
		at := left.LSN
		if held || stored > at {
			at = max(at, *info.ConfirmedFlushLSN)
		}
		err = checkpoint.PublishedByOther(ctx, conn, name, at)
	}
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return pg.Describe(err)
	}
	return nil
}
