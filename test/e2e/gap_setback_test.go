package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// restoredWithNewerSlot gives an outbox whose server was restored, and has kept the slot that a later relay has left in good order.
// Ten events are committed since, below the position of that slot. With unreadable, the slot's restart_lsn is in the WAL that the
// restore has lost. Without, it may be: the server moves it when it likes.
func restoredWithNewerSlot(t *testing.T, unreadable bool) *outbox {
	t.Helper()
	o, server := privateOutbox(t, pgserver.Options{Major: kafkaMajor})
	o.publishTen().stop()
	snapshot, err := server.Snapshot(t.Context())
	must.OK(t, err)
	r := o.start()
	o.exec(`select pg_logical_emit_message(true, 'noise', repeat('x', 1000000))`)
	o.awaitConfirmed()
	if noise := query[string](o, `select pg_current_wal_lsn()::text`); unreadable {
		testkit.Await(t, "a restart_lsn behind the noise", func() bool {
			o.exec(`checkpoint`)
			o.awaitConfirmed()
			return query[bool](o, `select restart_lsn >= $2::text::pg_lsn from pg_replication_slots where slot_name = $1`, o.slot, noise)
		})
	}
	r.stop()
	// PostgreSQL writes the position of a slot to disk when that is advanced, and only from 17 on at a shutdown.
	o.awaitSlotFree()
	o.exec(`select pg_replication_slot_advance($1, confirmed_flush_lsn) from pg_replication_slots where slot_name = $1`, o.slot)
	o.exec(`checkpoint`)
	must.OK(t, server.Restore(t.Context(), snapshot, pgserver.Restoration{NewestSlots: true}))
	o.reconnect()
	o.insertMany("order", 11, 10, 3)
	if !query[bool](o, `select confirmed_flush_lsn > pg_current_wal_insert_lsn() from pg_replication_slots where slot_name = $1`, o.slot) {
		t.Fatal("the slot is not beyond the WAL")
	}
	return o
}

func (o *outbox) outgrowSlot() {
	o.exec(`select pg_logical_emit_message(true, 'noise', repeat('x', 2000000))`)
}

// TestI9SlotBeyondTheWAL: the slot is lost, and recover mends that, also when the WAL has grown past the slot meanwhile.
func TestI9SlotBeyondTheWAL(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := restoredWithNewerSlot(t, false)
	o.says(3, "newer than its data", "status")
	o.says(4, `"walpost recover --offline" recreates the slot`, "run", "--admin-listen", "off")
	o.outgrowSlot()
	o.recover(counterReset, "--offline")
	o.noRepeats("order", 20)
}

// TestI9SlotOfAnotherHistory: the WAL has grown past the slot before a relay starts. The slot looks as after any stop.
// If the server can read from it, the relay finds the gap. Else the hint leads to the missing events.
func TestI9SlotOfAnotherHistory(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for _, unreadable := range []bool{false, true} {
		t.Run(fmt.Sprint("unreadable: ", unreadable), func(t *testing.T) {
			t.Parallel()
			o := restoredWithNewerSlot(t, unreadable)
			o.outgrowSlot()
			r := o.start()
			s := r.await("a gap, or a slot that cannot be read", func(s admin.Status) bool {
				return len(s.Gaps) > 0 && !unreadable || value(s.Reason) == "postgres_refuses"
			})
			if value(s.Reason) != "postgres_refuses" {
				o.wantGap(r, "slot_moved")
				o.recoversWith(counterReset, r, 20)
				r.stop()
				return
			}
			if hint := value(s.Hint); !strings.Contains(hint, "if a restore left a slot") || !strings.Contains(hint, "slot drop --leave-gap") {
				t.Errorf("hint %q", hint)
			}
			r.stop()
			o.awaitSlotFree()
			o.must("slot", "drop", "--leave-gap", "--reason", "restored")
			o.recover(counterReset, "--offline")
			o.noRepeats("order", 20)
		})
	}
}

// TestI9DropOfASlotMadeAnew: the slot was made anew while events waited, and no relay has seen that. The command that
// drops it must not make the checkpoint say that those events are published.
func TestI9DropOfASlotMadeAnew(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	o.publishTen().stop()
	o.insertMany("order", 11, 10, 3)
	o.dropSlot()
	o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
	o.awaitOlderTransactions()
	o.says(4, "add --leave-gap", "slot", "drop", "--reason", "made anew")
	o.must("slot", "drop", "--leave-gap", "--reason", "made anew")
	o.must("recover", "--offline")
	o.noRepeats("order", 20)
}

// TestI9DrainAfterAnAdvance: the slot was advanced after a kill. drain does not say that everything is published.
func TestI9DrainAfterAnAdvance(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen()
	o.awaitAhead()
	r.kill()
	o.insertMany("order", 11, 5, 3)
	o.advance()
	o.says(3, "may be missing", "drain")
	o.must("recover", "--offline")
	o.says(0, "is published", "drain")
	o.noRepeats("order", 15)
}

// TestI9TableBetweenTwoSwaps: a table takes the place of the outbox, and is not published. A third one takes its place, and is.
// The relay has seen the second one, so it knows that rows are missing, also after a kill.
func TestI9TableBetweenTwoSwaps(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for _, killed := range []bool{false, true} {
		o := newOutbox(t, 0)
		r := o.publishTen("--poll-interval", "1s")
		o.statements(`begin; alter table outbox_events rename to o1; create table outbox_events (like o1 including all); commit`)
		o.insertMany("order", 11, 5, 3)
		r.awaitSaid(`"relay stalled"`)
		if killed {
			r.kill()
		}
		o.statements(`begin; alter table outbox_events rename to o2; create table outbox_events (like o1 including all); alter publication PUB add table outbox_events; commit`)
		if killed {
			r = o.start("--poll-interval", "1s")
		}
		o.wantGap(r, "publication_changed")
		_, hint, _ := strings.Cut(o.says(3, "public.o2 may have had that name", "recover", "--wait", "1m"), "publish its rows: ")
		hint, _, _ = strings.Cut(hint, "; then")
		o.exec(strings.Replace(hint, "THAT_TABLE", "o2", 1))
		o.awaitCount("order", 15)
		o.must("recover", "--give-up", "its rows are copied")
		r.awaitReady()
		r.stop()
	}
}

// TestI9BrokerSetBack: the disk of the only broker is set back. Its coordinator then refuses the relay's epoch, as
// if another relay had taken over. The relay notes what Kafka has lost, and new events wait for that.
func TestI9BrokerSetBack(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	o.publishTen().stop()
	setBack, err := cluster.Snapshot(0)
	must.OK(t, err)
	r := o.start() // with a higher epoch
	o.insertMany("order", 11, 10, 3)
	r.awaitPublished(10)
	o.awaitConfirmed()
	must.OK(t, setBack(t.Context()))
	o.insertMany("order", 21, 10, 3)
	must.OK(t, cluster.StartAgain(t.Context()))
	o.awaitQuarantined("topic", 10)
	o.wantGap(r, "kafka_lost")
	o.recovers(r, 30)
	o.inOrder("order", 30)
	if !strings.Contains(r.logText(), "the transaction coordinator has lost its newest state") {
		t.Error("the coordinator has not refused the relay")
	}
	r.stop()
}
