package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// logged are the rows of walpost.operator_log, as "command arguments: reason: outcome".
func (o *outbox) logged() []string {
	o.t.Helper()
	rows, err := o.db.Query(o.t.Context(), `select command || ' ' || array_to_string(arguments, ' ') || ': ' || reason || ': ' || coalesce(outcome, 'planned')
		from walpost.operator_log where slot = $1 and command <> 'walpost run' order by id`, o.slot)
	must.OK(o.t, err)
	list, err := pgx.CollectRows(rows, pgx.RowTo[string])
	must.OK(o.t, err)
	return list
}

// TestRelayEndsNoHold: the relay's role reads the holds, and changes none. The hint names the grant for a role that may.
func TestRelayEndsNoHold(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.must("hold", "add", "--tenant", "acme", "--reason", "a lawsuit")
	relay := o.limited()
	role := query[string](relay, "select session_user")
	o.exec(strings.Join(checkpoint.Grants(role), "; "))
	for _, sql := range []string{"delete from walpost.hold", "update walpost.hold set until = now()", "truncate walpost.hold"} {
		if _, err := relay.db.Exec(t.Context(), sql); pg.SQLState(err) != "42501" {
			t.Errorf("%s: %v", sql, err)
		}
	}
	if out := relay.must("hold", "list"); !strings.Contains(out, "a lawsuit") {
		t.Fatalf("the hold is gone: %s", out)
	}
	grant := "grant select, insert, delete on walpost.hold to " + pg.QuoteIdent(role)
	commands := [][]string{{"hold", "add", "--tenant", "other", "--reason", "an audit"}, {"hold", "remove", "1", "--reason", "it is over"}}
	for _, command := range commands {
		if _, stderr, code := relay.run(command...); code != 2 || !strings.Contains(stderr, grant) {
			t.Errorf("%s: exit %d\n%s", command, code, stderr)
		}
	}
	o.exec(grant)
	for _, command := range commands {
		relay.must(command...)
	}
}

// TestOperatorLog: what an operator does is written down before it, and its outcome after
// it. A role that may not write it can work all the same, but give nothing up.
func TestOperatorLog(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	r := o.start("--quarantine-in-a-row", "0")
	o.insertMany("no topic", 1, 3, 3)
	o.awaitQuarantined("refused", 3)
	r.stop()
	ids := query[[]int64](o, `select array_agg(id order by id) from walpost.quarantine where slot = $1`, o.slot)

	o.must("quarantine", "discard", fmt.Sprint(ids[0]), "--plan")
	if list := o.logged(); len(list) > 0 {
		t.Errorf("a plan is logged: %q", list)
	}
	o.must("quarantine", "discard", fmt.Sprint(ids[0]), "--reason", "test data")
	if _, _, code := o.run("quarantine", "retry", fmt.Sprint(ids[1]), "--wait", "10ms"); code != 1 {
		t.Errorf("retry without a relay: exit %d", code)
	}
	want := []string{
		fmt.Sprintf("walpost quarantine discard %d: test data: planned", ids[0]),
		fmt.Sprintf("walpost quarantine discard %d: test data: 1 event discarded: test data; any blocked events follow", ids[0]),
		fmt.Sprintf("walpost quarantine retry %d --wait=10ms: : planned", ids[1]),
		fmt.Sprintf("walpost quarantine retry %d --wait=10ms: : failed: 1 event still not retried after 10ms", ids[1]),
	}
	if diff := cmp.Diff(want, o.logged()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if n := query[int](o, `select count(distinct run) from walpost.operator_log where slot = $1 and plan <> '{}' and role = session_user and operator like '%@%'`, o.slot); n != 2 {
		t.Errorf("%d runs with who and what, want 2", n)
	}

	denied := o.limited(`grant usage on schema walpost`, `grant select, insert, update, delete on walpost.checkpoint, walpost.quarantine, walpost.gap`)
	if _, stderr, code := denied.run("quarantine", "retry", fmt.Sprint(ids[1]), "--wait", "10ms"); code != 1 || !strings.Contains(stderr, "warning: cannot write to the operator log") {
		t.Errorf("retry without the right to log: exit %d\n%s", code, stderr)
	}
	_, stderr, code := denied.run("quarantine", "discard", fmt.Sprint(ids[1]), "--reason", "test data")
	if code != 2 || !strings.Contains(stderr, "nothing was changed") || o.quarantined("discarded") != 1 {
		t.Errorf("discard without the right to log: exit %d\n%s", code, stderr)
	}
	// The hint names what is missing.
	o.must("init", "--grant-relay", query[string](denied, "select session_user"))
	denied.must("quarantine", "discard", fmt.Sprint(ids[1]), "--reason", "test data")
	// No role can write an entry in another's name, or for another time.
	if _, err := denied.db.Exec(t.Context(), `insert into walpost.operator_log (run, at, slot, role, operator, command, arguments, reason, plan)
		values ('forged', '2020-01-01', $1, 'alice', 'alice@bank', 'walpost quarantine discard', '{1}', 'ordered', '{}')`, o.slot); err != nil {
		t.Error(err)
	}
	if !query[bool](o, `select at > now() - interval '1 hour' and role = $1 and operator = 'alice@bank from 127.0.0.1'
		from walpost.operator_log where run = 'forged'`, query[string](denied, `select session_user`)) {
		t.Error("an entry is forged")
	}
	// What is written stays.
	if _, err := denied.db.Exec(t.Context(), `delete from walpost.operator_log`); err == nil {
		t.Error("an operator can delete what is logged")
	}
}
