package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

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
			r.awaitReady()
			expect(unset, "check", 0, "retention.time_zone")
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
			o.command(0, unset, "status")

			run := query[string](o.outbox, `update walpost.replay set finished_at = null, at_table = '', at_place = '' returning run`)
			resume := fmt.Sprint("replay --plan --resume ", run)
			expect(set, resume, 0, "republish 12 events")
			expect(unset, resume+" --retention-time-zone UTC", 2, c.zone)
			o.exec(`update walpost.replay set selection = selection - 'row_times'`) // as older builds stored it
			expect(set, resume, 2, "next_attempt_at")
		})
	}
}
