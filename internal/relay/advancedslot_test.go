package relay

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
)

// comparing has the parts of a relay that checkAdvancedSlot uses.
func comparing(opt Options) *Relay {
	opt.Store = &left{}
	e := &env{opt: opt, log: zap.NewNop(), now: time.Now}
	p := &parts{env: e, gaps: continuity.NewBook(continuity.BookOptions{Log: e.log, Now: e.now}), publication: &publication{env: e}}
	p.checkpointer = &checkpointer{parts: p, off: "no tables"}
	return &Relay{parts: p}
}

// TestRowsStayWhileTheyAreCompared: no row is deleted before it is known whether the slot was advanced, also
// while the comparison fails.
func TestRowsStayWhileTheyAreCompared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls []string
		r := comparing(Options{
			KeepRows: func(context.Context) (func(), error) {
				calls = append(calls, "keep")
				return func() { calls = append(calls, "release") }, nil
			},
			CountMissing: func(_ context.Context, _ time.Time, before string) (int64, error) {
				if before != "700" {
					t.Errorf("rows without a time count from transaction %q on, want 700", before)
				}
				if calls = append(calls, "count"); len(calls) == 2 {
					return 0, errors.New("the server is away")
				}
				return 0, nil
			},
		})
		if !r.checkAdvancedSlot(t.Context(), checkpoint.Gap{PublishedBefore: "700"}, func() health.Snapshot { return health.Snapshot{Ready: true} }) {
			t.Error("it is not known")
		}
		if diff := cmp.Diff([]string{"keep", "count", "count", "release"}, calls); diff != "" {
			t.Error(diff)
		}
	})
}

// TestI9NothingCompared: where the events cannot be compared, a gap says so. While the relay is not ready, or still catches up, the
// comparison is tried on. A relay that may not read what it would have to compare runs without. One that has lost the slot leaves
// the comparison to the one that has it.
func TestI9NothingCompared(t *testing.T) {
	t.Parallel()
	noRight := &slot.Error{Kind: slot.ErrDenied, Text: "read public.outbox_events"}
	for name, tt := range map[string]struct {
		before health.Snapshot // the first hundred times
		first  error
		then   error
		gaps   int
		over   bool
	}{
		"no room":                    {health.Snapshot{}, errors.New("Kafka is away"), errors.New("no room for what is compared"), 1, true},
		"no right to the table":      {health.Snapshot{}, errors.New("Kafka is away"), noRight, 0, true},
		"a long time to catch up":    {health.Snapshot{Ready: true}, ErrNotConfirmed, nil, 0, true},
		"a partition has no leader":  {health.Snapshot{Ready: true}, &client.StalledError{}, nil, 0, true},
		"another relay has the slot": {health.Snapshot{}, errors.New("Kafka is away"), errors.New("no room for what is compared"), 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			tries := 0
			r := comparing(Options{CountMissing: func(context.Context, time.Time, string) (int64, error) {
				if tries++; tries <= 100 {
					return 0, tt.first
				}
				return 0, tt.then
			}})
			over := r.checkAdvancedSlot(t.Context(), checkpoint.Gap{From: 50, To: 100, Reason: checkpoint.SlotMoved}, func() health.Snapshot {
				switch {
				case tries <= 100:
					return tt.before
				case !tt.over:
					return health.Snapshot{State: health.WaitingForSlot}
				}
				return health.Snapshot{Ready: true}
			})
			gaps := r.gaps.Open()
			if len(gaps) != tt.gaps || over != tt.over || tries <= 100 || tt.gaps > 0 && !strings.Contains(gaps[0].Detail, tt.then.Error()) {
				t.Errorf("%s: over %t after %d tries, gaps %+v", name, over, tries, gaps)
			}
		})
	}
}

// TestMissingEventsProveNoAdvance: events that Kafka has lost are missing in the same way.
func TestMissingEventsProveNoAdvance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := comparing(Options{CountMissing: func(context.Context, time.Time, string) (int64, error) { return 3, nil }})
		r.checkAdvancedSlot(t.Context(), checkpoint.Gap{From: 50, To: 100, Reason: checkpoint.SlotMoved}, func() health.Snapshot { return health.Snapshot{Ready: true} })
		if gaps := r.gaps.Open(); len(gaps) != 1 || !strings.Contains(gaps[0].Detail, "advanced") || !strings.Contains(gaps[0].Detail, "Kafka has lost them") {
			t.Errorf("gaps %+v, want one that names both causes", gaps)
		}
	})
}

// TestI9ComparisonOutlivesTheRelay: a relay is stopped before it knows whether the slot was advanced, and its checkpoint is
// already past the slot's old position. The next relay compares the events from before that.
func TestI9ComparisonOutlivesTheRelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		saved := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
		killed := leftAt(50, 0)
		killed.SavedAt, killed.PublishedBefore, killed.Older = saved, "700", map[checkpoint.Partition]int64{{Topic: "t"}: 7}
		first := &left{loaded: killed, claimed: killed}
		b := withLeft(t, first)
		b.relay.opt.CountMissing = func(ctx context.Context, _ time.Time, _ string) (int64, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		}
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		b.stop(nil)
		if err := b.result(); err != nil {
			t.Fatal(err)
		}
		want := &checkpoint.Gap{From: 50, To: 100, Reason: checkpoint.SlotMoved, PublishedBefore: "700", NotedAt: saved, Offsets: killed.Older}
		if diff := cmp.Diff(want, first.advanced); diff != "" || first.saved[0] != "advanced true" {
			t.Fatalf("saved %q; to be compared (-want +got):\n%s", first.saved, diff)
		}

		stopped := leftAt(100, 0)
		stopped.SavedAt, stopped.PublishedBefore, stopped.Advanced = saved.Add(time.Hour), "800", first.advanced
		next := &left{loaded: stopped, claimed: stopped, advanced: first.advanced}
		b = withLeft(t, next)
		compared := make(chan string, 2)
		b.relay.opt.CountMissing = func(_ context.Context, since time.Time, before string) (int64, error) {
			compared <- since.Format(time.DateTime) + ", " + before
			return 0, nil
		}
		b.start()
		if got := <-compared; got != "2026-01-01 00:00:00, 700" {
			t.Errorf("compared since %s", got)
		}
		b.await("an end of the comparison", func() bool {
			next.mu.Lock()
			defer next.mu.Unlock()
			return next.advanced == nil
		})
	})
}

// TestWhatIsCompared: a comparison that has not come to its end goes on with the next session. Where another relay had the
// slot since, the checkpoint says what that one has left.
func TestWhatIsCompared(t *testing.T) {
	t.Parallel()
	r := withLeft(t, &left{}).relay
	r.opt.CountMissing = func(context.Context, time.Time, string) (int64, error) { return 0, nil }
	stored := func(before string, pending *checkpoint.Gap) *checkpoint.Checkpoint {
		c := leftAt(50)
		c.PublishedBefore, c.Advanced = before, pending
		return c
	}
	killed := continuity.Start{MaybeAdvanced: true}
	for _, tt := range []struct {
		name    string
		session resume
		since   string // empty: nothing is compared
	}{
		{"nothing to compare", resume{fresh: true, stored: stored("600", nil)}, ""},
		{"the last relay was killed", resume{fresh: true, stored: stored("700", nil), answer: killed}, "700"},
		{"reconnected", resume{stored: stored("800", nil)}, "700"},
		{"reconnected, and it is in the checkpoint", resume{stored: stored("800", &checkpoint.Gap{PublishedBefore: "700"})}, "700"},
		{"begun anew, and no other relay was there", resume{fresh: true, alone: true, stored: stored("800", nil)}, "700"},
		{"another relay has ended it", resume{fresh: true, stored: stored("800", nil)}, ""},
		{"another relay has not ended its own", resume{fresh: true, stored: stored("900", &checkpoint.Gap{PublishedBefore: "800"})}, "800"},
		{"that one was killed, too", resume{fresh: true, stored: stored("950", &checkpoint.Gap{PublishedBefore: "800"}), answer: killed}, "800"},
	} {
		since := ""
		if r.beganAdvanced(&tt.session, 100) {
			since = r.checkpointer.advanced.gap.PublishedBefore
		}
		if since != tt.since {
			t.Errorf("%s: compared since transaction %q, want %q", tt.name, since, tt.since)
		}
	}
}
