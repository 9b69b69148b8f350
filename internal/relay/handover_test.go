package relay

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// busyStore commits an event before the relay's last write to the database.
type busyStore struct {
	*left
	server *server
}

func (s busyStore) WrittenUpTo(context.Context) (pglogrepl.LSN, error) {
	s.server.commit(row{"2", "a", "for the next relay"})
	return math.MaxUint32, nil
}

func TestStopUnderWritesReleasesTheSlotAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		b.useStore(busyStore{l, b.server})
		b.start()
		_, end := b.commit(row{"1", "a", "one"})
		b.awaitConfirmed(end)

		began := time.Now()
		b.stop(errStopped)
		must.OK(t, b.result())
		if took := time.Since(began); took > 10*time.Millisecond {
			t.Errorf("the stop took %v of virtual time", took)
		}
		if b.confirmed() != end || len(b.kafka.values()) != 1 {
			t.Errorf("confirmed %v and published %q, want %v and the first event", b.confirmed(), b.kafka.values(), end)
		}
	})
}

func TestStandbyWatchesOnlyAStreamingRelay(t *testing.T) {
	t.Parallel()
	const untilFree = 100 * time.Millisecond
	for name, test := range map[string]struct {
		held     *problem.Error
		sessions int // when the watch has returned
	}{
		"streaming relay":     {&problem.Error{Kind: catalog.ErrInUse, Err: &catalog.Cause{SQLState: pgerrcode.ObjectInUse}}, 1},
		"relay in a backfill": {&problem.Error{Kind: catalog.ErrInUse}, 0},
		"another program":     {&problem.Error{Kind: slot.ErrStranger, Err: &catalog.Cause{SQLState: pgerrcode.ObjectInUse}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := setup(t)
				b.refuse(test.held)
				b.relay.opt.Source.WatchHolder = func(context.Context) { time.Sleep(untilFree) }
				b.start()
				synctest.Wait()
				before := b.sessions()
				b.refuse(nil)
				time.Sleep(2 * untilFree)
				if got := b.sessions() - before; got != test.sessions {
					t.Errorf("%d sessions, want %d", got, test.sessions)
				}
			})
		})
	}
}

// TestI9YieldLeavesThePublicationToTheHolder changes the publication beside a relay that has lost the slot. That relay
// records the gap only when it has the slot again, and only if the holder has not accounted for the change.
func TestI9YieldLeavesThePublicationToTheHolder(t *testing.T) {
	t.Parallel()
	before := catalog.Published{Publication: catalog.Publication{Name: "p", OID: 1}, Tables: []catalog.PublishedTable{publishedTable(relationOID, "outbox_events")}}
	after := before
	after.OID = 2
	for name, test := range map[string]struct {
		fingerprint string // in the checkpoint that the holder leaves
		gaps        int
	}{
		"the holder has seen the change": {after.Mark(), 0},
		"the holder has missed it":       {before.Mark(), 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &left{loaded: leftAt(100), claimed: leftAt(100)}
				b := withLeft(t, l)
				b.tables = before
				b.start()
				synctest.Wait()
				b.refuse(&problem.Error{Kind: catalog.ErrInUse})
				b.cut()
				b.await("a standby", b.relay.WaitsForSlot)
				synctest.Wait()

				b.monitor.Changed(slot.PublicationChange{Err: catalog.ErrPublication, After: 100, Now: &after})
				b.monitor.Broken(catalog.ErrPublication)
				if s := b.relay.Snapshot(); len(s.Gaps) > 0 || s.Publication != "" {
					t.Errorf("the standby has the gaps %+v and the fingerprint %q", s.Gaps, s.Publication)
				}

				l.mu.Lock()
				l.loaded.Publication = test.fingerprint
				l.mu.Unlock()
				b.mu.Lock()
				b.tables = after
				b.mu.Unlock()
				b.refuse(nil)
				b.commit(row{"1", "a", "after the takeover"})
				b.awaitRecords(1)
				if gaps := b.relay.gaps.Open(); len(gaps) != test.gaps {
					t.Errorf("got the gaps %+v, want %d", gaps, test.gaps)
				}
			})
		})
	}
}

// TestI9ChangeBeforeTheYield lets the monitor report a change before the relay notices that another instance has
// claimed the checkpoint, as after a freeze. The checkpoint decides whether that change is a gap.
func TestI9ChangeBeforeTheYield(t *testing.T) {
	t.Parallel()
	before := catalog.Published{Publication: catalog.Publication{Name: "p", OID: 1}, Tables: []catalog.PublishedTable{publishedTable(relationOID, "outbox_events")}}
	after := before
	after.OID = 2
	for name, test := range map[string]struct {
		owner, fingerprint string // of the checkpoint
		gaps               int
	}{
		"the successor has seen the change": {"another", after.Mark(), 0},
		"the successor has missed it":       {"another", before.Mark(), 1},
		"there is no successor":             {"me", after.Mark(), 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &left{loaded: leftAt(100)}
				b := withLeft(t, l)
				store := sharedStore{refilling{l}}
				b.relay.opt.Instance = "me"
				b.useStore(store)
				b.tables = before
				b.start()
				synctest.Wait()

				claimed, err := store.ClaimAfter(t.Context(), checkpoint.AnyEpoch, checkpoint.Checkpoint{}, test.owner)
				must.OK(t, err)
				claimed.Publication = test.fingerprint
				b.mu.Lock()
				b.tables = after
				b.mu.Unlock()
				b.monitor.Changed(slot.PublicationChange{Err: catalog.ErrPublication, After: 100, Now: &after})
				time.Sleep(time.Second) // for the next session
				if s := b.relay.Snapshot(); len(s.Gaps) != test.gaps || s.Publication != after.Mark() {
					t.Errorf("got the gaps %+v and the fingerprint %q, want %d and the new one", s.Gaps, s.Publication, test.gaps)
				}
			})
		})
	}
}

// TestI9YieldWithoutACheckpoint checks that a relay keeps watching the publication if it has no checkpoint to compare with later.
func TestI9YieldWithoutACheckpoint(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := withLeft(t, &left{loaded: leftAt(100), claimed: leftAt(100)})
		b.tables = catalog.Published{Publication: catalog.Publication{Name: "p", OID: 1}, Tables: []catalog.PublishedTable{publishedTable(relationOID, "outbox_events")}}
		b.start()
		synctest.Wait()
		b.relay.checkpointer.Disable(checkpoint.ErrNoStore)
		b.refuse(&problem.Error{Kind: catalog.ErrInUse})
		b.cut()
		b.await("a standby", b.relay.WaitsForSlot)
		synctest.Wait()

		b.monitor.Changed(slot.PublicationChange{Err: catalog.ErrPublication, After: 100, Now: &b.tables})
		if gaps := b.relay.gaps.Open(); len(gaps) != 1 {
			t.Errorf("got the gaps %+v, want one", gaps)
		}
	})
}

// sharedStore is a checkpoint that changes its owner and epoch with each claim.
type sharedStore struct{ refilling }

func (s sharedStore) ClaimAfter(_ context.Context, epoch int64, _ checkpoint.Checkpoint, owner string) (*checkpoint.Checkpoint, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch != checkpoint.AnyEpoch && epoch != s.loaded.Epoch {
		return nil, checkpoint.ErrTakenOver
	}
	claimed := *s.loaded
	claimed.Owner = owner
	claimed.Epoch++
	s.loaded = &claimed
	return s.loaded, nil
}

// TestLateClaimLeavesTheCheckpoint lets another instance claim the checkpoint after this relay has read it.
func TestLateClaimLeavesTheCheckpoint(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		read := leftAt(100)
		l := &left{loaded: read}
		b := withLeft(t, l)
		store := sharedStore{refilling{l}}
		b.useStore(store)
		active, err := store.ClaimAfter(t.Context(), read.Epoch, checkpoint.Checkpoint{}, "another")
		must.OK(t, err)
		for range 2 { // the relay must not lose patience and start without the claim
			_, err = b.relay.checkpointer.Take(t.Context(), slot.History{}, "k", read)
			if !errors.Is(err, progress.ErrClaimedBetween) || l.loaded != active {
				t.Fatalf("got %v and the checkpoint %+v, want the other instance's claim to stay", err, l.loaded)
			}
			time.Sleep(progress.Patience)
		}
	})
}

// TestI9SlotMovesBeforeABackfill moves the slot after a relay has left it for a backfill. That proves an operator's
// move only if no other instance has claimed the checkpoint meanwhile.
func TestI9SlotMovesBeforeABackfill(t *testing.T) {
	t.Parallel()
	for name, byInstance := range map[string]bool{"by another instance": true, "by an operator": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &left{loaded: leftAt(100)}
				l.loaded.SavedAt = time.Now()
				b := withLeft(t, l)
				store := sharedStore{refilling{l}}
				b.relay.opt.Instance = "me"
				b.useStore(store)
				moved := make(chan struct{})
				b.useRows(func() backfill.Rows {
					defer close(moved)
					if byInstance {
						_, err := store.ClaimAfter(t.Context(), checkpoint.AnyEpoch, checkpoint.Checkpoint{}, "another")
						must.OK(t, err)
					}
					at := b.keepalive(b.confirmed() + 16)
					b.mu.Lock()
					defer b.mu.Unlock()
					b.slotAt = at
					b.lsn = at
					return noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: at}}
				})
				b.start()
				_, end := b.commit(row{"1", "a", "first"})
				b.awaitConfirmed(end)
				l.mu.Lock()
				l.gaps = []checkpoint.Gap{{ID: 1, To: end, Reason: checkpoint.PublicationChanged, Only: true, Requested: true}}
				l.mu.Unlock()
				<-moved
				b.commit(row{"2", "a", "second"})
				b.awaitRecords(2)
				if found := b.relay.gaps.Any(func(g checkpoint.Gap) bool { return g.Reason == checkpoint.SlotMoved }); found == byInstance {
					t.Errorf("got the gaps %+v", b.relay.gaps.Open())
				}
			})
		})
	}
}

// TestSlotIsKeptForEventsInFlight lets a backfill become due while an event is in flight. A standby that took the
// slot would fence that event.
func TestSlotIsKeptForEventsInFlight(t *testing.T) {
	t.Parallel()
	for name, acked := range map[string]bool{"until Kafka answers": true, "for a limited time": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &left{loaded: leftAt(100), claimed: leftAt(100)}
				b := withLeft(t, l)
				b.kafka.auto = false
				b.start()
				_, end := b.commit(row{"1", "a", "in flight"})
				b.awaitRecords(1)
				synctest.Wait()
				stream, _ := b.relay.confirmer.Current()
				began := time.Now()
				b.relay.restartSession(backfill.ErrDue)
				want := leavePatience
				if acked {
					want = leavePatience / 6
					time.Sleep(want)
					b.kafka.ack(0)
				}
				<-stream.(Stream).Done()
				if kept := time.Since(began); kept != want {
					t.Errorf("the slot was kept for %v of virtual time, want %v", kept, want)
				}
				if saved := b.relay.checkpointer.Durable(); acked && saved != end {
					t.Errorf("the checkpoint is at %v, want %v", saved, end)
				}
			})
		})
	}
}
