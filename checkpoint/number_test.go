package checkpoint_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// Logical replication to another server copies the rows of the tables and leaves their
// sequences at the beginning.
func TestNumbersAfterLogicalReplication(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	conn := testkit.Connect(t, dsn)
	behind := func() (is bool) {
		t.Helper()
		must.OK(t, conn.QueryRow(t.Context(), "select "+checkpoint.NumbersBehind()).Scan(&is))
		return is
	}
	if behind() {
		t.Error("empty tables count as behind")
	}
	testkit.Exec(t, dsn,
		`insert into walpost.operator_log (id, run, slot, operator, command, arguments, reason, plan) overriding system value
		 select n, 'r', 'orders', 'o', 'c', '{}', '', '{}' from generate_series(1, 5) n`,
		`insert into walpost.gap (id, slot, from_lsn, reason, description) overriding system value values (1, 'other', '0/1', 'slot_missing', '')`)
	if !behind() {
		t.Error("nothing is behind")
	}
	tx, err := conn.Begin(t.Context())
	must.OK(t, err)
	op := checkpoint.Operation{Run: "new", Slot: "orders"}
	err = op.Log(t.Context(), tx, "")
	if e, ok := errors.AsType[*pg.Error](err); !ok || !strings.Contains(e.Hint(), "walpost init") {
		t.Errorf("in a transaction: %v", err)
	}
	must.OK(t, tx.Rollback(t.Context()))
	if err := op.Log(t.Context(), conn, ""); err != nil {
		t.Error(err)
	}
	if err := checkpoint.NoteGap(t.Context(), conn, "orders", checkpoint.Gap{From: 1, Reason: checkpoint.SlotMissing}); err != nil {
		t.Error(err)
	}
	if behind() {
		t.Error("still behind")
	}
}

// TestLogKeepsItsNumbers: the relay's role cannot use up the numbers of the operator log. Those of its own tables it
// can, and the hint mends that.
func TestLogKeepsItsNumbers(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	role := testkit.Unique("relay")
	testkit.Exec(t, dsn, append([]string{"create role " + role}, checkpoint.Grants(role)...)...)
	defer testkit.Exec(t, dsn, "drop owned by "+role, "drop role "+role)
	conn := testkit.Connect(t, dsn)
	testkit.ExecOn(t, conn, "set role "+role)
	for _, sql := range []string{
		"select setval('walpost.operator_log_id_seq', 9223372036854775807)",
		`insert into walpost.operator_log (id, run, slot, operator, command, arguments, reason, plan) overriding system value values (9223372036854775807, '', '', '', '', '{}', '', '{}')`,
	} {
		if _, err := conn.Exec(t.Context(), sql); pg.SQLState(err) != "42501" {
			t.Errorf("%s: %v", sql, err)
		}
	}
	must.OK(t, (&checkpoint.Operation{Run: "new", Slot: "orders"}).Log(t.Context(), conn, ""))

	note := func(slot string) error {
		return checkpoint.NoteGap(t.Context(), conn, slot, checkpoint.Gap{From: 1, Reason: checkpoint.SlotMissing})
	}
	testkit.Exec(t, dsn, `insert into walpost.gap (id, slot, from_lsn, reason, description) overriding system value values (1, 'other', '0/1', 'slot_missing', '')`)
	must.OK(t, note("first"))
	testkit.ExecOn(t, conn, "select setval('walpost.gap_id_seq', 9223372036854775807)")
	_, mend, _ := strings.Cut(pg.Describe(note("second")).Hint(), ": ")
	testkit.Exec(t, dsn, mend)
	must.OK(t, note("second"))
}
