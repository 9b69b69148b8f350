package e2e

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestRepairedTenantIsBackfilledOnce checks that rows written to an unfit table arrive once, although both the stream
// and the repaired table's backfill have them.
func TestRepairedTenantIsBackfilledOnce(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	const (
		alter      = "alter table tenant_b.outbox "
		rename     = alter + "rename payload to other"
		renameBack = alter + "rename other to payload"
		addKey     = alter + "add aggregateid varchar(255) not null default 'tenant_b'"
	)
	for name, test := range map[string]struct {
		damage, repair, values string
		streamFirst            bool
	}{
		"quarantined with a key":    {rename, renameBack, "'order', 'tenant_b'", true},
		"quarantined without a key": {alter + "drop aggregateid", addKey, "'order'", true},
		"backfilled first":          {rename, renameBack, "'order', 'tenant_b'", false},
	} {
		t.Run(name, func(t *testing.T) {
			withTwoTenants(t, func(o *tenants, r *relay, flags []string, grant func()) {
				r.stop()
				o.exec(test.damage)
				for range 3 {
					o.events++
					o.exec(fmt.Sprintf(`insert into tenant_b.outbox values (default, %s, 'Created', '{"n": %d}')`, test.values, o.events))
				}
				if test.streamFirst {
					r = o.relay(flags)
					o.awaitQuarantined("true", 3)
					r.stop()
				}
				o.exec(test.repair)
				o.statements("alter publication PUB drop table tenant_b.outbox")
				// The backfill selects rows by their transaction, so this puts the three rows into the gap.
				o.exec("update tenant_b.outbox set type = type where (payload ->> 'n')::int > 6")
				o.write("tenant_b")
				grant()
				r = o.relay(flags)
				testkit.Await(o.t, "the backfill", func() bool {
					return query[bool](o.outbox, `select coalesce(bool_and(closed_at is not null), false) from walpost.gap`)
				})
				o.awaitConfirmed()
				if query[bool](o.outbox, `select exists (select from walpost.quarantine where state = 'refused')`) {
					o.command(0, flags, "quarantine", "retry", "--code", "table_unfit")
				}
				o.awaitQuarantined("true", 0)
				o.arrived(r)
				r.stop()
			})
		})
	}
}
