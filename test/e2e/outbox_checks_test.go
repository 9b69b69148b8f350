package e2e

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// checksSQL describes the outbox's check constraints, and its triggers with their functions.
const checksSQL = `
select string_agg(what, e'\n' order by what) from (
  select conname || ' ' || pg_get_expr(conbin, conrelid) from pg_constraint where conrelid = 'outbox_events'::regclass and contype = 'c'
  union all select concat(pg_get_triggerdef(oid), tgenabled, pg_get_functiondef(tgfoid)) from pg_trigger where tgrelid = 'outbox_events'::regclass) c (what)`

// TestConvertChecks runs the scripts of docs/reference/outbox-checks.md beside a relay. Each must leave what init creates.
func TestConvertChecks(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/outbox-checks.md")
	must.OK(t, err)
	blocks := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 4 {
		t.Fatalf("%d code blocks, want 4", len(blocks))
	}
	recreate, toTrigger, toConstraints, apply := blocks[0][1], blocks[1][1], blocks[2][1], blocks[3][1]
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			withConstraints := query[string](outboxOf(t, source), checksSQL)
			o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
			o.polled = source == "poll"
			o.must("init", "--create-table", "--checks", "trigger")
			withTrigger := query[string](o, checksSQL)
			o.exec("drop trigger walpost_checks on outbox_events; " + recreate)
			r := o.publishTen()
			for i, step := range []struct{ script, want string }{{"", withTrigger}, {toConstraints + apply, withConstraints}, {toTrigger + apply, withTrigger}} {
				shell := exec.CommandContext(t.Context(), "bash", "-ec", `walpost() { "$0" "$@"; }`+"\n"+step.script, binary(t, false))
				shell.Dir, shell.Env = t.TempDir(), []string{"PATH=" + os.Getenv("PATH"), "WALPOST_DSN=" + o.dsn}
				if out, err := shell.CombinedOutput(); err != nil {
					t.Fatalf("step %d: %v\n%s", i, err, out)
				}
				o.must("init", "--create-table")
				_, stderr, code := o.run("init", "--create-table", "--checks", "trigger")
				if warned := strings.Contains(stderr, "outbox-checks.md"); code != 0 || warned != (step.want == withConstraints) {
					t.Errorf("step %d: init exits with %d\n%s", i, code, stderr)
				}
				if got := query[string](o, checksSQL); got != step.want {
					t.Errorf("step %d: got\n%s\nwant\n%s", i, got, step.want)
				}
				_, err := o.db.Exec(t.Context(), `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
					values (gen_random_uuid(), 'order', '', 'Placed', '{}', now())`)
				if pg.SQLState(err) != "23514" {
					t.Errorf("step %d: an empty aggregate id: %v", i, err)
				}
				o.insertMany("order", 11+10*i, 10, 3)
				r.awaitPublished(uint64(20 + 10*i))
			}
			o.awaitConfirmed()
			o.verify(0)
			o.must("check")
			testkit.Await(t, "a cleanup that may delete from the table", func() bool { return o.planCleanup().Blocked == nil })
			r.stop()
			o.noRepeats("order", 40)
		})
	}
}
