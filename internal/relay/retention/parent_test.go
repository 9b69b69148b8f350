package retention

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestCleanupThroughTheParent uses a role that has no privilege on a partition. The partitions have expired and
// young rows at the same positions.
func TestCleanupThroughTheParent(t *testing.T) {
	t.Parallel()
	for name, partitions := range map[string][]string{
		"range (created_at)":  {"for values from (minvalue) to (now() - interval '1 day')", "default"},
		"hash (aggregate_id)": {"for values with (modulus 2, remainder 0)", "for values with (modulus 2, remainder 1)"},
		"list (tenant_id)":    {"default"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPlace(t, 0)
			role := strings.ToLower(testkit.Unique("relay"))
			p.exec(`drop table outbox_events; create schema hidden; create role ` + role + `;
				create table outbox_events (event_id uuid, aggregate_type text, aggregate_id text, tenant_id text, event_type text,
					payload jsonb, occurred_at timestamptz, created_at timestamptz) partition by ` + name + `;
				alter publication ` + p.slot + ` add table outbox_events; grant select, delete on outbox_events to ` + role)
			for i, bound := range partitions {
				p.exec(fmt.Sprintf("create table hidden.part_%d partition of outbox_events %s", i, bound))
			}
			p.exec(strings.Join(checkpoint.Grants(role), "; "))
			p.old("order", 30)
			p.exec(insertOld, "order", 40, "1 hour")
			p.published()

			s := p.sweeper(false)
			s.Conn = testkit.Connect(t, p.dsn)
			testkit.ExecOn(t, s.Conn, "set role "+role)
			must.OK(t, s.CheckPrivileges(t.Context(), p.tables()))
			results, err := s.Sweep(t.Context(), p.tables())
			must.OK(t, err)
			var expired, young int
			must.OK(t, p.conn.QueryRow(t.Context(), `
				select count(*) filter (where old), count(*) filter (where not old)
				  from outbox_events, lateral (select created_at < now() - interval '1 day' as old) age`).Scan(&expired, &young))
			if got := counts(results[0]); expired != 0 || young != 40 || got[deletable] != 30 || got[Young] != 40 {
				t.Errorf("%d expired and %d young rows are left, want 0 and 40; the result is %v", expired, young, got)
			}
		})
	}
}
