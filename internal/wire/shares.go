package wire

import (
	"context"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/source/shares"
)

// newWorker builds an instance that runs one relay for each of its polling shares.
func newWorker(opt Options, at *pgx.ConnConfig) (*Instance, error) {
	cfg, instance := opt.Config, newInstanceID()
	names := checkpoint.Shares(cfg.Postgres.Slot, cfg.Postgres.Shares)
	newRelay := func(share string) (*relay.Relay, func(intake, hard context.Context) error, error) {
		own := opt
		own.Config, own.Log = cfg.ForShare(share), opt.Log.With(zap.String("share", share))
		own.Outbox = tables.Own(own.Config)
		w, err := newWiring(own, at, instance, opt.Metrics[share])
		if err != nil {
			return nil, nil, err
		}
		return w.relay, w.run, nil
	}
	worker, snapshots := shares.NewWorker(shares.Options{Config: cfg, Log: opt.Log, NewRelay: newRelay}, at, instance, names)
	if _, _, err := newRelay(names[0]); err != nil { // faults of the configuration show now
		return nil, err
	}
	return &Instance{Snapshot: worker.Snapshot, Live: worker.Live, Shares: snapshots, run: worker.Run, spans: opt.Spans}, nil
}
