package command

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// PublishedBefore returns the point before which all events are published or quarantined, in the form that
// pg.WrittenAfter takes, or "" if it is unknown. behind reports that the relay did not confirm the latest commits
// within wait.
func (s *Session) PublishedBefore(ctx context.Context, wait time.Duration) (point string, behind bool, err error) {
	conn, name := s.Conn, s.Config.Postgres.Slot
	for deadline := time.Now().Add(wait); ; {
		cursor, err := checkpoint.ReadCursor(ctx, conn, name)
		if err != nil {
			return "", false, s.RequireReadableStore(pg.Describe(err))
		}
		if cursor == nil && s.Config.Source == config.SourcePoll {
			return "", true, nil
		}
		if cursor == nil {
			break
		}
		publishing := cursor.Held && cursor.Windows > 0
		if !publishing || time.Now().After(deadline) {
			return cursor.Published, publishing || !cursor.Held, nil // where no relay runs, what was committed since is not published
		}
		if err := retry.Wait(ctx, 50*time.Millisecond); err != nil {
			return "", false, err
		}
	}
	point, err = WhileActive(ctx, conn, name, wait, slot.ConfirmedBefore)
	if err != nil || point != "" {
		return point, false, err
	}
	point, err = checkpoint.PublishedBefore(ctx, conn, name)
	if err := OptionalStore(err); err != nil {
		return "", false, err
	}
	return point, true, nil
}

// WhileActive calls confirmed, and lets it wait only if a relay is reading the slot.
func WhileActive(ctx context.Context, conn *pgx.Conn, name string, wait time.Duration, confirmed func(context.Context, *pgx.Conn, string, time.Duration) (string, error)) (point string, err error) {
	info, err := slot.Inspect(ctx, conn, name)
	if err == nil {
		if !info.Active {
			wait = 0
		}
		point, err = confirmed(ctx, conn, name, wait)
	}
	if err != nil {
		return "", err
	}
	return point, nil
}
