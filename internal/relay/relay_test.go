package relay

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

func TestI1NothingIsConfirmedBeforeItIsAcked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		_, firstEnd := b.commit(row{"1", "a", "one"}, row{"2", "b", "two"})
		_, secondEnd := b.commit(row{"3", "c", "three"})
		b.awaitRecords(3)
		b.kafka.ack(2) // the later transaction first
		b.kafka.ack(1)
		if got := b.confirmed(); got != 100 {
			t.Fatalf("confirmed %v although event 1 is pending", got)
		}
		b.kafka.ack(0)
		b.awaitConfirmed(secondEnd)
		if firstEnd >= secondEnd {
			t.Fatal("the script is wrong")
		}
	})
}

func TestI3UndecodableMessageIsNotSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.kafka.auto = true
		b.start()
		_, end := b.commit(row{"1", "a", "one"})
		b.awaitConfirmed(end)
		b.raw([]byte{'?', 1, 2, 3})
		b.commit(row{"2", "a", "two"})
		b.await("holding", func() bool { return b.relay.Snapshot().State == health.Holding })
		s := b.relay.Snapshot()
		if s.Reason != health.Undecodable || s.Ready {
			t.Errorf("reason %q, ready %v; want decode and not ready", s.Reason, s.Ready)
		}
		if got := b.kafka.values(); !slices.Equal(got, []string{"one"}) {
			t.Errorf("published %q behind a message that cannot be decoded", got)
		}
		if b.confirmed() != end {
			t.Errorf("confirmed %v, want %v", b.confirmed(), end)
		}
	})
}

func TestI3UnmappableEventHoldsAndIsNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.kafka.auto = true
		b.start()
		_, end := b.commit(row{"1", "a", "one"})
		commit, _ := b.commit(row{"2", "", "no aggregate id"})
		b.commit(row{"3", "a", "three"})
		b.await("holding", func() bool { return b.relay.Snapshot().State == health.Holding })
		s := b.relay.Snapshot()
		if s.Reason != health.Poison || s.Ready || s.Poison == nil {
			t.Fatalf("snapshot %+v", s)
		}
		if s.Poison.EventID != "2" || s.Poison.Table != "public.outbox_events" || s.Poison.CommitLSN != commit || s.Poison.Ordinal != 1 {
			t.Errorf("poison %+v", *s.Poison)
		}
		if got := b.kafka.values(); !slices.Equal(got, []string{"one"}) {
			t.Errorf("published %q", got)
		}
		b.awaitConfirmed(end)
		b.stop(nil) // a soft stop does not wait for the event
		if err := b.result(); err != nil {
			t.Errorf("stop: %v", err)
		}
		if b.confirmed() != end {
			t.Errorf("confirmed %v, want %v", b.confirmed(), end)
		}
	})
}

func TestI4IdleOutboxFollowsTheServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		lsn := b.keepalive(0)
		b.awaitConfirmed(lsn)
		b.commit(row{"1", "a", "one"})
		later := b.keepalive(0)
		b.awaitRecords(1)
		if b.confirmed() != lsn {
			t.Fatalf("confirmed %v with an event pending", b.confirmed())
		}
		b.kafka.ack(0)
		b.awaitConfirmed(later)
	})
}

// TestServerThatDecodesIsAhead: while the server prepares a large transaction it may say that it
// is there, and sends nothing. There may be events after it: the age is not zero, and is again
// when we have what the server had.
func TestServerThatDecodesIsAhead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		zero := func() bool { s := b.relay.Snapshot(); return s.AgeKnown && s.AgeExact && s.Age == 0 }
		at := b.keepalive(0)
		b.await("an age of zero", zero)
		b.monitor.seen.Store(&slot.Observation{At: time.Now().Add(-2 * decoding), Info: &slot.Info{CurrentLSN: at + 40}})
		known := b.relay.Snapshot()
		for range 3 { // its answers when we ask whether it is there
			b.awaitConfirmed(b.keepalive(0))
		}
		if s := b.relay.Snapshot(); zero() || s.Age <= known.Age || s.State != health.CatchingUp {
			t.Errorf("the server is ahead: %s, age %s after %s, exact %t", s.State, s.Age, known.Age, s.AgeExact)
		}
		for b.keepalive(0) < at+40 {
		}
		b.await("an age of zero", zero)
	})
}

func TestI6LostSlotEndsTheRelay(t *testing.T) {
	t.Parallel()
	for _, kind := range []error{slot.ErrNotFound, slot.ErrLost, slot.ErrForeign, catalog.ErrUnfit} {
		t.Run(kind.Error(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := setup(t)
				b.openErr = &problem.Error{Kind: kind, Text: "gone", Fix: problem.Plain("the way out")}
				b.start()
				err := b.result()
				if !errors.Is(err, kind) || !NeedsDecision(err) {
					t.Errorf("got %v", err)
				}
				if n := b.sessions(); n != 1 {
					t.Errorf("opened %d times", n)
				}
			})
		})
	}
}

func TestReconnectSkipsWhatIsInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		b.commit(row{"1", "a", "one"})
		finish := b.begin(row{"2", "a", "two"}, row{"3", "b", "three"})
		b.awaitRecords(3)
		b.cut()
		b.await("second session", func() bool { return b.sessions() == 2 })
		finish()
		_, end := b.commit(row{"4", "a", "four"})
		b.awaitRecords(4)
		want := []string{"one", "two", "three", "four"}
		if got := b.kafka.values(); !slices.Equal(got, want) {
			t.Fatalf("submitted %q, want %q", got, want)
		}
		for i := range want {
			b.kafka.ack(i)
		}
		b.awaitConfirmed(end)
	})
}

// TestServerCrashTakesTheSlotBack: the session starts at our own position.
func TestServerCrashTakesTheSlotBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.kafka.auto = true
		b.start()
		_, end := b.commit(row{"1", "a", "one"})
		b.awaitConfirmed(end)
		b.mu.Lock()
		b.slotAt = 100
		b.mu.Unlock()
		b.cut()
		b.await("second session", func() bool { return b.sessions() == 2 })
		_, end = b.commit(row{"2", "a", "two"})
		b.awaitConfirmed(end)
		if got := b.kafka.values(); !slices.Equal(got, []string{"one", "two"}) {
			t.Fatalf("submitted %q", got)
		}
	})
}

func TestDrainFinishesTheTransactionUnderWay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.kafka.auto = true
		b.start()
		finish := b.begin(row{"1", "a", "one"}, row{"2", "a", "two"})
		b.awaitRecords(2)
		b.stop(errors.New("SIGTERM"))
		b.await("draining", func() bool { return b.relay.Snapshot().State == health.Draining })
		before := b.confirmed()
		b.mu.Lock()
		end := b.lsn
		b.mu.Unlock()
		finish()
		b.commit(row{"3", "a", "not any more"})
		must.OK(t, b.result())
		if before >= end || b.confirmed() != end {
			t.Errorf("confirmed %v then %v, want the end %v only after the commit", before, b.confirmed(), end)
		}
		if got := b.kafka.values(); !slices.Equal(got, []string{"one", "two"}) {
			t.Errorf("submitted %q", got)
		}
	})
}

func TestSlowStopIsExplained(t *testing.T) {
	t.Parallel()
	for _, stuck := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := setup(t)
			core, logs := observer.New(zap.WarnLevel)
			b.relay.log = zap.New(core)
			b.start()
			b.commit(row{"1", "a", "one"})
			b.awaitRecords(1)
			b.stop(nil)
			if !stuck {
				b.kafka.ack(0)
			}
			err := b.result()
			explained := logs.FilterField(zap.Duration("drain_timeout", b.relay.opt.DrainTimeout)).FilterField(zap.Int64("events", 1)).Len() == 1
			if explained != stuck || errors.Is(err, ErrDrainIncomplete) != stuck {
				t.Errorf("stuck is %t: got %v, and the log has %v", stuck, err, logs.All())
			}
		})
	}
}

func TestSecondSignalEndsADrainThatIsStuck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		b.commit(row{"1", "a", "never acked"})
		b.awaitRecords(1)
		b.stop(nil)
		b.await("draining", func() bool { return b.relay.Snapshot().State == health.Draining })
		b.kill()
		if err := b.result(); !errors.Is(err, ErrDrainIncomplete) {
			t.Errorf("got %v, want ErrDrainIncomplete", err)
		}
		if b.confirmed() != 100 {
			t.Errorf("confirmed %v", b.confirmed())
		}
	})
}

func TestBrokenPublicationStopsConfirming(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		b.commit(row{"1", "a", "one"})
		b.awaitRecords(1)
		b.monitor.Broken(&problem.Error{Kind: catalog.ErrPublication, Text: "publication gone", Fix: problem.Plain("decide")})
		b.await("holding", func() bool { return b.relay.Snapshot().State == health.Holding })
		b.kafka.ack(0)
		s := b.relay.Snapshot()
		if s.Reason != health.Publication || s.Detail != "publication gone" || s.Hint.String() != "decide" {
			t.Errorf("snapshot: reason %q, detail %q, hint %q", s.Reason, s.Detail, s.Hint)
		}
		if b.confirmed() != 100 {
			t.Errorf("confirmed %v", b.confirmed())
		}
	})
}

func TestSlotInUseWaitsAndTakesOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.kafka.auto = true
		b.openErr = &problem.Error{Kind: catalog.ErrInUse, Text: `slot "walpost" is active for PID 42`}
		b.start()
		b.await("waiting", func() bool { return b.relay.Snapshot().State == health.WaitingForSlot })
		if s := b.relay.Snapshot(); s.Ready || !strings.Contains(s.Detail, "PID 42") {
			t.Errorf("ready %v, detail %q", s.Ready, s.Detail)
		}
		b.refuse(nil)
		_, end := b.commit(row{"1", "a", "one"})
		b.awaitConfirmed(end)
	})
}

func TestPartitionsAreResolvedToTheirRoot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.kafka.auto = true
		b.monitor.roots = map[uint32]string{20001: "outbox_events", 20002: "somebody_elses", 20004: "outbox_events_detached"}
		b.monitor.former = map[uint32]bool{20004: true}
		b.tables.Tables = []catalog.PublishedTable{{Table: catalog.Table{Schema: "public", Name: "outbox_events"}, OID: 20000, Partitioned: true}}
		b.start()
		b.raw(beginMessage(500))
		b.raw(relation(20001, "outbox_events_p1"))
		b.raw(insert(20001, row{"1", "a", "leaf"}))
		b.raw(relation(20002, "noise"))
		b.raw(insert(20002, row{"2", "a", "foreign"}))
		b.raw(relation(20003, "outbox_events_dropped"))
		b.raw(insert(20003, row{"3", "a", "dropped leaf"}))
		b.raw(relation(20004, "outbox_events_detached"))
		b.raw(insert(20004, row{"4", "a", "detached leaf"}))
		b.raw(commitMessage(500, 508))
		b.awaitConfirmed(508)
		if got := b.kafka.values(); !slices.Equal(got, []string{"leaf", "dropped leaf", "detached leaf"}) {
			t.Errorf("submitted %q", got)
		}
		if n := b.relay.Snapshot().Ignored["other_table"]; n != 1 {
			t.Errorf("ignored %d rows of other tables, want 1", n)
		}
	})
}

func TestSnapshotShowsTheSinksPoison(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		commit, _ := b.commit(row{"1", "a", "one"})
		b.awaitRecords(1)
		record := b.kafka.records[0]
		record.Headers = []sink.Header{{Name: "id", Value: []byte("1")}}
		hold := sink.Hold{Topic: "t", Partition: 3, Class: sink.Poison, Reason: "MESSAGE_TOO_LARGE", Since: time.Now(), Poison: &record}
		b.kafka.updateStatus(func(status *sink.Status) { *status = sink.Status{HoldCount: 1, Holds: []sink.Hold{hold}} })
		s := b.relay.Snapshot()
		if s.State != health.Holding || s.Reason != health.Poison || s.Ready || s.Poison == nil {
			t.Fatalf("state %s, reason %q, ready %v, poison %v", s.State, s.Reason, s.Ready, s.Poison)
		}
		p := *s.Poison
		if p.EventID != "1" || p.Table != "public.outbox_events" || p.CommitLSN != commit || p.Topic != "t" || p.Partition != 3 {
			t.Errorf("poison %+v", p)
		}
	})
}

// TestDrainTimeoutEndsAPumpThatWaitsForRoom: the sink takes no more records and
// acks none.
func TestDrainTimeoutEndsAPumpThatWaitsForRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.relay.opt.DrainTimeout = time.Millisecond
		b.kafka.full = make(chan struct{})
		b.start()
		b.commit(row{"1", "a", "one"}, row{"2", "a", "two"})
		b.awaitRecords(1)
		b.stop(nil)
		if err := b.result(); !errors.Is(err, ErrDrainIncomplete) {
			t.Errorf("got %v, want ErrDrainIncomplete", err)
		}
	})
}

// TestReconnectSealsTheRightTransaction: what the server sends again ends before
// the transaction that was received in part.
func TestReconnectSealsTheRightTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		b.commit(row{"1", "a", "one"})
		finish := b.begin(row{"2", "a", "two"})
		b.awaitRecords(2)
		b.cut()
		b.await("second session", func() bool { return b.sessions() == 2 })
		finish()
		b.mu.Lock()
		end := b.lsn
		b.mu.Unlock()
		b.kafka.ack(0)
		b.kafka.ack(1)
		b.awaitConfirmed(end)
	})
}

// TestLostStreamInAPartIsNotACleanStop: the rest of the transaction never came.
func TestLostStreamInAPartIsNotACleanStop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.kafka.auto = true
		b.start()
		b.begin(row{"1", "a", "one"})
		b.awaitRecords(1)
		b.stop(nil)
		b.await("draining", func() bool { return b.relay.Snapshot().State == health.Draining })
		b.cut()
		if err := b.result(); !errors.Is(err, ErrDrainIncomplete) {
			t.Errorf("got %v, want ErrDrainIncomplete", err)
		}
	})
}

// TestReconnectBeginsWithTheNewestTransaction: what is in flight is not asked for
// again, but for the newest transaction, with which the server shows that its WAL is
// the one that was read.
func TestReconnectBeginsWithTheNewestTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		_, first := b.commit(row{"1", "a", "one"})
		b.awaitRecords(1)
		b.kafka.ack(0)
		b.awaitConfirmed(first)
		b.commit(row{"2", "a", "two"})
		b.begin(row{"3", "a", "three"})
		b.awaitRecords(3)
		b.mu.Lock()
		commit := b.lsn - 8 // of what was received in part
		b.mu.Unlock()
		b.cut()
		b.await("a second session that begins at "+commit.String(), func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.opened == 2 && b.begun == commit
		})
	})
}
