package main

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot"
)

// startOutbox returns the outbox of a relay. For a connector it makes that start, and retries while PostgreSQL is
// unreachable. With awaitTable it also waits for the application to create its outbox.
func (a *app) startOutbox(ctx context.Context, cfg *config.Config, log *zap.Logger, awaitTable bool) (*tables.Outbox, error) {
	if a.Connector == nil {
		return tables.Own(cfg), nil
	}
	conn, err := connection.Postgres(cfg)
	if err != nil {
		return nil, &problem.Error{Code: cli.Usage, Err: err}
	}
	backoff := retry.Backoff{Min: 200 * time.Millisecond, Max: 10 * time.Second}
	var probed *waiting
	defer func() { probed.end() }()
	opt := a.StartOptions(cfg, conn, log)
	awaited, logged := false, ""
	for {
		outbox, err := debezium.Start(ctx, opt)
		if err == nil {
			outbox.Awaited = awaited
			return outbox, nil
		}
		if ctx.Err() != nil {
			return nil, wire.ErrStopped
		}
		awaited = awaited || awaitTable && errors.Is(err, tables.ErrNoTable)
		migrating := awaited && errors.Is(err, slot.ErrTable) // a later migration may add the columns
		if !slot.IsPassing(err) && !migrating {
			return nil, command.StartExit(err)
		}
		if probed == nil {
			var fault error
			if probed, fault = newWaiting(context.WithoutCancel(ctx), cfg, log, a.CompleteHint, a.page, relay.ReasonOf(err), err); fault != nil {
				return nil, fault
			}
		}
		probed.failed(relay.ReasonOf(err), err)
		wait := backoff.Next()
		if !migrating {
			log.Warn("cannot start yet", zap.Error(err), zap.Duration("retry_in", wait))
		} else if wait = time.Second; logged != err.Error() {
			logged = err.Error()
			log.Warn("waiting for an outbox table", zap.Error(err), zap.String("hint", problem.Hint(err)))
		}
		if retry.Wait(ctx, wait) != nil {
			return nil, wire.ErrStopped
		}
	}
}
