package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestRecoverDuringALongTransaction: an operator wants a gap filled, while some other transaction runs for long.
// PostgreSQL gives no snapshot of the table before that ends. Events flow on, and the transaction is named.
func TestRecoverDuringALongTransaction(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for _, running := range []bool{true, false} {
			o := afterTen(t, major)
			o.insertMany("order", 11, 5, 3)
			o.exec(`select pg_replication_slot_advance($1, pg_current_wal_lsn())`, o.slot)
			other := testkit.Connect(t, testkit.Postgres(t, major).NewDB(t))
			long, err := other.Begin(t.Context())
			must.OK(t, err)
			_, err = long.Exec(t.Context(), `select pg_current_xact_id()`)
			must.OK(t, err)
			var r *relay
			if running {
				r = o.start()
				o.wantGap(r, "slot_moved")
			}
			named := func() bool {
				_, stderr, _ := o.runJSON("status")
				return strings.Contains(stderr, "older transaction") && strings.Contains(stderr, "pg_terminate_backend(")
			}
			if !running {
				r = o.start()
				o.wantGap(r, "slot_moved")
				r.stop()
				o.recoverAlone()
				r = o.start("--backfill-wait", "2s")
			} else if _, stderr, code := o.run("recover", "--wait", "15s"); code != 1 || !strings.Contains(stderr, "older transaction") {
				t.Errorf("recover: exit %d\n%s", code, stderr)
			}
			o.insertMany("order", 16, 5, 3)
			o.awaitCount("order", 15)
			r.awaitReason("gap")
			testkit.Await(t, "status to name the transaction", named)
			o.awaitConfirmed()
			must.OK(t, long.Commit(t.Context()))
			o.awaitCount("order", 20)
			o.awaitClosed(o.usualDoubt())
			r.awaitReady()
			if ids := o.missing("order"); len(ids) > 0 {
				t.Errorf("%d events are missing", len(ids))
			}
			r.stop()
		}
	})
}

// TestRecoverWaitsToMakeTheSlot: PostgreSQL makes no slot while a transaction is open. recover says which one that is. So
// does a relay that starts meanwhile, which finds the slot in use.
func TestRecoverWaitsToMakeTheSlot(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.publishTen().stop()
	o.dropSlot()
	o.insertMany("order", 11, 10, 3)
	other := testkit.Connect(t, o.dsn)
	testkit.ExecOn(t, other, `begin; select pg_current_xact_id()`)
	end := fmt.Sprintf("select pg_terminate_backend(%d)", other.PgConn().PID())
	said := make(chan string, 1)
	go func() {
		_, stderr, code := o.run("recover")
		said <- fmt.Sprintf("exit %d\n%s", code, stderr)
	}()
	testkit.Await(t, "a slot that is being created", func() bool {
		return query[bool](o, `select exists (select from pg_replication_slots where slot_name = $1)`, o.slot)
	})
	r := o.start()
	r.await("the transaction in the hint", func(s admin.Status) bool {
		return strings.Contains(value(s.Detail), "is being created") && strings.Contains(value(s.Hint), end)
	})
	testkit.ExecOn(t, other, `commit`)
	if text := <-said; !strings.HasPrefix(text, "exit 0") || !strings.Contains(text, end) {
		t.Errorf("recover: %s", text)
	}
	r.awaitReady()
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("order", 20)
}

// TestTransactionOfAnotherRole: a role without pg_read_all_stats does not see how old the transaction is that its gap waits for.
// It is named all the same.
func TestTransactionOfAnotherRole(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := afterTen(t, kafkaMajor)
	o.insertMany("order", 11, 5, 3)
	o.exec(`select pg_replication_slot_advance($1, pg_current_wal_lsn())`, o.slot)
	least := o.limited("grant select on " + o.table)
	o.exec(strings.Join(checkpoint.Grants(query[string](least, "select session_user")), "; "))
	other := testkit.Connect(t, o.dsn)
	testkit.ExecOn(t, other, `begin; select pg_current_xact_id()`)
	r := least.start()
	r.awaitReason("gap")
	end := fmt.Sprintf("select pg_terminate_backend(%d)", other.PgConn().PID())
	testkit.Await(t, "recover and status to name it", func() bool {
		_, recovering, _ := least.run("recover", "--wait", "8s")
		_, status, _ := least.runJSON("status")
		return strings.Contains(recovering, end) && strings.Contains(status, end)
	})
	testkit.ExecOn(t, other, `commit`)
	o.awaitCount("order", 15)
	r.awaitReady()
	r.stop()
}
