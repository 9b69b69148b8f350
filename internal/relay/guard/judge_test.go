package guard

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/slot"
)

const mb, gb = int64(1) << 20, int64(1) << 30

// info is a slot that holds back so much, of which the relay has not confirmed lag; limit 0 is
// none.
func info(retained, lag, limit int64) *slot.Info {
	i := &slot.Info{Exists: true, Active: true, WALStatus: "reserved", RetainedBytes: &retained, LagBytes: &lag}
	if limit > 0 {
		i.LimitBytes, i.SafeWALBytes = &limit, new(limit-retained)
	}
	return i
}

// TestJudge: the stages, and whose fault it is.
func TestJudge(t *testing.T) {
	t.Parallel()
	keep := info(mb, mb, 0)
	keep.WALKeepBytes, keep.CurrentLSN = 8*gb, pglogrepl.LSN(100*gb)
	unarchived := info(mb, mb, 10*gb)
	unarchived.ArchiverFailed, unarchived.UnarchivedBytes = new(true), new(9*gb)
	both := info(8*gb, 8*gb, 10*gb)
	both.OtherSlotsMax = new(40 * gb)
	others := info(100*mb, 100*mb, 0)
	others.OtherSlotsMax = new(40 * gb)
	archiver := info(mb, mb, 10*gb)
	archiver.ArchiverFailed = new(true)
	lost := info(0, 0, 10*gb)
	lost.WALStatus, lost.RetainedBytes, lost.SafeWALBytes = "lost", nil, nil
	neighbour := info(9800*mb, 9800*mb, 10*gb)
	neighbour.OtherSlotsMax = new(9800 * mb)
	const perSecond = float64(5 * mb)
	for _, test := range []struct {
		name   string
		in     Input
		stage  Stage
		fault  Fault
		limit  string
		within time.Duration // until the limit; negative: it does not come nearer
	}{
		{"a busy server that is healthy", Input{Slot: info(200*mb, 10*mb, 10*gb), Rate: 0}, Calm, Transaction, "slot", -1},
		{"… for a moment it grows", Input{Slot: info(200*mb, 200*mb, 10*gb), Rate: perSecond}, Calm, Ours, "slot", time.Hour},
		{"an idle server", Input{Slot: info(mb, 0, 10*gb)}, Calm, NoFault, "slot", -1},
		{"no limit and no budget", Input{Slot: info(500*gb, 500*gb, 0), Rate: perSecond}, Calm, Ours, "", -1},
		{"a quarter, and a day left", Input{Slot: info(3*gb, 3*gb, 10*gb), Rate: perSecond / 40}, Notice, Ours, "slot", 24 * time.Hour},
		{"a quarter, and a week left", Input{Slot: info(3*gb, 3*gb, 10*gb), Rate: perSecond / 500}, Calm, Ours, "slot", 240 * time.Hour},
		{"half", Input{Slot: info(5*gb, 5*gb, 10*gb)}, Notice, Ours, "slot", -1},
		{"half, and hours left", Input{Slot: info(5*gb, 5*gb, 10*gb), Rate: perSecond}, Urgent, Ours, "slot", time.Hour},
		{"three quarters, and half an hour left", Input{Slot: info(8*gb, 8*gb, 10*gb), Rate: perSecond}, Critical, Ours, "slot", time.Hour},
		{"minutes left", Input{Slot: info(9300*mb, 9300*mb, 10*gb), Rate: perSecond}, Release, Ours, "slot", 10 * time.Minute},
		{"the budget is nearer", Input{Slot: info(9300*mb, 9300*mb, 100*gb), Budget: 10 * gb, Rate: perSecond}, Release, Ours, "budget", 10 * time.Minute},
		{"over the budget", Input{Slot: info(20*gb, 20*gb, 0), Budget: 10 * gb}, Release, Ours, "budget", -1},
		{"a transaction holds it", Input{Slot: info(8*gb, mb, 10*gb), Rate: perSecond}, Critical, Transaction, "slot", time.Hour},
		{"another slot", Input{Slot: others, Budget: 10 * gb}, Release, OtherSlot, "budget", -1},
		{"… and it grows", Input{Slot: others, Budget: 60 * gb, Others: perSecond}, Urgent, OtherSlot, "budget", 4 * time.Hour},
		{"… and no limit", Input{Slot: others}, Calm, OtherSlot, "", -1},
		{"wal_keep_size", Input{Slot: keep, Budget: 10 * gb}, Urgent, KeepSize, "budget", -1},
		{"an archiver that holds much", Input{Slot: unarchived, Budget: 10 * gb}, Critical, Archiver, "budget", -1},
		{"another slot, while this one is nearly lost", Input{Slot: both}, Urgent, Ours, "slot", -1},
		{"the relay of another database waits, too", Input{Slot: neighbour, Rate: perSecond}, Release, Ours, "slot", 10 * time.Minute},
		{"… under a budget", Input{Slot: neighbour, Budget: 9 * gb}, Release, Ours, "budget", -1},
		{"the archiver", Input{Slot: archiver}, Calm, Archiver, "slot", -1},
		{"lost", Input{Slot: lost, Before: Release}, Calm, NoFault, "", -1},
		{"not quite left", Input{Slot: info(7*gb, 7*gb, 10*gb), Rate: perSecond / 10, Before: Urgent}, Urgent, Ours, "slot", 4 * time.Hour},
		{"left", Input{Slot: info(4*gb, 4*gb, 10*gb), Rate: 0, Before: Urgent}, Calm, Ours, "slot", -1},
	} {
		v := Judge(test.in)
		if v.Stage != test.stage || v.Fault != test.fault || v.Limit != test.limit || (v.Left < 0) != (test.within < 0) || v.Left > test.within && test.within > 0 {
			t.Errorf("%s: %s, fault %q, limit %q, %s left", test.name, v.Stage, v.Fault, v.Limit, v.Left)
		}
		if v.Stage == Release && v.Helps != (v.Fault == Ours) {
			t.Errorf("%s: letting the slot go helps: %t", test.name, v.Helps)
		}
		if v.Stage > Calm && (v.String() == "" || v.Hint(test.in.Slot) == nil) {
			t.Errorf("%s: nothing is said", test.name)
		}
		if v.Stage > Calm && v.Limit == "budget" && strings.Contains(v.Hint(test.in.Slot).String(), "max_slot_wal_keep_size") {
			t.Errorf("%s: the hint names another limit: %s", test.name, v.Hint(test.in.Slot))
		}
	}
}

// TestNoTransactionIsSeen: as after a release. The hint does not send the operator to end a transaction that is not there.
func TestNoTransactionIsSeen(t *testing.T) {
	t.Parallel()
	for active, want := range map[bool]string{true: "sees no old transaction", false: `start "walpost run"`} {
		i := info(8*gb, 0, 0)
		i.Active = active
		if v := Judge(Input{Slot: i, Budget: 8 * gb}); !strings.Contains(v.Hint(i).String(), want) {
			t.Errorf("active %t: %s", active, v.Hint(i))
		}
	}
}

// TestOtherSlotHolds: the hint names the command that looks at the quarantine of a slot before it drops it.
func TestOtherSlotHolds(t *testing.T) {
	t.Parallel()
	i := info(1*gb, 0, 0)
	i.OtherSlot, i.OtherSlotsMax = "old", new(40*gb)
	v := Judge(Input{Slot: i, Budget: 10 * gb})
	if hint := v.Hint(i); v.Fault != OtherSlot || !strings.Contains(hint.String(), `start the consumer of slot "old"`) {
		t.Errorf("fault %q: %s", v.Fault, hint)
	}
}

// TestPreparedTransaction: one that its application never ends holds the WAL of a relay that is up to date. What is
// said ends it, also where the budget is so small that a busy server has as much.
func TestPreparedTransaction(t *testing.T) {
	t.Parallel()
	for _, retained := range []int64{41 * mb, 8 * gb} {
		i := info(retained, 0, 0)
		i.RestartPinner = &slot.Pinner{Prepared: "it's", Database: "shop"}
		v := Judge(Input{Slot: i, Budget: retained})
		const want = `the relay is up to date, but the prepared transaction "it's" retains WAL: ` +
			`check the application's transaction manager: if it has committed the other participants, commit prepared 'it''s', otherwise rollback prepared 'it''s', in database shop`
		if hint := v.Hint(i); v.Stage != Release || v.Fault != Transaction || hint.String() != want {
			t.Errorf("%d bytes: %s, fault %q: %s", retained, v.Stage, v.Fault, hint)
		}
	}
}

// TestWatch: a relay that confirms is never near the limit, however much WAL is written. When it
// stands still, the stages come in their order, and go again.
func TestWatch(t *testing.T) {
	t.Parallel()
	now, limit := time.Unix(1_800_000_000, 0), 10*gb
	w := &Watch{}
	wal, confirmed := int64(100*gb), int64(100*gb)
	var seen []Stage
	look := func(confirms bool) Verdict {
		now, wal = now.Add(10*time.Second), wal+50*mb
		if confirms {
			confirmed = wal - 20*mb
		}
		i := info(wal-confirmed, wal-confirmed, limit)
		i.CurrentLSN, i.ConfirmedFlushLSN = pglogrepl.LSN(wal), new(pglogrepl.LSN(confirmed))
		v := w.Look(now, i)
		if len(seen) == 0 || seen[len(seen)-1] != v.Stage {
			seen = append(seen, v.Stage)
		}
		return v
	}
	for range 400 {
		if v := look(true); v.Stage != Calm {
			t.Fatalf("a healthy relay: %+v", v)
		}
	}
	for range 200 {
		look(false)
	}
	for range 400 {
		look(true)
	}
	want := []Stage{Calm, Notice, Urgent, Critical, Release, Calm}
	if len(seen) != len(want) {
		t.Fatalf("stages %v, want %v", seen, want)
	}
	for i := range want {
		if seen[i] != want[i] {
			t.Errorf("stages %v, want %v", seen, want)
		}
	}
}

// TestSince: without a relay, its last checkpoint tells how fast the WAL grows.
func TestSince(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_800_000_000, 0)
	i := info(gb, gb, 0)
	i.ServerTime, i.CurrentLSN = now, pglogrepl.LSN(11*gb)
	if rate := Since(i, uint64(10*gb), now.Add(-1024*time.Second)); rate != float64(mb) {
		t.Errorf("%f bytes a second, want 1 MB", rate)
	}
	if rate := Since(i, uint64(10*gb), now.Add(-10*time.Second)); rate != 0 {
		t.Errorf("a relay that was there a moment ago: %f", rate)
	}
	i.LagBytes = new(int64(100))
	if rate := Since(i, uint64(10*gb), now.Add(-time.Hour)); rate != 0 {
		t.Errorf("a slot that is up to date: %f", rate)
	}
}

// TestReleasesAgain: a transaction was open at a release, so that the WAL stayed. When it has ended, nothing else moves the slot.
func TestReleasesAgain(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		active bool
		pinner *slot.Pinner
		want   bool
	}{{false, nil, true}, {false, &slot.Pinner{}, false}, {true, nil, false}} {
		i := info(10*gb, mb, 10*gb)
		i.Active, i.RestartPinner = test.active, test.pinner
		if v := Judge(Input{Slot: i}); v.Releases() != test.want {
			t.Errorf("%+v: %+v", test, v)
		}
	}
}
