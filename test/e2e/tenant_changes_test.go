package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// withTwoTenants runs a test with walpost's own settings and with a connector's file. The relay's role owns nothing.
func withTwoTenants(t *testing.T, test func(o *tenants, r *relay, flags []string, grant func())) {
	t.Parallel()
	for _, mode := range []string{"own", "filtered"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			o := newTenants(t, 0)
			o.create("tenant_b")
			owner, role := o.connector(mode), testkit.Unique("relay")
			if mode == "own" {
				owner = o.own()
			}
			o.exec("create role " + role + " login replication")
			t.Cleanup(func() { execAfter(t, o.dsn, "drop owned by "+role+"; drop role "+role) })
			grant := func() { o.command(0, owner, "init", "--grant-relay", role) }
			grant()
			flags := append(owner[:len(owner):len(owner)], "--dsn", o.asRole(role).dsn)
			r := o.relay(flags)
			o.write("tenant_a")
			o.write("tenant_b")
			o.arrived(r)
			test(o, r, flags, grant)
		})
	}
}

func (o *tenants) awaitQuarantined(condition string, want int) {
	o.t.Helper()
	testkit.Await(o.t, fmt.Sprintf("%d quarantined events with %s", want, condition), func() bool {
		return query[int](o.outbox, `select count(*) from walpost.quarantine where state in ('refused', 'behind') and `+condition) == want
	})
}

func TestTenantRenamedBeforeRestart(t *testing.T) {
	tier.Long(t, tier.Sources)
	withTwoTenants(t, func(o *tenants, r *relay, flags []string, _ func()) {
		r.stop()
		o.write("tenant_b")
		o.exec("alter schema tenant_b rename to closed_b")
		o.write("tenant_a")
		r = o.relay(flags)
		o.arrived(r)
		r.stop()

		o.exec("alter schema closed_b rename to tenant_b")
		o.write("tenant_b")
		r = o.relay(flags)
		o.arrived(r)
		if n := o.gaps(); n != 0 {
			o.t.Errorf("%d gaps for a table that was always published", n)
		}
		r.stop()
	})
}

func TestI9TenantLeavesThePublication(t *testing.T) {
	tier.Long(t, tier.Sources)
	withTwoTenants(t, func(o *tenants, r *relay, flags []string, grant func()) {
		for i, change := range []string{
			"alter publication PUB drop table tenant_b.outbox",
			"begin; drop schema tenant_b cascade; create schema tenant_b; create table tenant_b.outbox (like tenant_a.outbox including all); commit",
		} {
			o.statements(change)
			o.write("tenant_b")
			r.awaitReason("table_unpublished")
			o.write("tenant_a")
			o.awaitCount("order", o.events-3)
			r.stop()
			r = o.relay(flags)
			grant()
			o.write("tenant_b")
			if recreated := i == 1; recreated {
				o.awaitFailedGaps("tenant_b.outbox")
				o.command(0, flags, "recover", "--give-up", "it was recreated only once")
			}
			o.arrived(r)
		}
		if n := query[int](o.outbox, `select count(*) from walpost.gap where tables::text like '%tenant_a%'`); n != 0 {
			o.t.Errorf("%d gaps include the other tenant", n)
		}
		r.stop()
	})
}

func TestI9ReportedTenantDisappears(t *testing.T) {
	tier.Long(t, tier.Sources)
	withTwoTenants(t, func(o *tenants, r *relay, flags []string, _ func()) {
		o.exec("begin")
		for _, schema := range []string{"tenant_c", "tenant_d"} {
			o.create(schema)
			o.write(schema)
		}
		o.exec("commit")
		r.awaitReason("table_unpublished")
		o.exec("alter schema tenant_c rename to closed_c")
		testkit.Await(o.t, "a gap", func() bool { return o.gaps() == 1 })
		r.stop()
		o.exec("drop schema tenant_d cascade")
		r = o.relay(flags)
		testkit.Await(o.t, "another gap", func() bool { return o.gaps() == 2 })
		o.command(3, flags, "recover")
		if n := query[int](o.outbox, `select count(*) from walpost.gap where closed_at is null`); n != 2 {
			o.t.Errorf("%d gaps are open, want 2", n)
		}
		r.stop()
	})
}

// TestI2TenantLacksAColumn: the rows wait in quarantine with the later events of their key, also across a restart and
// beyond quarantine.in_a_row, and are published in order once the table fits.
func TestI2TenantLacksAColumn(t *testing.T) {
	tier.Long(t, tier.Sources)
	withTwoTenants(t, func(o *tenants, r *relay, flags []string, grant func()) {
		o.exec("alter table tenant_b.outbox rename aggregateid to other")
		for i := range 12 {
			o.events++
			o.exec(fmt.Sprintf(`insert into tenant_b.outbox values (default, 'order', 'tenant_b' || repeat('b', %d), 'Created', '{"n": %d}')`, i, o.events))
		}
		o.awaitQuarantined("reason = 'table_unfit'", 12)
		r.awaitReason("table_unpublished")
		r.stop()
		grant()

		o.statements("alter table tenant_b.outbox rename other to aggregateid; alter table tenant_b.outbox drop payload")
		o.exec(`insert into tenant_b.outbox values (default, 'order', 'tenant_b', 'Unfilled')`)
		o.events++
		unfilled := o.events
		r = o.relay(flags)
		o.write("tenant_a")
		o.awaitCount("order", 9)
		o.exec("alter table tenant_b.outbox add payload json")
		o.write("tenant_b")
		o.awaitQuarantined("true", 16)
		o.runPlain(append([]string{"quarantine", "retry", "--code", "table_unfit"}, flags...)...)
		o.awaitQuarantined("true", 4)
		o.awaitQuarantined("strpos(refusal::text, 'tombstone') > 0", 1)

		o.exec(fmt.Sprintf(`update tenant_b.outbox set payload = '{"n": %d}' where type = 'Unfilled'`, unfilled))
		// This finds nothing to retry if the first retry, which ends by trying each key alone, has seen the update.
		_, stderr, code := o.runPlain(append([]string{"quarantine", "retry", "--code", "table_unfit"}, flags...)...)
		if code != 0 && (code != 3 || !strings.Contains(stderr, "no refused event matches")) {
			o.t.Fatalf("quarantine retry: exit %d\n%s", code, stderr)
		}
		o.arrived(r)
		r.stop()
	})
}

func TestStartBeforeFirstTenant(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, mode := range []string{"own", "initial", "no_data"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			o := newTenants(t, 0)
			o.exec("drop schema tenant_a cascade")
			flags := o.connector("all_tables", "snapshot.mode", mode)
			if mode == "own" {
				flags = o.own()
				o.command(0, flags, "init")
			}
			if stdout, _, code := o.runPlain(append([]string{"check"}, flags...)...); code == 0 {
				t.Errorf("check passes without a table:\n%s", stdout)
			}
			r := o.startDebezium([]string{"run"}, flags)
			r.awaitReason("table")
			o.exec("begin")
			o.create("tenant_a")
			o.write("tenant_a")
			o.exec("commit")
			o.awaitCount("order", 3)
			o.write("tenant_a")
			o.awaitCount("order", 6)
			o.noRepeats("order", 6)
			r.stop()
		})
	}
}

func TestTenantsShareConnections(t *testing.T) {
	tier.Long(t, tier.Sources)
	withTwoTenants(t, func(o *tenants, r *relay, flags []string, grant func()) {
		const tenants = 40
		r.stop()
		for i := range tenants {
			o.create(fmt.Sprint("tenant_", i))
			o.exec(fmt.Sprintf("alter table tenant_%d.outbox add seq bigint generated always as identity", i))
		}
		grant()
		r = o.relay(flags)
		const sessions = `select sessions from pg_stat_database where datname = current_database()`
		before := query[int](o.outbox, sessions)
		for i := range tenants {
			o.write(fmt.Sprint("tenant_", i))
		}
		o.arrived(r)
		r.stop() // it records each table's newest row
		if opened := query[int](o.outbox, sessions) - before; opened >= tenants {
			o.t.Errorf("%d connections for %d tables", opened, tenants)
		}
	})
}

// TestTenantRestoredThroughTheStream: the table is published before its rows are loaded, as during a slow pg_restore.
func TestTenantRestoredThroughTheStream(t *testing.T) {
	tier.Long(t, tier.Sources)
	withTwoTenants(t, func(o *tenants, r *relay, flags []string, grant func()) {
		r.stop()
		r = o.relay(flags)
		o.statements("create table dump as select * from tenant_b.outbox; drop schema tenant_b cascade")
		o.create("tenant_b")
		grant()
		testkit.Await(o.t, "the relay to know the empty table", func() bool {
			return query[bool](o.outbox, `select publication::jsonb -> 'Tables' @> format('[{"OID": %s}]', 'tenant_b.outbox'::regclass::oid)::jsonb from walpost.checkpoint`)
		})
		o.exec("insert into tenant_b.outbox select * from dump")
		o.write("tenant_b")
		o.arrived(r)
		r.stop()
	})
}

// TestTenantBecomesAView checks that the other tenant's stream and backfills go on, as after a dropped table.
func TestTenantBecomesAView(t *testing.T) {
	tier.Long(t, tier.Sources)
	withTwoTenants(t, func(o *tenants, r *relay, flags []string, _ func()) {
		o.exec("alter table tenant_b.outbox rename to events; create view tenant_b.outbox as table tenant_b.events")
		testkit.Await(o.t, "the relay to retire the table", func() bool {
			return query[bool](o.outbox, `select jsonb_array_length(publication::jsonb -> 'Tables') = 1 from walpost.checkpoint`)
		})
		o.write("tenant_a")
		o.arrived(r)
		o.statements("begin; alter publication PUB drop table tenant_a.outbox")
		o.write("tenant_a")
		o.statements("alter publication PUB add table tenant_a.outbox; commit")
		o.arrived(r)
		r.stop()
		r = o.relay(flags)
		o.write("tenant_a")
		o.arrived(r)
		r.stop()
	})
}
