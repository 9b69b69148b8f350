package slot

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot/internal/slottest"
)

var streamingSeed = flag.Uint64("streaming.seed", 1, "the seed of the first round of TestStreamingEqualsProtocol1")

// TestStreamingEqualsProtocol1 draws rounds of interleaved transactions until 1,000 with rows were streamed and replayed.
func TestStreamingEqualsProtocol1(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	slottest.OnServers(t, streamingSettings, func(t *testing.T, srv *pgserver.Server) {
		admin := slottest.Connect(t, srv.DSN("postgres"))
		var writers []*randomWriter
		var tables []string
		for i := range 3 {
			w := &randomWriter{conn: slottest.Connect(t, srv.DSN("postgres")), table: fmt.Sprintf("outbox_%d", i)}
			writers = append(writers, w)
			tables = append(tables, fmt.Sprintf("create table %[1]s (like outbox including all); alter publication pub add table %[1]s", w.table))
		}
		var replayed, changes, reconnects int
		rounds := map[streaming.Reason]int{}
		for seed := *streamingSeed; replayed < 1000; seed++ {
			if seed == *streamingSeed+500 {
				t.Fatalf("only %d transactions were streamed; rounds by fallback: %v", replayed, rounds)
			}
			r := &randomRound{comparison: newComparison(t, srv, admin, tables...), Rand: rand.New(rand.NewPCG(seed, 0))}
			r.run(writers)
			if diff := r.difference(); diff != "" {
				t.Fatalf("-streaming.seed %d: -protocol 1 +streaming:\n%s", seed, diff)
			}
			replayed += r.streamed.replayed
			changes += len(r.streamed.changes)
			reconnects += r.reconnects
			rounds[r.streamed.fallback]++
		}
		t.Logf("%d streamed transactions, %d changes, %d reconnects; rounds by fallback: %v", replayed, changes, reconnects, rounds)
	})
}

// randomWriter is a session with an outbox table that no other writer uses, so that its DDL waits for no lock.
type randomWriter struct {
	conn  *pgx.Conn
	table string
	open  bool
}

// randomRound is the work of one seed.
type randomRound struct {
	*comparison
	*rand.Rand
	serial, reconnects int
}

// run draws doubtful work only near the end, because the first fallback ends the round's streaming.
func (r *randomRound) run(writers []*randomWriter) {
	const steps, doubtfulSteps = 150, 25
	for step := range steps {
		w := writers[r.IntN(len(writers))]
		switch {
		case !w.open:
			slottest.Exec(r.t, w.conn, "begin", bulkSQL(r.IntN(400)))
			w.open = true
		case step >= steps-doubtfulSteps && r.streamed.fallback == "" && r.IntN(8) == 0:
			r.writeSavepoint(w, 2)
		default:
			r.writePlain(w)
		}
	}
	for _, w := range writers {
		if w.open {
			r.end(w)
		}
	}
}

func (r *randomRound) pick(choices ...string) string { return choices[r.IntN(len(choices))] }

// event returns the insert of a unique row, which is sometimes stored out of line.
func (r *randomRound) event(w *randomWriter) string {
	r.serial++
	return fmt.Sprintf("insert into %s (payload) values (%d || repeat('x', %s))", r.pick("outbox", w.table, w.table), r.serial, r.pick("1", "50", "3000", "90000"))
}

func (r *randomRound) ddl(w *randomWriter) string {
	r.serial++
	return fmt.Sprintf(r.pick(
		"alter table %[1]s add c%[2]d int default %[2]d",
		"alter table %[1]s drop if exists extra, add extra label default '%[2]d'",
		"truncate %[1]s",
	), w.table, r.serial)
}

// runBeside commits a statement in another session, unless the writer has a conflicting lock on its table.
func (r *randomRound) runBeside(w *randomWriter, lockMode, sql string) {
	_, err := r.admin.Exec(r.t.Context(), fmt.Sprintf("lock %s in %s mode nowait; %s", w.table, lockMode, sql))
	if pg.SQLState(err) != pgerrcode.LockNotAvailable {
		must.OK(r.t, err)
	}
}

func (r *randomRound) reconnect() {
	r.catchUp()
	r.streamed.disconnect()
	r.reconnects++
}

// writePlain draws a step without a doubtful subtransaction.
func (r *randomRound) writePlain(w *randomWriter) {
	switch n := r.IntN(100); {
	case n < 35:
		slottest.Exec(r.t, w.conn, r.event(w))
	case n < 43:
		slottest.Exec(r.t, w.conn, r.pick(bulkSQL(300), "insert into ledger values (repeat('x', 150000))", "savepoint s; "+bulkSQL(300)+"; release s"))
	case n < 46:
		slottest.Exec(r.t, w.conn, r.pick("update "+w.table+" set kind = 'u'", "delete from "+w.table))
	case n < 51:
		slottest.Exec(r.t, w.conn, r.ddl(w))
	case n < 56:
		r.runBeside(w, "access exclusive", r.ddl(w))
	case n < 66:
		r.runBeside(w, "row exclusive", r.event(w))
	case n < 74:
		r.catchUp()
	case n < 75:
		r.reconnect()
	default:
		r.end(w)
	}
}

// writeSavepoint draws a subtransaction with the ingredients of both server bugs.
func (r *randomRound) writeSavepoint(w *randomWriter, depth int) {
	if r.IntN(3) == 0 {
		r.reconnect() // the next session may find the subtransaction aborted already
	}
	slottest.Exec(r.t, w.conn, "savepoint s", r.pick(r.event(w), r.event(w), r.event(w), messageSQL, bulkSQL(1), bulkSQL(1), r.ddl(w)))
	r.runBeside(w, "access exclusive", r.ddl(w))
	if depth > 1 && r.IntN(4) == 0 {
		r.writeSavepoint(w, depth-1)
	}
	switch r.IntN(6) {
	case 0, 1:
		slottest.Exec(r.t, w.conn, hugeSQL)
		r.catchUp()
	case 2:
		slottest.Exec(r.t, w.conn, bulkSQL(5000), "insert into late values ('')")
		r.reconnect()
		r.runBeside(w, "access exclusive", r.ddl(w))
		if r.IntN(2) == 0 {
			slottest.Exec(r.t, w.conn, bulkSQL(200))
			r.catchUp()
		}
	default:
		slottest.Exec(r.t, w.conn, bulkSQL(r.IntN(600)))
	}
	if r.IntN(4) > 0 {
		slottest.Exec(r.t, w.conn, "rollback to s")
	}
	slottest.Exec(r.t, w.conn, "release s", r.pick(r.event(w), bulkSQL(1)))
}

func (r *randomRound) end(w *randomWriter) {
	w.open = false
	end := r.pick("commit", "commit", "commit", "commit", "rollback")
	if r.IntN(10) == 0 {
		slottest.Exec(r.t, w.conn, "prepare transaction 'p'")
		r.catchUp()
		end += " prepared 'p'"
	}
	slottest.Exec(r.t, w.conn, end)
}
