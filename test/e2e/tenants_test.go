package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9TenantsCreatedLater: the relay adds a new tenant's table to the publication and publishes its earlier rows
// first, whether it was running or not. Dropping or renaming a tenant stops nothing.
func TestI9TenantsCreatedLater(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, mode := range []string{"all_tables", "filtered", "own"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			o := newTenants(t, 0)
			flags := o.narrowed(mode)
			if mode == "own" {
				flags = o.own()
			}
			o.command(0, flags, "init")
			r := o.relay(flags)
			o.write("tenant_a")
			o.arrived(r)

			o.exec("begin")
			o.create("tenant_b")
			o.write("tenant_b")
			o.exec("commit")
			testkit.Await(t, "tenant_b in the publication", func() bool {
				return query[bool](o.outbox, `select exists (select from pg_publication_tables where schemaname = 'tenant_b')`)
			})
			o.write("tenant_b")
			o.arrived(r)
			r.stop()

			o.create("tenant_c")
			o.write("tenant_c")
			r = o.relay(flags)
			o.write("tenant_c")
			o.arrived(r)

			gaps := o.gaps()
			o.statements("begin; create schema tenant_d; create table tenant_d.outbox (like tenant_a.outbox including all); alter publication PUB add table tenant_d.outbox; commit")
			o.write("tenant_d")
			o.statements("drop schema tenant_b cascade; alter schema tenant_c rename to former_c")
			o.create("tenant_e")
			testkit.Await(t, "tenant_e in the publication", func() bool {
				return query[bool](o.outbox, `select exists (select from pg_publication_tables where schemaname = 'tenant_e')`)
			})
			o.write("tenant_a")
			o.arrived(r)
			if now := o.gaps(); now != gaps {
				t.Errorf("%d gaps for tables that had no rows outside the publication", now-gaps)
			}
			o.command(0, flags, "status")
			r.stop()
		})
	}
}

// TestI9TenantThatCannotBeAdded: the role owns nothing, or the publication is somebody else's. Status and check give the statement,
// the other tenants flow, also after a restart, and the statement brings the earlier rows.
func TestI9TenantThatCannotBeAdded(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	statement := regexp.MustCompile(`(grant usage [^\n]*)?alter publication \S+ add table [^ ;]+`)
	for _, mode := range []string{"all_tables", "filtered", "disabled", "no_tables", "own"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			o := newTenants(t, 0)
			flags, role := o.narrowed(mode), testkit.Unique("relay")
			switch mode {
			case "own":
				flags = o.own()
			case "disabled", "no_tables":
				o.statements("create publication PUB for table tenant_a.outbox")
			}
			o.exec("create role " + role + " login replication")
			t.Cleanup(func() { execAfter(t, o.dsn, "drop owned by "+role+"; drop role "+role) })
			o.command(0, flags, "init", "--grant-relay", role)
			if mode != "disabled" { // there even a superuser leaves the publication alone
				flags = append(flags, "--dsn", o.asRole(role).dsn)
			}
			r := o.relay(flags)
			o.write("tenant_a")
			o.arrived(r)
			o.create("tenant_b")
			o.write("tenant_b")
			r.awaitReason("table_unpublished")
			r.awaitSaid("a selected table is not published")
			r.stop()

			r = o.relay(flags)
			o.write("tenant_a")
			o.awaitCount("order", 6)
			r.awaitReason("table_unpublished")
			if stdout, _, code := o.runPlain(append([]string{"check"}, flags...)...); code == 0 || !strings.Contains(stdout, `"tenant_b"."outbox"`) {
				t.Errorf("check: exit code %d\n%s", code, stdout)
			}
			said := o.command(3, flags, "status")
			sql := statement.FindString(said)
			if !strings.Contains(sql, `"tenant_b"."outbox"`) {
				t.Fatalf("status gives no statement:\n%s", said)
			}
			o.exec(sql)
			o.write("tenant_b")
			o.arrived(r)
			o.command(0, flags, "status")
			r.stop()
		})
	}
}

// TestI9TenantThatDeletesItsRows checks that the default publication has a new table's events from its first transaction.
func TestI9TenantThatDeletesItsRows(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newTenants(t, 0)
	flags := o.connector("all_tables")
	o.command(0, flags, "init")
	r := o.relay(flags)
	o.exec("begin")
	o.create("tenant_b")
	o.write("tenant_b")
	o.exec("delete from tenant_b.outbox")
	o.exec("commit")
	o.arrived(r)
	o.command(0, flags, "status")
	r.stop()
}

// TestTenantsOfTwoConnectors: both use Debezium's default publication, and each publishes only its own tables.
func TestTenantsOfTwoConnectors(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newTenants(t, 0)
	o.create("shop_a")
	first := o.narrowed("all_tables")
	second := o.narrowed("all_tables", "table.include.list", `shop_.*\.outbox`, "slot.name", testkit.Unique("shops"))
	var relays []*relay
	for _, flags := range [][]string{first, second} {
		o.command(0, flags, "init")
		relays = append(relays, o.relay(flags))
	}
	for _, schema := range []string{"tenant_b", "shop_b"} {
		o.create(schema)
		o.write(schema)
	}
	o.write("tenant_a")
	o.write("shop_a")
	for _, r := range relays {
		o.arrived(r)
	}
	o.command(0, first, "status")
	o.command(0, second, "status")
	for _, r := range relays {
		r.stop()
	}
}

// TestTenantSchemaInRecords: <schema> names the topic and fills a header, in the stream and in a backfill, and the
// commands know the tables of the pattern.
func TestTenantSchemaInRecords(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newTenants(t, major)
		file := filepath.Join(t.TempDir(), "walpost.yaml")
		must.OK(t, os.WriteFile(file, []byte("postgres:\n  tables:\n    - name: tenant_*.outbox\n      headers: [{name: tenant_id, value: <schema>}]\n"), 0o600))
		o.table = ""
		flags := append(o.flags(), "--config", file, "--topic", o.prefix+".<schema>")
		o.createTopic("tenant_a")
		o.createTopic("tenant_b")
		o.command(0, flags, "init")
		r := o.relay(flags)
		o.write("tenant_a")
		o.awaitCount("tenant_a", 3)
		o.exec("begin")
		o.create("tenant_b")
		o.write("tenant_b")
		o.exec("commit")
		o.awaitCount("tenant_b", 3)
		o.write("tenant_b")
		for schema, want := range map[string]int{"tenant_a": 3, "tenant_b": 6} {
			o.awaitCount(schema, want)
			records := o.read(schema)
			for _, record := range records {
				if tenant, _ := record.Header("tenant_id"); string(tenant) != schema || string(record.Key) != schema || len(records) != want {
					t.Errorf("topic of %s: one of %d records has key %s and tenant %q", schema, len(records), record.Key, tenant)
				}
			}
		}
		o.table = "tenant_*.outbox"
		o.awaitClosed(o.usualDoubt())
		o.table = ""
		if said := o.command(0, flags, "verify", "--settle", "0s"); !strings.Contains(said, fmt.Sprint(o.events)) {
			t.Errorf("verify: %s", said)
		}
		r.stop()
	})
}
