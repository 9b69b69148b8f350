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

// TestRefusedTenantStopsNoOther: tenant_b has a type of an untrusted role. The other tenant flows after a connector's
// first start and after the recovery of a lost slot, and a snapshot that could not record the gap publishes nothing.
func TestRefusedTenantStopsNoOther(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, mode := range []string{"first start", "lost slot", "no tables"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			o, tenant := newTenants(t, 0), testkit.Unique("tenant")
			o.create("tenant_b")
			o.exec("create role " + tenant)
			t.Cleanup(func() { execAfter(t, o.dsn, "drop owned by "+tenant+" cascade; drop role "+tenant) })
			refuse := func() {
				o.statements("create type tenant_b.kind as enum ('x'); alter type tenant_b.kind owner to " + tenant + "; alter table tenant_b.outbox add kind tenant_b.kind")
			}
			switch mode {
			case "first start":
				refuse()
				r := o.relay(o.connector("filtered", "snapshot.mode", "no_data"))
				o.write("tenant_a")
				o.awaitCount("order", 3)
				r.awaitReason("table_unpublished")
				r.stop()
			case "lost slot":
				flags := o.own()
				o.command(0, flags, "init")
				r := o.relay(flags)
				o.write("tenant_a")
				o.arrived(r)
				r.stop()
				refuse()
				o.exec("select pg_drop_replication_slot($1)", o.slot)
				o.write("tenant_a")
				o.command(3, flags, "recover", "--offline")
				o.awaitCount("order", 6)
			case "no tables":
				flags := o.own()
				o.statements("create publication PUB for table tenant_a.outbox, tenant_b.outbox with (publish = 'insert')")
				o.write("tenant_a")
				refuse()
				if said := o.command(1, flags, "run", "--snapshot", "initial"); !strings.Contains(said, "tenant_b.kind") || strings.Contains(said, "snapshot started") {
					t.Errorf("the snapshot was not refused:\n%s", said)
				}
			}
		})
	}
}
