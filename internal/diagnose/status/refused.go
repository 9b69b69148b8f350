package status

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/health"
)

// queryRefused adds a finding for each published table that the owner check refuses.
func queryRefused(ctx context.Context, conn *pgx.Conn, f *diagnose.Facts) error {
	refused, err := tables.Refusals(ctx, conn, f.Tables, false)
	for _, name := range f.Tables {
		if refused[name] != nil {
			found := health.FindingOf(health.TableRefused, fmt.Errorf("walpost cannot backfill, verify or clean up %s: %w", name, refused[name]))
			found.Subject = name.String()
			f.Found = append(f.Found, found)
		}
	}
	return err
}
