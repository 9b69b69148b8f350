package relay

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// refilling is a store whose gap an operator wants filled.
type refilling struct{ *left }

func (l refilling) Refilled(context.Context, []checkpoint.Gap, checkpoint.Backfill) error {
	return l.close()
}
func (l refilling) RefillFailed(context.Context, []checkpoint.Gap, checkpoint.Backfill) error {
	return l.close()
}

func (l refilling) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gaps = nil
	return nil
}

// noRows is a table without rows.
type noRows struct{ history slot.History }

func (n noRows) Tables() []*catalog.Definition { return nil }
func (n noRows) Taken() time.Time              { return time.Now() }
func (n noRows) Rows(context.Context, *catalog.Definition, func([][]byte, *tablescan.Long) error) error {
	return nil
}
func (n noRows) Start() pglogrepl.LSN                      { return n.history.LSN }
func (n noRows) History() slot.History                     { return n.history }
func (n noRows) Close(context.Context)                     {}
func (n noRows) Refused(backfill.Selection) *problem.Error { return nil }

func (n noRows) Beyond() string                            { return "" }
func (n noRows) Emptied(backfill.Selection) *problem.Error { return nil }
func (n noRows) Replaced(context.Context, string, []*catalog.Definition) ([]catalog.Table, error) {
	return nil, nil
}
func (n noRows) Unread(context.Context) ([]catalog.Table, error) { return nil, nil }
func (n noRows) Above(context.Context, string) (string, error)   { return "", nil }
func (n noRows) Written(context.Context, string, string, bool) (written, known bool, err error) {
	return false, true, nil
}

func (noRows) Anchor(context.Context, *catalog.Definition, map[string]string) (tablescan.Anchor, error) {
	return tablescan.Anchor{}, nil
}

func (noRows) Narrow(context.Context, *catalog.Definition, tablescan.Narrowing) (tablescan.Narrowed, error) {
	return tablescan.ByID, nil
}

func (noRows) TimeColumn(context.Context, *catalog.Definition) (tablescan.TimeColumn, error) {
	return tablescan.TimeColumn{Index: -1}, nil
}

func (noRows) Survey(context.Context, *catalog.Definition) (backfill.Survey, error) {
	return backfill.Survey{Topics: map[string]bool{"t": true, "other": true}}, nil
}

// source gives snapshots of small tables.
type source func() backfill.Rows

func (s source) Open(context.Context, backfill.Plan, time.Duration) (backfill.Rows, error) {
	return s(), nil
}
func (source) Small(context.Context, backfill.Selection) (bool, error)           { return true, nil }
func (source) GrowingColumn(context.Context, string) (string, error)             { return "", nil }
func (source) AwaitOlder(context.Context, string, time.Duration) (string, error) { return "", nil }

// oneRow is a table with a row.
type oneRow struct {
	noRows
	t     *testing.T
	relay *Relay
}

func (oneRow) Tables() []*catalog.Definition {
	def := &catalog.Definition{Table: catalog.Table{Schema: "public", Name: "outbox_events"}, OID: relationOID}
	for _, name := range columns {
		def.Columns = append(def.Columns, catalog.Column{Name: name, TypeOID: 25})
	}
	return []*catalog.Definition{def}
}

func (o oneRow) Rows(_ context.Context, _ *catalog.Definition, each func([][]byte, *tablescan.Long) error) error {
	if o.relay.current().pump.wait.Load() == nil {
		o.t.Error("the relay counts as dead when Kafka does not take the rows for long")
	}
	return each([][]byte{[]byte("2"), []byte("order"), []byte("a"), []byte("Created"), []byte("missing")}, nil)
}

// TestStopDuringARefill: Kafka does not answer, and the relay waits for it no more.
func TestStopDuringARefill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		b := withLeft(t, l)
		b.useRows(func() backfill.Rows {
			return oneRow{noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: b.confirmed()}}, t, b.relay}
		})
		b.start()
		_, end := b.commit(row{id: "1", aggregate: "a"})
		b.awaitConfirmed(end)
		b.kafka.mu.Lock()
		b.kafka.auto = false
		b.kafka.mu.Unlock()
		l.mu.Lock()
		l.gaps = []checkpoint.Gap{{ID: 1, From: end, To: end + 1, Reason: checkpoint.PublicationChanged, Requested: true}}
		l.mu.Unlock()
		b.awaitRecords(2)
		b.kill()
		if err := b.result(); !errors.Is(err, ErrDrainIncomplete) {
			t.Errorf("the relay ended with %v", err)
		}
	})
}

// TestBackfilledRowHasNoCommitTime checks that a row from the table does not get the commit time of the last
// streamed event. The sink would ignore older copies of it, as in a mirrored topic, and publish it again.
func TestBackfilledRowHasNoCommitTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		b := withLeft(t, l)
		b.useStore(refilling{l})
		b.useRows(func() backfill.Rows {
			return oneRow{noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: b.confirmed()}}, t, b.relay}
		})
		b.start()
		_, end := b.commit(row{"1", "a", "streamed"})
		b.awaitConfirmed(end)
		l.mu.Lock()
		l.gaps = []checkpoint.Gap{{ID: 1, To: end, Reason: checkpoint.AnotherKafka, Requested: true}}
		l.mu.Unlock()
		b.awaitRecords(2)
		b.kafka.mu.Lock()
		defer b.kafka.mu.Unlock()
		if r := b.kafka.records[1]; string(r.Value) != "missing" || !r.Committed.IsZero() {
			t.Errorf("record %q has the commit time %s", r.Value, r.Committed)
		}
	})
}

// TestStreamGoesOnAfterARefill: the publication lacked the table for a while. The slot's position is older than
// what is published. Events from before the gap do not come again after those of the gap.
func TestStreamGoesOnAfterARefill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		b := withLeft(t, l)
		b.useStore(refilling{l})
		b.useRows(func() backfill.Rows {
			return noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: b.confirmed()}}
		})
		open := b.relay.opt.Source.Open
		b.relay.opt.Source.Open = func(ctx context.Context, begin slot.Begin, expected *catalog.Published, consumer streaming.Consumer) (Stream, error) {
			b.mu.Lock()
			b.slotAt = 100 // the server keeps what is confirmed when it likes
			b.mu.Unlock()
			return open(ctx, begin, expected, consumer)
		}
		b.start()
		b.commit(row{id: "1", aggregate: "a"})
		last, end := b.commit(row{id: "2", aggregate: "a"})
		b.awaitRecords(2)
		b.awaitConfirmed(end)
		l.mu.Lock()
		l.gaps = []checkpoint.Gap{{ID: 1, From: end, To: end + 1, Reason: checkpoint.PublicationChanged, Requested: true}}
		l.mu.Unlock()
		b.await("another session", func() bool { return b.sessions() >= 2 })
		b.commit(row{id: "3", aggregate: "a"})
		b.awaitRecords(3)
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.begun < last {
			t.Errorf("the session after the refill begins at %s, before %s which is published", b.begun, last)
		}
	})
}

// TestRefillWaitsForKafka: the server cannot decode rows that a gap has. These come from the table when Kafka has all older
// events, and until then Kafka is the reason. Where one of them waits for room in quarantine, the stream goes on: without it
// nothing makes room.
func TestRefillWaitsForKafka(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		gap := changedIn(400, 600)
		gap.ID, gap.Requested = 1, true
		l := &left{loaded: leftAt(100), claimed: leftAt(100), gaps: []checkpoint.Gap{gap}}
		b := withLeft(t, l)
		b.kafka.auto = false
		b.kafka.status.Holds = []sink.Hold{{Topic: "t", Class: sink.Permanent, Reason: "UNKNOWN_TOPIC_OR_PARTITION"}}
		b.useStore(refilling{l})
		var refilled atomic.Bool
		b.useRows(func() backfill.Rows {
			refilled.Store(true)
			return noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: 600}}
		})
		b.relay.opt.Quarantine = quarantine.Options{Store: empty{}, Off: true}
		b.start()
		b.commit(row{"1", "a", "before"})
		b.awaitRecords(1)
		b.await("the gap", func() bool { return len(b.relay.gaps.Open()) > 0 })
		fail := func(err error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.fault = err
			b.notify()
		}
		fail(&problem.Error{Kind: catalog.ErrPublication, Text: "no publication", Err: &catalog.Cause{At: 500}})
		b.await("the end of the session", func() bool { return b.relay.current().taken.Load() == 600 })
		fail(nil)
		b.await("Kafka as the reason", func() bool { return b.relay.Snapshot().Reason == health.TopicMissing })
		if n := b.sessions(); n != 1 {
			t.Errorf("%d sessions before the gap is filled", n)
		}
		b.setQuarantineFull(true)
		b.commitAt(650, row{"2", "a", "behind"})
		b.awaitRecords(2)
		if refilled.Load() {
			t.Error("the gap is filled while an event is in flight")
		}
		b.setQuarantineFull(false)
		b.kafka.ack(0)
		b.kafka.ack(1)
		b.await("the refill", refilled.Load)
	})
}

// TestBackfillAfterASwapWithASlowStart checks that a backfill runs when it has interrupted a term's start. With a
// replaced table, only a session shows that the stream has nothing older.
func TestBackfillAfterASwapWithASlowStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		stored := leftAt(100)
		stored.Tables = []string{"1 public.outbox_events"}
		stored.Gaps = []checkpoint.Gap{{ID: 1, From: 50, To: 100, Entries: stored.Tables, Reason: checkpoint.SlotMissing, Requested: true}}
		l := &left{loaded: stored, claimed: stored, gaps: stored.Gaps}
		l.recovering = func(ctx context.Context) error { return retry.Wait(ctx, 5*time.Second) }
		b := withLeft(t, l)
		b.useStore(refilling{l})
		var opened atomic.Bool
		b.useRows(func() backfill.Rows {
			opened.Store(true)
			return noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: 100}}
		})
		b.tables.Tables = []catalog.PublishedTable{{Table: catalog.Table{Schema: "public", Name: "outbox_events"}, OID: 2}}
		b.start()
		b.await("the backfill", opened.Load)
	})
}

// TestStreamsAfterARestoreBeforeASwap: a new table had taken the place of the outbox. Then the database is restored to a time before
// that, and it has a gap that an operator wants filled. The relay takes the new table for the one of now until it streams.
func TestStreamsAfterARestoreBeforeASwap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		b := withLeft(t, l)
		b.useRows(func() backfill.Rows {
			return noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: b.confirmed()}}
		})
		l.loaded.Tables = []string{"1 public.outbox_events"}
		l.claimed.Tables = l.loaded.Tables
		b.tables.Tables = []catalog.PublishedTable{{Table: catalog.Table{Schema: "public", Name: "outbox_events"}, OID: 2}}
		b.start()
		_, end := b.commit(row{"1", "a", "new"})
		b.awaitConfirmed(end)
		restored := leftAt(100)
		restored.Tables, restored.Gaps = l.loaded.Tables, []checkpoint.Gap{{ID: 1, From: 50, To: 5000, Entries: l.loaded.Tables, Reason: checkpoint.SlotMissing, Requested: true}}
		l.mu.Lock()
		l.loaded, l.claimed, l.gaps = restored, restored, restored.Gaps
		l.mu.Unlock()
		b.cut()
		_, end = b.commit(row{"2", "a", "restored"})
		b.awaitConfirmed(end)
		if n := b.sessions(); n > 4 {
			t.Errorf("%d sessions", n)
		}
	})
}

// besides is a store that knows other slots.
type besides struct {
	refilling
	slots []checkpoint.OtherSlot
}

func (b besides) OtherSlots(context.Context, string) ([]checkpoint.OtherSlot, error) {
	return b.slots, nil
}

// otherTopic is a Kafka in which another slot has written the topic "other", and this one has written t.
type otherTopic struct{ leftKafka }

func (o otherTopic) OffsetsSince(_ context.Context, since dedup.Since) (map[sink.Partition]int64, error) {
	found := make(map[sink.Partition]int64)
	for _, name := range []string{"t", "other", "of another program"} {
		if since.Topics(name) {
			found[sink.Partition{Topic: name}] = 0
		}
	}
	return found, nil
}

// TestTableFromAnotherSlot: a table is new in the configuration, and a relay of another slot has published its rows. They count as
// published by their content, in each topic to which they belong.
func TestTableFromAnotherSlot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100, 0), claimed: leftAt(100, 0)}
		l.claimed.Producers = []checkpoint.Producer{{ID: 7}}
		b := withLeft(t, l)
		store := besides{refilling{l}, []checkpoint.OtherSlot{{Slot: "b"}}}
		b.useKafka(otherTopic{leftKafka{l}})
		b.useStore(store)
		b.relay.opt.Topics = func(string) bool { return true } // the router can name them all
		b.useRows(func() backfill.Rows {
			return oneRow{noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: 100}}, t, b.relay}
		})
		plans := make(chan map[sink.Partition]bool, 9)
		l.recovering = func(context.Context) error {
			plans <- l.plan.Inherited
			return nil
		}
		l.gaps = []checkpoint.Gap{{
			ID: 1, From: 50, To: 100, Reason: checkpoint.PublicationChanged, Requested: true, Asked: true, Tables: []string{"public.outbox_events"},
			Entries: []string{"16384 public.outbox_events"}, Offsets: map[checkpoint.Partition]int64{{Topic: "t"}: 0},
		}}
		b.start()
		for range 2 {
			if got := <-plans; len(got) > 0 {
				if want := (map[sink.Partition]bool{{Topic: "t"}: true, {Topic: "other"}: true}); !maps.Equal(got, want) {
					t.Errorf("events of all producers count in %v, want %v", got, want)
				}
				return
			}
		}
		t.Error("only events of this slot count")
	})
}

// TestI2OnlyOwnReplacementsDelayAGap has a table a that was recreated, and a new table b.
func TestI2OnlyOwnReplacementsDelayAGap(t *testing.T) {
	t.Parallel()
	known := []string{"1 public.a", "2 public.a", "3 public.b"}
	now := &catalog.Published{Tables: []catalog.PublishedTable{
		{Table: catalog.Table{Schema: "public", Name: "a"}, OID: 2}, {Table: catalog.Table{Schema: "public", Name: "b"}, OID: 3},
	}}
	for name, tt := range map[string]struct {
		gap     checkpoint.Gap
		next    uint32
		follows bool
	}{
		"gap of b":                         {checkpoint.Gap{Only: true, Entries: known[2:]}, 0, false},
		"gap of a, at a row of b":          {checkpoint.Gap{Only: true, Entries: known[1:2]}, 3, true},
		"gap of a, at its first row":       {checkpoint.Gap{Only: true, Entries: known[1:2]}, 2, false},
		"gap of all, replaced before":      {checkpoint.Gap{Entries: known[1:]}, 0, false},
		"gap of all, replaced during that": {checkpoint.Gap{Entries: known[:1]}, 0, false}, // only a is postponed
	} {
		if got := followsReplaced(tt.gap, known, now, tt.next); got != tt.follows {
			t.Errorf("%s: got %t", name, got)
		}
	}
	onlyA := &catalog.Published{Tables: now.Tables[:1]}
	if !followsReplaced(checkpoint.Gap{Entries: known[:1]}, known, onlyA, 0) || followsReplaced(checkpoint.Gap{Entries: known[1:]}, known, onlyA, 0) {
		t.Error("a gap of the only table must wait exactly if that table was replaced during the gap")
	}
}

// TestBackfillFinishedByAnotherReplica closes the gap between the plan and the lock of a backfill.
// Running it anyway would fence the replica that has closed it.
func TestBackfillFinishedByAnotherReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		b := withLeft(t, l)
		b.useStore(refilling{l})
		closed := make(chan error, 1)
		b.useRows(func() backfill.Rows {
			closed <- refilling{l}.close()
			return oneRow{noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: b.confirmed()}}, t, b.relay}
		})
		b.start()
		_, end := b.commit(row{"1", "a", "first"})
		b.awaitConfirmed(end)
		l.mu.Lock()
		l.gaps = []checkpoint.Gap{{ID: 1, To: end, Reason: checkpoint.AnotherKafka, Requested: true}}
		l.mu.Unlock()
		<-closed
		_, end = b.commit(row{"3", "a", "second"})
		b.awaitConfirmed(end)
		b.kafka.mu.Lock()
		defer b.kafka.mu.Unlock()
		if len(b.kafka.records) != 2 {
			t.Errorf("got %d records, want only the 2 of the stream", len(b.kafka.records))
		}
	})
}
