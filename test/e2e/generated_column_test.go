package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestGeneratedColumnAtFirstStart checks that a generated tenant_id that was added after init stops the slot's first relay.
func TestGeneratedColumnAtFirstStart(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.exec(`alter table outbox_events drop tenant_id cascade, add tenant_id text generated always as (aggregate_id) stored`)
	o.start().wantExit(1, "tenant_id", "ignore: [tenant_id]")
	o.exec(`alter table outbox_events alter tenant_id drop expression`)
	r := o.start()
	r.awaitReady()
	r.stop()
}
