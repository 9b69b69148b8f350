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
	selection "github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot"
)

// translation does what a connector does at its start, as long as PostgreSQL
// takes, and gives what the relay needs to go on; nil without a connector. With
// awaitTable it also waits for the application to create its outbox.
func (a *app) translation(ctx context.Context, cfg *config.Config, log *zap.Logger, awaitTable bool) (*wire.Translation, error) {
	if a.Connector == nil {
		return nil, nil
	}
	conn, err := connection.Postgres(cfg)
	if err != nil {
		return nil, &problem.Error{Code: cli.Usage, Err: err}
	}
	backoff := retry.Backoff{Min: 200 * time.Millisecond, Max: 10 * time.Second}
	var t *debezium.Translator
	var probed *waiting
	defer func() { probed.end() }()
	opt := a.StartOptions(cfg, conn, log)
	opt.Streams = true
	awaited, logged := false, ""
	for {
		t, err = debezium.Start(ctx, opt)
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return nil, wire.ErrStopped
		}
		awaited = awaited || awaitTable && errors.Is(err, selection.ErrNoTable)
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
		probed.failed(err)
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
	translation := a.RelayTranslation(t, cfg, conn, log)
	translation.Awaited = awaited
	return translation, nil
}
