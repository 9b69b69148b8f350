package relay

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// messages is a Translator that publishes logical messages.
type messages struct{ route.Translator }

func (messages) Message(c *decoder.Change, rec *sink.Record) (bool, error) {
	rec.Topic, rec.Key, rec.Headers = "messages", nil, nil
	rec.Value = append(rec.Value[:0], c.Message.Content...)
	return true, nil
}

// logical is what pg_logical_emit_message(false, …) writes.
func logical(lsn pglogrepl.LSN, content string) []byte {
	b := binary.BigEndian.AppendUint64([]byte{'M', 0}, uint64(lsn))
	b = append(b, "outbox\x00"...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(content)))
	return append(b, content...)
}

// message appends a message outside a transaction, and gives its position.
func (s *server) message(content string) pglogrepl.LSN {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lsn += 10
	s.add(s.lsn, logical(s.lsn, content))
	s.notify()
	return s.lsn
}

// TestSoftStopTakesNoMessageIn: a message outside a transaction has no Begin, and
// must end intake all the same.
func TestSoftStopTakesNoMessageIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.relay.opt.Translator = messages{b.relay.opt.Translator}
		b.start()
		b.message("before")
		_, end := b.commit(row{"1", "a", "one"})
		b.awaitRecords(2)
		b.stop(nil)
		b.await("draining", func() bool { return b.relay.Snapshot().State == health.Draining })
		seen := b.relay.current().pump.turns.Load()
		late := b.message("after")
		b.keepalive(0)
		b.await("the message", func() bool { return b.relay.current().pump.turns.Load() >= seen+2 })
		b.kafka.ack(0)
		b.kafka.ack(1)
		if err := b.result(); err != nil {
			t.Errorf("stop: %v", err)
		}
		if got := b.kafka.values(); !slices.Equal(got, []string{"before", "one"}) {
			t.Errorf("submitted %q", got)
		}
		if got := b.confirmed(); got != end || got >= late {
			t.Errorf("confirmed %v, want %v and not the message at %v", got, end, late)
		}
	})
}

// TestNoReleaseAfterTheDrain: a release that has read its events before the stop does not begin once the drain has found nothing pending.
// Nothing would wait for it, and the stop would fail.
func TestNoReleaseAfterTheDrain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		b.await("the stream", b.relay.confirmer.OnProvenStream)
		stream, _ := b.relay.confirmer.Current()
		if !b.relay.drain(t.Context(), b.relay.current(), stream.(Stream)) {
			t.Fatal("nothing is pending, and the drain is not complete")
		}
		if _, ok := (quarantineTerm{b.relay.current()}).BeginRelease(1); ok {
			t.Fatalf("a release begins, and the stop says: %v", b.relay.current().undelivered())
		}
		b.stop(nil)
		if err := b.result(); err != nil {
			t.Errorf("stop: %v", err)
		}
	})
}

// TestDrainWaitsForTheMessageUnderWay: one that was taken in before the stop is
// delivered before the end.
func TestDrainWaitsForTheMessageUnderWay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.relay.opt.Translator = messages{b.relay.opt.Translator}
		b.kafka.full = make(chan struct{}) // the second record waits
		b.start()
		b.message("one")
		b.awaitRecords(1)
		at := b.message("two")
		b.await("the second message", func() bool {
			return b.relay.current().pump.inTransaction.Load() && b.relay.current().pump.wait.isBlocked()
		})
		b.kafka.ack(0)
		b.stop(nil)
		b.await("draining", func() bool { return b.relay.Snapshot().State == health.Draining })
		close(b.kafka.full)
		b.awaitRecords(2)
		b.kafka.ack(1)
		if err := b.result(); err != nil {
			t.Errorf("stop: %v", err)
		}
		if got := b.confirmed(); got != at {
			t.Errorf("confirmed %v, want the second message's %v", got, at)
		}
	})
}

// silent is a Translator that asks a catalog without an answer.
type silent struct {
	route.Translator
	asked chan struct{}
}

func (s silent) Compile(ctx context.Context, _ *decoder.Relation, _ int) (route.Plan, error) {
	close(s.asked)
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

// TestI3StopWhileATableIsLookedUp: the relay does not know yet whether the table was one of the outbox. Its rows are not
// passed over, and come again.
func TestI3StopWhileATableIsLookedUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		s := silent{b.relay.opt.Translator, make(chan struct{})}
		b.relay.opt.Translator = s
		b.tables.Tables = append(b.tables.Tables, catalog.PublishedTable{Partitioned: true}) // rows of partitions come under their own names
		b.start()
		b.raw(beginMessage(500))
		b.raw(relation(20003, "outbox_events_detached"))
		b.raw(insert(20003, row{"1", "a", "one"}))
		b.raw(commitMessage(500, 508))
		<-s.asked
		if !b.relay.current().pump.wait.isBlocked() {
			t.Error("the pump does not say that it waits")
		}
		b.stop(nil)
		if err := b.result(); err != nil {
			t.Errorf("stop: %v", err)
		}
		if at := b.confirmed(); at != 100 {
			t.Errorf("confirmed %s, and the row is at 0/1F4", at)
		}
	})
}

// sizes notes what is told of transactions.
type sizes struct {
	noMetrics
	mu   sync.Mutex
	seen []int
}

func (s *sizes) TransactionEvents(n int) {
	s.mu.Lock()
	s.seen = append(s.seen, n)
	s.mu.Unlock()
}

func deletion(oid uint32) []byte {
	b := binary.BigEndian.AppendUint32([]byte{'D'}, oid)
	b = append(b, 'K')
	b = binary.BigEndian.AppendUint16(b, uint16(len(columns)))
	for range columns {
		b = append(b, 'n')
	}
	return b
}

// TestTransactionEventsAreTheSubmittedOnes: an outbox row that is deleted in the
// transaction that wrote it counts once, also when the connection broke in the
// middle.
func TestTransactionEventsAreTheSubmittedOnes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		metrics := &sizes{}
		b.relay.opt.Metrics = metrics
		b.kafka.auto = true
		b.start()
		const commit, end = 500, 508
		b.mu.Lock()
		for _, data := range [][]byte{
			beginMessage(commit), relationMessage(),
			insertMessage(row{"1", "a", "one"}), deletion(relationOID),
			insertMessage(row{"2", "a", "two"}), deletion(relationOID),
		} {
			b.add(end, data)
		}
		b.lsn = end
		b.notify()
		b.mu.Unlock()
		b.awaitRecords(2)
		b.cut()
		b.await("second session", func() bool { return b.sessions() == 2 })
		b.mu.Lock()
		b.add(end, insertMessage(row{"3", "a", "three"}))
		b.add(end, commitMessage(commit, end))
		b.notify()
		b.mu.Unlock()
		b.awaitConfirmed(end)
		_, last := b.commit(row{"4", "a", "four"})
		b.awaitConfirmed(last)
		metrics.mu.Lock()
		defer metrics.mu.Unlock()
		if !slices.Equal(metrics.seen, []int{3, 1}) {
			t.Errorf("transactions of %d events, want 3 and 1", metrics.seen)
		}
	})
}

// TestRecordsKnowTheirCommit: the sink tells with it which record of another tool is a copy.
func TestRecordsKnowTheirCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		b.commit(row{"1", "a", "one"})
		b.awaitRecords(1)
		b.kafka.mu.Lock()
		defer b.kafka.mu.Unlock()
		if b.kafka.records[0].Committed.IsZero() {
			t.Error("a record without the time of its commit")
		}
	})
}

// TestI7AlteredTables: a role that may alter a published table can make the server describe it again and again.
func TestI7AlteredTables(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.monitor.roots = map[uint32]string{7: "other"}
	p := b.relay.current().pump
	p.beginSession(slot.History{}, &catalog.Published{}, false)
	take := func(data []byte) {
		t.Helper()
		c, err := b.relay.current().pump.decoder.Decode(500, data)
		if err == nil {
			err = p.handleChange(t.Context(), t.Context(), c)
		}
		must.OK(t, err)
	}
	take(beginMessage(500))
	for n := range 10 {
		take(relation(7, fmt.Sprint("other_", n)))
		take(insert(7, row{"1", "a", "one"}))
	}
	if len(p.plans.byRelation) != 1 {
		t.Errorf("%d forms of one table are kept", len(p.plans.byRelation))
	}
}
