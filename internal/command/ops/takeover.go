package ops

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/takeover"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/rows"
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

// TakeSlot waits until Debezium has released the slot, and relays from it.
func (a *App) TakeSlot(ctx context.Context, cfg *config.Config, plan *takeover.Plan, release *takeover.Release) error {
	for _, found := range plan.Findings {
		if found.Level == takeover.LevelDecision {
			return &problem.Error{Code: cli.Decision, Err: errors.New(found.Text), HintText: found.HintText}
		}
		if found.Level == takeover.LevelFinding {
			a.Warn(found.Text, found.HintText)
		}
	}
	if err := await(ctx, release); err != nil {
		if errors.Is(err, context.Canceled) {
			release.Log.Info("stopped")
			return nil
		}
		return Exit(err)
	}
	if err := NoteTakeover(ctx, release.Config, cfg.Postgres.Slot, plan.Stored.Delivered, release.Held); err != nil {
		return Exit(err)
	}
	if release.Terminate {
		guarding, stop := context.WithCancel(ctx)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			release.Guard(guarding)
		}()
		defer func() { stop(); <-ended }()
	}
	return a.RunRelay(ctx, cfg, nil)
}

// await waits for the slot until a signal comes.
func await(ctx context.Context, release *takeover.Release) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := release.Await(ctx)
	if ctx.Err() != nil {
		return context.Canceled
	}
	return err
}

// LookAtTakeover finds out what a takeover means. Tables with which the relay would not start are
// found here too, by its own code, before Debezium is stopped for it.
func (a *App) LookAtTakeover(ctx context.Context, cfg *config.Config, asked takeover.Options) (*takeover.Plan, error) {
	conn := asked.Config
	plan, err := takeover.Look(ctx, asked)
	if err != nil || plan.Worst() == takeover.LevelDecision {
		return plan, err
	}
	opt := a.StartOptions(cfg, conn, zap.NewNop())
	opt.Look = true
	t, err := debezium.Start(ctx, opt)
	if err != nil {
		return nil, err
	}
	c, err := pg.Connect(ctx, conn, TakeoverName)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	for _, table := range t.Selected() {
		def, err := slot.FindTable(ctx, c, table)
		if err != nil {
			return nil, err
		}
		if def == nil {
			continue // dropped this moment
		}
		if err := def.Check(rows.FitsDefinition(t.Fits)); err != nil {
			return nil, err
		}
	}
	return plan, nil
}

// DropOnStop does what slot.drop.on.stop asks for, after a clean stop. What is
// printed was not delivered, so that the slot is still needed.
func (a *App) DropOnStop(ctx context.Context, cfg *config.Config, log *zap.Logger) {
	if a.Connector == nil || !a.Connector.SlotDropOnStop || cfg.Sink == config.SinkStdout {
		return
	}
	conn, err := connection.Postgres(cfg)
	if err != nil {
		return // it was right when the relay began
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	unread, err := a.unread(ctx, conn, cfg)
	if err == nil && unread != "" {
		log.Warn("slot kept, although slot.drop.on.stop=true: it has events that are not published", zap.String("slot", cfg.Postgres.Slot), zap.String("events", unread),
			zap.String("hint", "the next start publishes them"))
		return
	}
	if err == nil {
		err = takeover.Drop(ctx, conn, "walpost/"+cfg.Postgres.Slot+"/stop", cfg.Postgres.Slot)
	}
	if err != nil {
		log.Warn("slot not dropped, although slot.drop.on.stop=true", zap.String("slot", cfg.Postgres.Slot), zap.Error(err))
		return
	}
	log.Warn("slot dropped, as slot.drop.on.stop says: what is committed until the next start is not published", zap.String("slot", cfg.Postgres.Slot))
}

// unread says which events a slot has that no relay has read; empty: none.
func (a *App) unread(ctx context.Context, at *pgx.ConnConfig, cfg *config.Config) (string, error) {
	conn, err := pg.Connect(ctx, at, TakeoverName)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	r := &SlotRun{app: a, cfg: cfg, flags: &SlotOptions{Wait: 10 * time.Second}, conn: conn, checkpointConn: conn}
	if r.info, err = slot.Inspect(ctx, conn, cfg.Postgres.Slot); err != nil || !r.info.Exists {
		return "", err
	}
	if err := r.awaitIdle(ctx); err != nil {
		return "", err
	}
	if err := r.look(ctx); err != nil {
		return "", err
	}
	return r.givenUp(ctx), nil
}
