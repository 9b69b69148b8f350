package continuity

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// TestI9WhereASessionBegins covers the cases in the comment of Decide.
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
	withGap := func(reason string) *checkpoint.Checkpoint {
		c := ahead(0x200, 0)
		c.Gaps = []checkpoint.Gap{{Reason: reason}}
		return c
	}
	begun := func(lsn pglogrepl.LSN) *checkpoint.Checkpoint {
		c := stored(0)
		c.Began = lsn
		return c
	}
	alone := Claim{Instance: "me", Uncontested: true}
	streamed := func(last, told pglogrepl.LSN) Prior {
		return Prior{SystemID: "a", Timeline: 1, Last: Transaction{Commit: last}, MaxConfirmed: told, Claim: Claim{Instance: "me"}, Stored: stored(0x200)}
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
		before    Prior
		found     slot.Found
		want      Start
		gap       string // its reason
		startOver bool
		foreign   bool
	}{
		{name: "nothing was published before", found: found(0x100), want: Start{From: 0x100}},
		{name: "nothing was published from this slot", before: Prior{Stored: stored(0)}, found: found(0x100), want: Start{From: 0x100}},
		{name: "nothing was published, and the slot is the one of init", before: Prior{Stored: begun(0x100)}, found: with(found(0x100), unused), want: Start{From: 0x100}},
		{name: "nothing was published, and a relay without rights, or somebody else, has read the slot", before: Prior{Stored: begun(0x100)}, found: found(0x200), want: Start{From: 0x200, MaybeAdvanced: true}},
		{name: "nothing was published, and the slot was made anew", before: Prior{Stored: begun(0x100)}, found: with(found(0x200), unused), want: Start{From: 0x200}, gap: checkpoint.SlotMoved},
		{name: "late grants", before: Prior{Stored: begun(0x100), UnrecordedFrom: 0x100, MaxConfirmed: 0x200}, found: found(0x200), want: Start{From: 0x200}},
		{name: "late grants, and the slot moved before", before: Prior{Stored: begun(0x100), UnrecordedFrom: 0x180, MaxConfirmed: 0x200}, found: found(0x200), want: Start{From: 0x200, MaybeAdvanced: true}},
		{name: "late grants, and the slot moved since", before: Prior{Stored: begun(0x100), UnrecordedFrom: 0x100, MaxConfirmed: 0x180}, found: found(0x200), want: Start{From: 0x200, MaybeAdvanced: true}},
		{name: "the checkpoint is newer", before: Prior{Stored: stored(0x200)}, found: found(0x100), want: Start{From: 0x200, Delivered: true}},
		{name: "the checkpoint is of another server", before: Prior{Stored: stored(0xa000)}, found: found(0x100), want: Start{From: 0x100}},
		{name: "the slot is newer, and the one of before", before: Prior{Stored: stored(0x100)}, found: found(0x200), want: Start{From: 0x200, MaybeAdvanced: true}},
		{name: "parked at the end of the range", before: Prior{Stored: ahead(0x100, 0)}, found: found(Parked(0x100 + parkingRange)), want: Start{From: Parked(0x100 + parkingRange)}},
		{
			name: "moved by bytes beyond that range", before: Prior{Stored: ahead(0x100, 0)}, found: found(Parked(0x108 + parkingRange)),
			want: Start{From: Parked(0x108 + parkingRange)}, gap: checkpoint.SlotMoved,
		},
		{
			name:   "beyond that range, after a relay that stores no exact offsets",
			before: Prior{Stored: func() *checkpoint.Checkpoint { c := ahead(0x100, 0); c.Epoch++; return c }()},
			found:  found(Parked(0x108 + parkingRange)), want: Start{From: Parked(0x108 + parkingRange), MaybeAdvanced: true},
		},
		{name: "the slot was never read from", before: Prior{Stored: stored(0x100)}, found: with(found(0x200), unused), want: Start{From: 0x200}, gap: checkpoint.SlotMoved},
		{name: "it looks so after a crash, and a backfill reaches up to it", before: Prior{Stored: stored(0x100), BackfilledTo: 0x200}, found: with(found(0x200), unused), want: Start{From: 0x200, MaybeAdvanced: true}},
		{name: "the slot was made after a backfill", before: Prior{Stored: stored(0x100), BackfilledTo: 0x1f8}, found: with(found(0x200), unused), want: Start{From: 0x200}, gap: checkpoint.SlotMoved},
		{name: "the last relay came to its end, and the slot is there", before: Prior{Stored: ahead(0x200, 0)}, found: found(0x200), want: Start{From: 0x200, Delivered: true}},
		{name: "the last relay came to its end, and the slot was moved", before: Prior{Stored: ahead(0x200, 0)}, found: found(0x201), want: Start{From: 0x201}, gap: checkpoint.SlotMoved},
		{name: "the last relay came to its end, and left the slot behind its checkpoint", before: Prior{Stored: ahead(0x200, 0)}, found: with(found(0x2fd), unused), want: Start{From: 0x2fd}},
		{name: "a relay has left the slot, and the server was started since", before: Prior{Stored: ahead(0x200, 0)}, found: with(found(0x2fd), restarted), want: Start{From: 0x2fd, MaybeAdvanced: true}},
		{name: "a relay has left the slot, and the server lacks its last checkpoint", before: Prior{Stored: ahead(0x200, 0x800)}, found: with(found(0x2fd), restarted), want: Start{From: 0x2fd}, gap: checkpoint.SlotMoved},
		{name: "a relay has left the slot, and the next one was killed after its claim", before: Prior{Stored: ahead(0x200, 0x800)}, found: found(0x2fd), want: Start{From: 0x2fd}},
		{name: "a relay has left the slot, and the server was promoted since", before: Prior{Stored: ahead(0x200, 0)}, found: with(found(0x2fd), synced), want: Start{From: 0x2fd, MaybeAdvanced: true}},
		{name: "a relay has left the slot beyond what the standby has replayed", before: Prior{Stored: ahead(0x200, 0x80)}, found: with(found(0x50fd), synced), want: Start{From: 0x50fd}, gap: checkpoint.SlotMissing},
		{name: "the last relay was killed, and may have moved the slot", before: Prior{Stored: ahead(0x200, 0x80)}, found: found(0x280), want: Start{From: 0x280, MaybeAdvanced: true}},
		{name: "the last relay was killed, and cannot have moved it so far", before: Prior{Stored: ahead(0x200, 0x80)}, found: found(0x281), want: Start{From: 0x281}, gap: checkpoint.SlotMoved},
		{name: "the slot looks unused, and the last relay had it there", before: Prior{Reserve: 0x80, Stored: ahead(0x200, int64(AheadFor(0x200, 0x240, 0x80)))}, found: with(found(0x240), unused), want: Start{From: 0x240, MaybeAdvanced: true}},
		{name: "the slot looks unused, and is further", before: Prior{Reserve: 0x80, Stored: ahead(0x200, int64(AheadFor(0x200, 0x240, 0x80)))}, found: with(found(0x248), unused), want: Start{From: 0x248}, gap: checkpoint.SlotMoved},
		{name: "the slot looks unused within an idle reserve", before: Prior{Reserve: 0x80, Stored: ahead(0x200, 0x800)}, found: with(found(0x240), unused), want: Start{From: 0x240}, gap: checkpoint.SlotMoved},
		{name: "the slot looks unused to a command", before: Prior{Stored: ahead(0x200, int64(AheadFor(0x200, 0x240, 0x80)))}, found: with(found(0x248), unused), want: Start{From: 0x248}, gap: checkpoint.SlotMoved},
		{name: "the last relay found the slot parked, and the server was started since", before: Prior{Reserve: 0x80, Stored: ahead(0x200, int64(AheadFor(0x200, 0x2fd, 0x80)))}, found: with(found(0x2fd), restarted), want: Start{From: 0x2fd, MaybeAdvanced: true}},
		{name: "a later relay has parked the slot, and the server was started since", before: Prior{Reserve: 0x80, Stored: ahead(0x200, int64(AheadFor(0x200, 0x2fd, 0x80)))}, found: with(found(0x305), restarted), want: Start{From: 0x305}, gap: checkpoint.SlotMoved},
		{name: "a cursor has jumped after the last checkpoint", before: Prior{Polls: true, Stored: ahead(0x200, 0)}, found: found(0x400), want: Start{From: 0x400, MaybeAdvanced: true}},
		{name: "the slot is new, and its gap is recorded", before: Prior{Stored: withGap(checkpoint.SlotMissing)}, found: found(0x300), want: Start{From: 0x300}},
		{name: "the slot was moved, and a topic has a gap", before: Prior{Stored: withGap(checkpoint.KafkaLost)}, found: found(0x300), want: Start{From: 0x300}, gap: checkpoint.SlotMoved},
		{name: "the slot was moved, and Kafka was replaced", before: Prior{Stored: withGap(checkpoint.AnotherKafka)}, found: found(0x300), want: Start{From: 0x300}, gap: checkpoint.SlotMoved},
		{name: "an older release left it, the slot is too far", before: Prior{Stored: stored(0x100)}, found: with(found(0x101+formerAhead), func(f *slot.Found) { f.WALEnd = f.Slot }), want: Start{From: 0x101 + formerAhead}, gap: checkpoint.SlotMoved},
		{name: "promoted, and the claim did not come along", before: Prior{Stored: ahead(0x100, 0)}, found: with(found(0x5000), synced), want: Start{From: 0x5000, MaybeAdvanced: true}},
		{name: "promoted, the slot came along", before: Prior{Stored: stored(0x100)}, found: with(found(0x5000), synced), want: Start{From: 0x5000, MaybeAdvanced: true}},
		{
			name: "promoted twice", before: Prior{Stored: stored(0x100)}, found: with(found(0x5000), func(f *slot.Found) { f.Timeline, f.Synced = 3, true }),
			want: Start{From: 0x5000, MaybeAdvanced: true, PromotedTwice: true},
		},
		{
			name: "promoted once, past a timeline that the archive has", before: Prior{Stored: stored(0x100)}, want: Start{From: 0x5000, MaybeAdvanced: true},
			found: with(found(0x5000), func(f *slot.Found) {
				f.Timeline, f.Synced = 3, true
				f.Ended = func(timeline int32) (pglogrepl.LSN, bool, error) { return 0x5000, timeline == 1, nil }
			}),
		},
		{name: "promoted, and a copy of the slot is as far as the old relay", before: Prior{Stored: ahead(0x100, 0x80)}, found: with(found(0x180), promoted), want: Start{From: 0x180, MaybeAdvanced: true}},
		{name: "promoted, and the slot may have been made on the standby", before: Prior{Stored: ahead(0x100, 0)}, found: with(found(0x180), promoted), want: Start{From: 0x180}, gap: checkpoint.SlotMissing},
		{name: "promoted, and a relay that read from a standby of the old primary has written the checkpoint", before: Prior{Stored: stored(0x6000)}, found: with(found(0x100), promoted), want: Start{From: 0x5000, Delivered: true}},
		{name: "promoted, and init has made the slot since", before: Prior{Stored: stored(0x6000)}, found: with(found(0x6000), promoted), want: Start{From: 0x6000, Delivered: true}},
		{name: "promoted, the slot is younger", before: Prior{Stored: stored(0x100)}, found: with(found(0x5001), promoted), want: Start{From: 0x5001}, gap: checkpoint.SlotMissing},
		{name: "the server was restored, and the slot is newer than its checkpoint", before: Prior{MaxConfirmed: 0x400, Claim: alone, Restored: true, Stored: stored(0x100)}, found: found(0x101), want: Start{From: 0x101}, gap: checkpoint.SlotMissing},
		{name: "promoted without entries of the quarantine that the slot has passed", before: Prior{MaxConfirmed: 0x400, Claim: alone, LostQuarantine: 0x140, Stored: ahead(0x100, 0x80)}, found: with(found(0x180), promoted), want: Start{From: 0x180}, gap: checkpoint.SlotMissing},
		{name: "the same before anything was published", before: Prior{MaxConfirmed: 0x400, Claim: alone, LostQuarantine: 0x140, Stored: begun(0x100)}, found: with(found(0x180), promoted), want: Start{From: 0x180, MaybeAdvanced: true}},
		{name: "the server was restored with its slot", before: Prior{MaxConfirmed: 0x400, Claim: alone, Restored: true, Stored: stored(0x100)}, found: found(0x100), want: Start{From: 0x100, Delivered: true}},
		{
			name: "an older release left no time", before: Prior{Stored: func() *checkpoint.Checkpoint { c := stored(0x100); c.SavedAt = time.Time{}; return c }()},
			found: with(found(0x200), unused), want: Start{From: 0x200},
		},
		{name: "another database cluster", before: Prior{Stored: stored(0x100)}, found: with(found(0x200), func(f *slot.Found) { f.SystemID = "b" }), want: Start{From: 0x200}, gap: checkpoint.AnotherCluster},
		{
			name: "upgraded", before: Prior{Stored: func() *checkpoint.Checkpoint { c := stored(0x100); c.Original = true; return c }()},
			found: with(found(0x200), func(f *slot.Found) { f.SystemID = "b" }), want: Start{From: 0x200}, gap: checkpoint.Upgraded,
		},
		{name: "reconnected", before: streamed(0x300, 0x400), found: found(0x400), want: Start{From: 0x400, Delivered: true}},
		{name: "reconnected after a crash", before: streamed(0x300, 0x400), found: found(0x100), want: Start{From: 0x300, Proof: true}},
		{name: "reconnected after a crash, and the checkpoint is newer than the last event", before: streamed(0x150, 0x400), found: found(0x100), want: Start{From: 0x200, Delivered: true}},
		{name: "reconnected without an event", before: streamed(0, 0x400), found: found(0x300), want: Start{From: 0x300, Delivered: true}},
		{
			name:   "reconnected after a crash, without an event or the checkpoint",
			before: Prior{SystemID: "a", Timeline: 1, MaxConfirmed: 0x400, Claim: Claim{Instance: "me"}}, found: found(0x100), startOver: true,
		},
		{
			name:   "reconnected to a server that has an earlier claim of ours",
			before: Prior{SystemID: "a", Timeline: 1, MaxConfirmed: 0x400, Claim: Claim{Instance: "me", Epoch: 9}, Stored: stored(0x200)}, found: found(0x100), startOver: true,
		},
		{name: "reconnected after a promotion, with the slot", before: streamed(0x300, 0x6000), found: with(found(0x5000), promoted), want: Start{From: 0x5000, Delivered: true}},
		{name: "reconnected after a promotion, the slot is younger", before: streamed(0x300, 0x6000), found: with(found(0x5001), promoted), startOver: true},
		{
			name:   "reconnected, and the database lacks what was written to it",
			before: func() Prior { b := streamed(0x300, 0x400); b.Stored.WentBack = true; return b }(), found: found(0x400), startOver: true,
		},
		{name: "reconnected, the WAL is shorter", before: streamed(0x9000, 0x9100), found: found(0x100), startOver: true},
		{name: "reconnected, the slot has moved", before: streamed(0x300, 0x400), found: found(0x401), startOver: true},
		{
			name:   "reconnected to a standby that lacked our claim",
			before: func() Prior { b := streamed(0x300, 0x400); b.Claim.Instance = "new"; return b }(), found: found(0x300), startOver: true,
		},
		{name: "reconnected to another cluster", before: streamed(0x300, 0x400), found: with(found(0x400), func(f *slot.Found) { f.SystemID = "b" }), foreign: true},
		{
			name:   "started over, and no other instance was there",
			before: Prior{MaxConfirmed: 0x400, Claim: alone, Stored: stored(0x350)}, found: found(0x401), want: Start{From: 0x401}, gap: checkpoint.SlotMoved,
		},
		{
			name:   "started over after another instance, which was killed",
			before: Prior{MaxConfirmed: 0x400, Claim: Claim{Instance: "another"}, Stored: stored(0x450)}, found: found(0x451), want: Start{From: 0x451, MaybeAdvanced: true},
		},
		{
			name:   "another instance had the slot before our first claim, and was killed",
			before: Prior{MaxConfirmed: 0x400, Stored: ahead(0x450, 0x80)}, found: found(0x451), want: Start{From: 0x451, MaybeAdvanced: true},
		},
		{
			name:   "another instance had the slot just before our claim, and was killed",
			before: Prior{MaxConfirmed: 0x400, Claim: Claim{Instance: "me"}, Stored: ahead(0x450, 0x80)}, found: found(0x451), want: Start{From: 0x451, MaybeAdvanced: true},
		},
	} {
		var err error
		if tt.before.Stored, err = CutToHistory(tt.before.Stored, tt.found); err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
		got, err := tt.before.Decide(tt.found)
		_, startOver := errors.AsType[*StartOverError](err)
		if startOver != tt.startOver || errors.Is(err, slot.ErrForeign) != tt.foreign || err != nil && !tt.startOver && !tt.foreign {
			t.Errorf("%s: %v", tt.name, err)
		}
		reason := ""
		if g := got.Gap; g != nil {
			reason = g.Reason
			writtenSince := "700"
			if reason == checkpoint.AnotherCluster { // it counts its transactions again
				writtenSince = ""
			}
			if g.From != max(tt.before.Stored.LSN, tt.before.Stored.Began) || g.To != tt.found.Slot || g.PublishedBefore != writtenSince || g.Detail == "" {
				t.Errorf("%s: gap %+v", tt.name, g)
			}
			got.Gap = nil
		}
		if diff := cmp.Diff(tt.want, got); diff != "" || reason != tt.gap {
			t.Errorf("%s: gap %q, want %q (-want +got):\n%s", tt.name, reason, tt.gap, diff)
		}
	}
}
