package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestTenantWithCode: tenant_b has an index whose function fails under the relay's role. No read of the table runs it,
// the other tenants flow, and the rows of tenant_b come once the index is dropped.
func TestTenantWithCode(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, mode := range []string{"own", "filtered", "snapshot"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			o := newTenants(t, 0)
			flags, role, tenant := o.connector("filtered"), testkit.Unique("relay"), testkit.Unique("tenant")
			if mode != "filtered" {
				flags = o.own()
			}
			o.statements("create role " + role + " login replication; create role " + tenant)
			t.Cleanup(func() {
				execAfter(t, o.dsn, "drop owned by "+role+", "+tenant+" cascade; drop role "+role+", "+tenant)
			})
			if mode == "snapshot" {
				o.write("tenant_a")
				flags = append(flags, "--snapshot", "initial")
			}
			o.command(0, flags, "init", "--grant-relay", role)
			flags = append(flags, "--dsn", o.asRole(role).dsn)
			var r *relay
			if mode != "snapshot" {
				r = o.relay(flags)
				o.write("tenant_a")
				o.arrived(r)
			}

			o.exec("begin")
			o.create("tenant_b")
			o.exec(`create function tenant_b.f() returns bool language plpgsql immutable as
				$$ begin if current_user = '` + role + `' then raise 'the code has run'; end if; return true; end $$`)
			o.statements("create index code on tenant_b.outbox (type) where tenant_b.f(); alter function tenant_b.f owner to " + tenant)
			o.write("tenant_b")
			o.exec("commit")
			if r != nil {
				r.awaitReason("table_unpublished")
				if said := o.command(3, flags, "status"); strings.Contains(said, "add table") || !strings.Contains(said, "tenant_b.f()") {
					t.Errorf("status does not refuse the table:\n%s", said)
				}
				r.stop()
				r = o.relay(flags)
			}
			o.statements("grant usage on schema tenant_b to " + role + "; grant select on tenant_b.outbox to " + role + "; alter publication PUB add table tenant_b.outbox")
			if r == nil {
				r = o.relay(flags)
				testkit.Await(t, "the gap of the table that the snapshot left out", func() bool { return o.gaps() > 0 })
				o.command(3, flags, "recover") // the relay does not backfill such a gap by itself
			}
			testkit.Await(t, "a gap that names the function", func() bool {
				return query[bool](o.outbox, `select exists (select from walpost.gap g where closed_at is null and g::text like '%tenant_b.f() belongs to%')`)
			})
			o.write("tenant_a")
			o.awaitCount("order", 6)
			for _, command := range []string{"verify --settle 0s", "replay --aggregate order/tenant_b --plan", "status", "check"} {
				stdout, stderr, code := o.runPlain(append(strings.Fields(command), flags...)...)
				if said := stdout + stderr; code == 0 || strings.Contains(said, "the code has run") || !strings.Contains(said, "tenant_b.f()") {
					t.Errorf("%s: exit code %d\n%s", command, code, said)
				}
			}

			o.exec("drop index tenant_b.code")
			_, _, _ = o.runPlain(append([]string{"recover"}, flags...)...) // on PostgreSQL 14 a doubt keeps the gap open
			o.awaitCount("order", o.events)
			r.stop()
		})
	}
}
