package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestOutboxMoved: a migration renames the outbox table, or gives it another schema, and the
// application writes to it on. Every command names the table, and none makes an empty one in its
// place. With the hints that they give, every event is published.
func TestOutboxMoved(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for name, sql := range map[string]string{
			"app.outbox_events": `create schema app; alter table outbox_events set schema app`,
			`public."Events"`:   `alter table outbox_events rename to "Events"`,
		} {
			for _, away := range []bool{false, true} {
				o := newOutbox(t, major)
				r := o.publishTen("--poll-interval", "1s")
				if away {
					r.stop()
					o.insertMany("order", 11, 5, 3)
				}
				o.statements(sql)
				moved := *o
				moved.table = name
				moved.insertMany("order", 16, 5, 3)
				if away {
					r = o.start("--poll-interval", "1s")
				}
				r.awaitReason("table")
				for _, command := range [][]string{{"status"}, {"init"}, {"init", "--create-table"}, {"recover"}} {
					_, stderr, code := o.runJSON(command...)
					if code == 0 || !strings.Contains(stderr, "error: public.outbox_events is "+name+" now\n") || !strings.Contains(stderr, "--table '"+name+"'") && !strings.Contains(stderr, "--table "+name) {
						t.Errorf("%v: exit %d\n%s", command, code, stderr)
					}
				}
				r.awaitSaid(strings.ReplaceAll("public.outbox_events is "+name+" now", `"`, `\"`))
				r.stop()
				moved.must("init", "--create-table")
				r = moved.start("--poll-interval", "1s")
				r.awaitReady()
				moved.insertMany("order", 21, 5, 3)
				moved.awaitConfirmed()
				moved.must("status")
				if ids := moved.missing("order"); len(ids) > 0 {
					t.Errorf("%d events are missing", len(ids))
				}
				r.stop()
			}
		}
	})
}
