package main

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/health"
	"github.com/walpost/walpost/internal/status"
	"github.com/walpost/walpost/slot"
)

// This file has what other commands share with status.

// askRelay is status.FetchLive for a command that may run the relay itself.
func (a *App) askRelay(ctx context.Context, cfg *config.Config, info *slot.Info) *health.Instance {
	if a.running != nil {
		return status.LiveFrom(new(admin.StatusFrom(a.running.Snapshot(), a.completeHint)))
	}
	return status.FetchLive(ctx, cfg.Admin.Listen, info)
}

// forgottenSource is status.ForgottenSource. A connector always has a slot.
func (a *App) forgottenSource(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	if a.connector != nil {
		return nil
	}
	return status.ForgottenSource(ctx, conn, cfg)
}

func known(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

func lsn(at *pglogrepl.LSN) *string {
	if at == nil {
		return nil
	}
	return new(at.String())
}

func limit(n *int64) string {
	if n == nil {
		return "unlimited"
	}
	return health.Size(n) + " allowed"
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func moment(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}
