package startup

import (
	"context"
	"crypto/rand"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
)

// LogRecovery records that the relay backfills the gap of a slot that it did not recreate, such as Patroni's.
// The entry raises the ticket slot_recovered. A failure does not delay the backfill, which keeps events in order.
func (c *Checks) LogRecovery(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	entry := &checkpoint.Operation{
		Run: strings.ToLower(rand.Text()[:12]), Slot: c.Config.Postgres.Slot, Operator: c.Application,
		Command: "walpost run", Reason: stored.AutomaticBackfill,
	}
	if err := c.Store.LogOperation(ctx, entry, "the relay backfills the gap"); err != nil {
		c.Log.Warn("cannot record the recovery of a lost slot", zap.Error(err), zap.Stringer("hint", problem.Do("run %q after the backfill", walpost.Verify)))
	}
}
