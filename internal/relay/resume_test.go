package relay

import (
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// TestI9WhereASessionBegins covers the cases in the comment of decideStart.
func TestI9WhereASessionBegins(t *testing.T) {
	t.Parallel()
	saved := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	stored := func(lsn pglogrepl.LSN) *checkpoint.Checkpoint {
		return &checkpoint.Checkpoint{SystemID: "a", Timeline: 1, LSN: lsn, SavedAt: saved, Owner: "me", PublishedBefore: "700"}
	}
	ahead := func(lsn pglogrepl.LSN, by int64) *checkpoint.Checkpoint {
		c := stored(lsn)
		c.Ahead = &by
		return c
	}
	begun := func(lsn pglogrepl.LSN) *checkpoint.Checkpoint {
		c := stored(0)
		c.Began = lsn
		return c
	}
	streamed := func(last, told pglogrepl.LSN) priorState {
		return priorState{systemID: "a", timeline: 1, last: transaction{commit: last}, maxConfirmed: told, instance: "me", stored: stored(0x200)}
	}
	found := func(at pglogrepl.LSN) slot.Found {
		return slot.Found{
			SystemID: "a", Timeline: 1, WALEnd: 0x9000, Slot: at,
			Ended:  func(int32) (pglogrepl.LSN, bool, error) { return 0x5000, true, nil },
			Unused: func(time.Time) (bool, error) { return false, nil },
		}
	}
	with := func(f slot.Found, change func(*slot.Found)) slot.Found { change(&f); return f }
	unused := func(f *slot.Found) { f.Unused = func(since time.Time) (bool, error) { return since.Equal(saved), nil } }
	promoted := func(f *slot.Found) { f.Timeline = 2 }
	restarted := func(f *slot.Found) {
		f.Started = func(since time.Time) (bool, error) { return since.Equal(saved), nil }
	}
	synced := func(f *slot.Found) { f.Timeline, f.Synced = 2, true }
	for _, tt := range []struct {
		name      string
		before    priorState
		found     slot.Found
		want      sessionStart
		gap       string // its reason
		startOver bool
		foreign   bool
	}{
		{name: "nothing was published before", found: found(0x100), want: sessionStart{from: 0x100}},
		{name: "nothing was published from this slot", before: priorState{stored: stored(0)}, found: found(0x100), want: sessionStart{from: 0x100}},
		{name: "nothing was published, and the slot is the one of init", before: priorState{stored: begun(0x100)}, found: with(found(0x100), unused), want: sessionStart{from: 0x100}},
		{name: "nothing was published, and a relay without rights, or somebody else, has read the slot", before: priorState{stored: begun(0x100)}, found: found(0x200), want: sessionStart{from: 0x200, maybeAdvanced: true}},
		{name: "nothing was published, and the slot was made anew", before: priorState{stored: begun(0x100)}, found: with(found(0x200), unused), want: sessionStart{from: 0x200}, gap: checkpoint.SlotMoved},
		{name: "the checkpoint is newer", before: priorState{stored: stored(0x200)}, found: found(0x100), want: sessionStart{from: 0x200, delivered: true}},
		{name: "the checkpoint is of another server", before: priorState{stored: stored(0xa000)}, found: found(0x100), want: sessionStart{from: 0x100}},
		{name: "the slot is newer, and the one of before", before: priorState{stored: stored(0x100)}, found: found(0x200), want: sessionStart{from: 0x200, maybeAdvanced: true}},
		{name: "the slot was never read from", before: priorState{stored: stored(0x100)}, found: with(found(0x200), unused), want: sessionStart{from: 0x200}, gap: checkpoint.SlotMoved},
		{name: "it looks so after a crash, and a refill reaches up to it", before: priorState{stored: stored(0x100), refilledTo: 0x200}, found: with(found(0x200), unused), want: sessionStart{from: 0x200, maybeAdvanced: true}},
		{name: "the slot was made after a refill", before: priorState{stored: stored(0x100), refilledTo: 0x1f8}, found: with(found(0x200), unused), want: sessionStart{from: 0x200}, gap: checkpoint.SlotMoved},
		{name: "the last relay came to its end, and the slot is there", before: priorState{stored: ahead(0x200, 0)}, found: found(0x200), want: sessionStart{from: 0x200, delivered: true}},
		{name: "the last relay came to its end, and the slot was moved", before: priorState{stored: ahead(0x200, 0)}, found: found(0x201), want: sessionStart{from: 0x201}, gap: checkpoint.SlotMoved},
		{name: "the last relay came to its end, and left the slot behind its checkpoint", before: priorState{stored: ahead(0x200, 0)}, found: with(found(0x2fd), unused), want: sessionStart{from: 0x2fd}},
		{name: "a relay has left the slot, and the server was started since", before: priorState{stored: ahead(0x200, 0)}, found: with(found(0x2fd), restarted), want: sessionStart{from: 0x2fd, maybeAdvanced: true}},
		{name: "a relay has left the slot, and the server lacks its last checkpoint", before: priorState{stored: ahead(0x200, 0x800)}, found: with(found(0x2fd), restarted), want: sessionStart{from: 0x2fd}, gap: checkpoint.SlotMoved},
		{name: "a relay has left the slot, and the next one was killed after its claim", before: priorState{stored: ahead(0x200, 0x800)}, found: found(0x2fd), want: sessionStart{from: 0x2fd}},
		{name: "a relay has left the slot, and the server was promoted since", before: priorState{stored: ahead(0x200, 0)}, found: with(found(0x2fd), synced), want: sessionStart{from: 0x2fd, maybeAdvanced: true}},
		{name: "a relay has left the slot beyond what the standby has replayed", before: priorState{stored: ahead(0x200, 0x80)}, found: with(found(0x50fd), synced), want: sessionStart{from: 0x50fd}, gap: checkpoint.SlotMissing},
		{name: "the last relay was killed, and may have moved the slot", before: priorState{stored: ahead(0x200, 0x80)}, found: found(0x280), want: sessionStart{from: 0x280, maybeAdvanced: true}},
		{name: "the last relay was killed, and cannot have moved it so far", before: priorState{stored: ahead(0x200, 0x80)}, found: found(0x281), want: sessionStart{from: 0x281}, gap: checkpoint.SlotMoved},
		{name: "an older release left it, the slot is too far", before: priorState{stored: stored(0x100)}, found: with(found(0x101+formerAhead), func(f *slot.Found) { f.WALEnd = f.Slot }), want: sessionStart{from: 0x101 + formerAhead}, gap: checkpoint.SlotMoved},
		{name: "promoted, and the claim did not come along", before: priorState{stored: ahead(0x100, 0)}, found: with(found(0x5000), synced), want: sessionStart{from: 0x5000, maybeAdvanced: true}},
		{name: "promoted, the slot came along", before: priorState{stored: stored(0x100)}, found: with(found(0x5000), synced), want: sessionStart{from: 0x5000, maybeAdvanced: true}},
		{name: "promoted, and a copy of the slot is as far as the old relay", before: priorState{stored: ahead(0x100, 0x80)}, found: with(found(0x180), promoted), want: sessionStart{from: 0x180, maybeAdvanced: true}},
		{name: "promoted, and the slot may have been made on the standby", before: priorState{stored: ahead(0x100, 0)}, found: with(found(0x180), promoted), want: sessionStart{from: 0x180}, gap: checkpoint.SlotMissing},
		{name: "promoted, and a relay that read from a standby of the old primary has written the checkpoint", before: priorState{stored: stored(0x6000)}, found: with(found(0x100), promoted), want: sessionStart{from: 0x5000, delivered: true}},
		{name: "promoted, and init has made the slot since", before: priorState{stored: stored(0x6000)}, found: with(found(0x6000), promoted), want: sessionStart{from: 0x6000, delivered: true}},
		{name: "promoted, the slot is younger", before: priorState{stored: stored(0x100)}, found: with(found(0x5001), promoted), want: sessionStart{from: 0x5001}, gap: checkpoint.SlotMissing},
		{name: "the server was restored, and the slot is newer than its checkpoint", before: priorState{maxConfirmed: 0x400, instance: "me", onlyClaim: true, restored: true, stored: stored(0x100)}, found: found(0x101), want: sessionStart{from: 0x101}, gap: checkpoint.SlotMissing},
		{name: "promoted without entries of the quarantine that the slot has passed", before: priorState{maxConfirmed: 0x400, instance: "me", onlyClaim: true, lostAside: 0x140, stored: ahead(0x100, 0x80)}, found: with(found(0x180), promoted), want: sessionStart{from: 0x180}, gap: checkpoint.SlotMissing},
		{name: "the same before anything was published", before: priorState{maxConfirmed: 0x400, instance: "me", onlyClaim: true, lostAside: 0x140, stored: begun(0x100)}, found: with(found(0x180), promoted), want: sessionStart{from: 0x180, maybeAdvanced: true}},
		{name: "the server was restored with its slot", before: priorState{maxConfirmed: 0x400, instance: "me", onlyClaim: true, restored: true, stored: stored(0x100)}, found: found(0x100), want: sessionStart{from: 0x100, delivered: true}},
		{
			name: "an older release left no time", before: priorState{stored: func() *checkpoint.Checkpoint { c := stored(0x100); c.SavedAt = time.Time{}; return c }()},
			found: with(found(0x200), unused), want: sessionStart{from: 0x200},
		},
		{name: "another database cluster", before: priorState{stored: stored(0x100)}, found: with(found(0x200), func(f *slot.Found) { f.SystemID = "b" }), want: sessionStart{from: 0x200}, gap: checkpoint.AnotherCluster},
		{
			name: "upgraded", before: priorState{stored: func() *checkpoint.Checkpoint { c := stored(0x100); c.Original = true; return c }()},
			found: with(found(0x200), func(f *slot.Found) { f.SystemID = "b" }), want: sessionStart{from: 0x200}, gap: checkpoint.Upgraded,
		},
		{name: "reconnected", before: streamed(0x300, 0x400), found: found(0x400), want: sessionStart{from: 0x400, delivered: true}},
		{name: "reconnected after a crash", before: streamed(0x300, 0x400), found: found(0x100), want: sessionStart{from: 0x300, proof: true}},
		{name: "reconnected after a crash, and the checkpoint is newer than the last event", before: streamed(0x150, 0x400), found: found(0x100), want: sessionStart{from: 0x200, delivered: true}},
		{name: "reconnected without an event", before: streamed(0, 0x400), found: found(0x300), want: sessionStart{from: 0x300, delivered: true}},
		{name: "reconnected after a promotion, with the slot", before: streamed(0x300, 0x6000), found: with(found(0x5000), promoted), want: sessionStart{from: 0x5000, delivered: true}},
		{name: "reconnected after a promotion, the slot is younger", before: streamed(0x300, 0x6000), found: with(found(0x5001), promoted), startOver: true},
		{
			name:   "reconnected, and the database lacks what was written to it",
			before: func() priorState { b := streamed(0x300, 0x400); b.stored.WentBack = true; return b }(), found: found(0x400), startOver: true,
		},
		{name: "reconnected, the WAL is shorter", before: streamed(0x9000, 0x9100), found: found(0x100), startOver: true},
		{name: "reconnected, the slot has moved", before: streamed(0x300, 0x400), found: found(0x401), startOver: true},
		{
			name:   "reconnected to a standby that lacked our claim",
			before: func() priorState { b := streamed(0x300, 0x400); b.instance = "new"; return b }(), found: found(0x300), startOver: true,
		},
		{name: "reconnected to another cluster", before: streamed(0x300, 0x400), found: with(found(0x400), func(f *slot.Found) { f.SystemID = "b" }), foreign: true},
		{
			name:   "started over, and no other instance was there",
			before: priorState{maxConfirmed: 0x400, instance: "me", onlyClaim: true, stored: stored(0x350)}, found: found(0x401), want: sessionStart{from: 0x401}, gap: checkpoint.SlotMoved,
		},
		{
			name:   "started over after another instance, which was killed",
			before: priorState{maxConfirmed: 0x400, instance: "another", stored: stored(0x450)}, found: found(0x451), want: sessionStart{from: 0x451, maybeAdvanced: true},
		},
		{
			name:   "another instance had the slot before our first claim, and was killed",
			before: priorState{maxConfirmed: 0x400, stored: ahead(0x450, 0x80)}, found: found(0x451), want: sessionStart{from: 0x451, maybeAdvanced: true},
		},
		{
			name:   "another instance had the slot just before our claim, and was killed",
			before: priorState{maxConfirmed: 0x400, instance: "me", stored: ahead(0x450, 0x80)}, found: found(0x451), want: sessionStart{from: 0x451, maybeAdvanced: true},
		},
	} {
		if err := tt.before.cutToHistory(tt.found); err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
		got, err := tt.before.decideStart(tt.found)
		if isStartOver(err) != tt.startOver || errors.Is(err, slot.ErrForeign) != tt.foreign || err != nil && !tt.startOver && !tt.foreign {
			t.Errorf("%s: %v", tt.name, err)
		}
		reason := ""
		if g := got.gap; g != nil {
			reason = g.Reason
			writtenSince := "700"
			if reason == checkpoint.AnotherCluster { // it counts its transactions again
				writtenSince = ""
			}
			if g.From != max(tt.before.stored.LSN, tt.before.stored.Began) || g.To != tt.found.Slot || g.PublishedBefore != writtenSince || g.Detail == "" {
				t.Errorf("%s: gap %+v", tt.name, g)
			}
			got.gap = nil
		}
		if diff := cmp.Diff(tt.want, got, cmp.AllowUnexported(sessionStart{})); diff != "" || reason != tt.gap {
			t.Errorf("%s: gap %q, want %q (-want +got):\n%s", tt.name, reason, tt.gap, diff)
		}
	}
}

// TestServerThatWentBack: a server is restored under a relay that keeps running, and
// its WAL has grown past the relay's position when that reconnects. What the database
// has now is published; nothing is confirmed before the server has shown what it has.
func TestServerThatWentBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, grown := range []bool{true, false} {
			b := setup(t)
			b.kafka.auto = true
			b.start()
			_, first := b.commit(row{"1", "a", "one"})
			b.awaitConfirmed(first)
			b.mu.Lock()
			log, ends, lsn := b.log, b.ends, b.lsn
			b.mu.Unlock()
			for _, id := range []string{"2", "3"} {
				b.commit(row{id, "a", "lost " + id})
			}
			b.awaitRecords(3)
			sessions := b.sessions()
			b.refuse(io.ErrUnexpectedEOF) // no session outlives a restore
			b.cut()
			b.await("the end of the session", func() bool { return b.sessions() > sessions })
			b.mu.Lock()
			b.log, b.ends, b.lsn, b.slotAt = log[:len(log):len(log)], ends[:len(ends):len(ends)], lsn, first
			b.mu.Unlock()
			want := []string{"one", "lost 2", "lost 3", "new 4"}
			b.commit(row{"4", "a", "new 4"})
			if grown {
				b.commit(row{"5", "a", "new 5"}, row{"6", "a", "new 6"}, row{"7", "a", "new 7"})
				want = append(want, "new 5", "new 6", "new 7")
			}
			b.refuse(nil)
			b.awaitRecords(len(want))
			b.mu.Lock()
			end := b.lsn
			b.mu.Unlock()
			b.awaitConfirmed(end)
			if diff := cmp.Diff(want, b.kafka.values()); diff != "" {
				t.Errorf("grown %v (-want +got):\n%s", grown, diff)
			}
		}
	})
}

// TestKeepaliveBeforeTheProof: the server prepares a large transaction again after a reconnect. Meanwhile it
// says that it is where the record of the commit begins. It still has that transaction.
func TestKeepaliveBeforeTheProof(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		_, first := b.commit(row{"1", "a", "one"})
		b.awaitRecords(1)
		b.kafka.ack(0)
		b.awaitConfirmed(first)
		b.mu.Lock()
		begins := len(b.log)
		b.mu.Unlock()
		commit, end := b.commit(row{"2", "a", "two"})
		b.awaitRecords(2)
		b.mu.Lock()
		b.log = slices.Insert(slices.Clone(b.log), begins, slot.Message{Keepalive: true, ServerWALEnd: commit, ServerTime: time.Now()})
		b.ends = slices.Insert(slices.Clone(b.ends), begins, end)
		b.mu.Unlock()
		b.cut()
		b.await("a new session", func() bool { return b.sessions() == 2 })
		_, last := b.commit(row{"3", "a", "three"})
		b.awaitRecords(3)
		b.kafka.ack(1)
		b.kafka.ack(2)
		b.awaitConfirmed(last)
		if got := b.kafka.values(); !slices.Equal(got, []string{"one", "two", "three"}) || b.sessions() != 2 {
			t.Errorf("%d sessions published %q", b.sessions(), got)
		}
	})
}

// TestProgressEndsWithItsSession: what could not be saved belongs to a position that the next session may not have reached.
func TestProgressEndsWithItsSession(t *testing.T) {
	t.Parallel()
	l := &left{save: errors.New("the server is away")}
	r := withLeft(t, l).relay.recovery
	r.mayWrite = true
	if err := r.write(t.Context(), 100, map[sink.Partition]int64{{Topic: "t"}: 15}); err == nil {
		t.Fatal("it was saved")
	}
	l.save = nil
	r.recoverAgain()
	r.mayWrite = true
	must.OK(t, r.write(t.Context(), 50, nil))
	if diff := cmp.Diff([]string{"0/32 map[]"}, l.saved); diff != "" {
		t.Errorf("saved (-want +got):\n%s", diff)
	}
}
