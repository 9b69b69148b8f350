package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestLocalTime checks the commands on a column that holds local time, with and without retention.time_zone. They
// never reach the relay's listener, as on another machine.
func TestLocalTime(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	polled := func(more ...string) func(*tenants) []string {
		return func(o *tenants) []string {
			o.table = "tenant_l.outbox"
			return slices.Concat(o.flags(), []string{"--source", "poll"}, more)
		}
	}
	for name, c := range map[string]struct {
		zone  string
		flags func(*tenants) []string
	}{
		"pattern":   {"America/Lima", (*tenants).own},
		"connector": {"Asia/Kolkata", func(o *tenants) []string { return o.connector("filtered") }},
		"polling":   {"Pacific/Honolulu", polled()},
		"marks":     {"Asia/Tokyo", polled("--mark-column", "published_at")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newTenants(t, kafkaMajor)
			o.exec(`alter table tenant_a.outbox add created_at timestamptz default now()`)
			o.exec(`create schema tenant_l`)
			o.debeziumTable("tenant_l.outbox", "json")
			o.exec(`alter table tenant_l.outbox add seq bigserial unique, add tx xid8 not null default pg_current_xact_id(), add published_at timestamptz,
				add next_attempt_at timestamptz default now(), add created_at timestamp default now()`)
			o.exec(`create index on tenant_l.outbox (tx, seq)`)
			o.exec(`set time zone '` + c.zone + `'`)
			unset := append(c.flags(o), "--admin-listen", "off")
			set := slices.Concat(unset, []string{"--retention-time-zone", c.zone})
			expect := func(flags []string, command string, code int, want string) {
				t.Helper()
				if got := o.command(code, flags, strings.Fields(command)...); !strings.Contains(got, want) {
					t.Errorf("%s: want %q in\n%s", command, want, got)
				}
			}
			o.command(0, c.flags(o), "init")
			r := o.relay(c.flags(o))
			for _, age := range []string{"3 days", "0", "0", "0", "0"} {
				o.exec(`alter table tenant_l.outbox alter created_at set default now() - interval '` + age + `'`)
				o.write("tenant_l")
				o.awaitCount("order", o.events)
			}
			o.exec(`alter table tenant_l.outbox alter created_at set default now()`)
			testkit.Await(t, "the stored mismatch", func() bool {
				return query[bool](o.outbox, `select exists (select from walpost.operator_log where run = 'local_time')`)
			})
			r.stop()
			r = o.relay(c.flags(o))
			r.await("the finding after a restart", func(s admin.Status) bool { return slices.Contains(s.Codes(), health.LocalTime) })
			if name == "marks" { // the commands do not read a table with marks
				return
			}

			const cleanup = "cleanup --plan --retention-published 2h --retention-condition true"
			expect(unset, "verify --settle 0s", 0, "15 events")
			expect(unset, "verify --settle 24h", 0, "after it,")
			expect(unset, "verify --from 1h", 2, "retention.time_zone")
			expect(unset, "replay --from 1h --plan", 2, "retention.time_zone")
			expect(unset, cleanup, 0, "delete 3 rows")
			expect(set, cleanup, 0, "delete 3 rows")
			expect(set, "verify --from 1h --settle 0s", 0, "12 events")
			expect(set, "replay --from 1h --plan", 0, "republish 12 events")
			expect(set, "replay --from 1h", 0, `"created_at"`)
			expect(unset, "verify --retention-time-zone +05", 2, "retention")
			for want, flags := range map[bool][]string{true: unset, false: set} {
				if got, _, _ := o.runPlain(append([]string{"status", "-o", "json"}, flags...)...); strings.Contains(got, `"local_time"`) != want {
					t.Errorf("want the finding: %t\n%s", want, got)
				}
			}

			if name == "pattern" { // a role that cannot read the stored mismatch
				role := testkit.Unique("cron")
				o.exec("create role " + role + " login")
				t.Cleanup(func() { execAfter(t, o.dsn, "drop owned by "+role+"; drop role "+role) })
				o.exec("grant usage on schema walpost, tenant_a, tenant_l to " + role)
				o.exec("grant select, delete on all tables in schema walpost, tenant_a, tenant_l to " + role)
				o.exec("revoke all on walpost.operator_log from " + role)
				limited := slices.Concat(unset, []string{"--dsn", o.asRole(role).dsn})
				expect(limited, cleanup, 0, "delete 3 rows")
				expect(limited, "verify --from 24h --settle 0s", 0, "retention.time_zone")
			}

			run := query[string](o.outbox, `update walpost.replay set finished_at = null, at_table = '', at_place = '' returning run`)
			resume := fmt.Sprint("replay --plan --resume ", run)
			expect(set, resume, 0, "republish 12 events")
			expect(unset, resume+" --retention-time-zone UTC", 2, c.zone)
			o.exec(`update walpost.replay set selection = selection - 'row_times'`) // as older builds stored it
			expect(set, resume, 2, "next_attempt_at")
		})
	}
}
