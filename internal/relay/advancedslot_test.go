package relay

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
)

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
		if r.beganAdvanced(t.Context(), &tt.session, 100) {
			since = r.checkpointer.Advanced().PublishedBefore
		}
		if since != tt.since {
			t.Errorf("%s: compared since transaction %q, want %q", tt.name, since, tt.since)
		}
	}
}
