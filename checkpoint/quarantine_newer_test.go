package checkpoint_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI2NoteOvertaken: which events get the reason, and that only a retry by number lets them be published.
func TestI2NoteOvertaken(t *testing.T) {
	t.Parallel()
	ctx, dsn := t.Context(), withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	committed := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	const refused, behind, large = checkpoint.StateRefused, checkpoint.StateBehind, "MESSAGE_TOO_LARGE"
	cases := []struct {
		key    string
		state  checkpoint.State
		reason string
		by     time.Time
		want   bool
	}{
		{"certain", refused, large, time.Time{}, true},
		{"certain", behind, "", time.Time{}, true},
		{"newer", refused, large, committed.Add(time.Millisecond), true},
		{"newer", behind, "", committed.Add(time.Millisecond), false},
		{"same transaction", refused, large, committed, false},
		{"older", refused, large, committed.Add(-time.Second), false},
		{"partition", refused, "partition_unavailable", time.Time{}, false},
		{"partition", behind, "", time.Time{}, false},
		{"row", refused, "row_too_large", time.Time{}, false},
		{"topic", checkpoint.StateTopic, "UNKNOWN_TOPIC_OR_PARTITION", time.Time{}, false},
	}
	var list []checkpoint.Quarantined
	var overtaken []checkpoint.Overtaken
	for i, c := range cases {
		list = append(list, checkpoint.Quarantined{
			State: c.state, Reason: c.reason, Commit: 100, Ordinal: uint32(i), Topic: "t", Key: []byte(c.key), Committed: committed,
		})
		if c.state == refused {
			list[i].RetryAt = committed
		}
		overtaken = append(overtaken, checkpoint.Overtaken{ID: int64(i + 1), By: c.by})
	}
	must.OK(t, s.Keep(ctx, list))
	operator, err := pgx.Connect(ctx, dsn)
	must.OK(t, err)
	defer operator.Close(ctx)
	awaits := func(number int64) bool {
		q, err := checkpoint.ReadQuarantined(ctx, operator, "orders", number)
		must.OK(t, err)
		if q.Reason == checkpoint.NewerInKafka && q.RetryAt.Year() > 1 {
			t.Errorf("event %d waits for an operator, and is tried at %s", number, q.RetryAt)
		}
		return q.Reason == checkpoint.NewerInKafka
	}
	note := func(want int64) {
		t.Helper()
		if events, err := s.NoteOvertaken(ctx, overtaken); err != nil || events != want {
			t.Fatalf("%d events get the reason, want %d: %v", events, want, err)
		}
	}
	note(3)
	_, err = checkpoint.Retry(ctx, operator, "orders", checkpoint.Selection{})
	must.OK(t, err)
	for i, c := range cases {
		if got := awaits(int64(i + 1)); got != c.want {
			t.Errorf("%+v: waits for an operator: %t", c, got)
		}
	}
	must.OK(t, s.Keep(ctx, []checkpoint.Quarantined{{State: behind, Digest: [16]byte{1}, Topic: "t", Key: []byte("certain")}}))
	overtaken = append(overtaken, checkpoint.Overtaken{ID: int64(len(cases) + 1)})
	note(0) // a refill has brought it since
	// The operator wants events 2 and 3. Event 2 follows event 1, which is given up after that.
	numbers, err := checkpoint.Retry(ctx, operator, "orders", checkpoint.Selection{Numbers: []int64{2}})
	must.OK(t, err)
	third, err := checkpoint.ReadQuarantined(ctx, operator, "orders", 3)
	must.OK(t, err)
	replaced, err := checkpoint.Replace(ctx, operator, "orders", []checkpoint.Replacement{{Quarantined: *third}}, "cut")
	must.OK(t, err)
	note(0) // the next start does not ask again
	discarded, err := checkpoint.Discard(ctx, operator, "orders", checkpoint.Selection{Reason: checkpoint.NewerInKafka}, "test data")
	must.OK(t, err)
	if diff := cmp.Diff([][]int64{{2}, {3}, {1}}, [][]int64{numbers, replaced, discarded}); diff != "" {
		t.Errorf("retried, replaced and discarded, -want +got:\n%s", diff)
	}
	if o, err := checkpoint.OutcomeOf(ctx, operator, "orders", []int64{2, 3}); err != nil || o.Waiting != 2 {
		t.Errorf("the relay is not about to publish both: %+v, %v", o, err)
	}
}
