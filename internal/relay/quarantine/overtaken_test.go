package quarantine

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// withTail is a Kafka that has got these records after the checkpoint.
type withTail struct {
	has
	records []dedup.OwnEvent
}

func (w *withTail) EachInTail(_ context.Context, _ func(string) bool, each func(dedup.OwnEvent)) error {
	for _, r := range w.records {
		each(r)
	}
	return nil
}

// TestI2Overtaken: which events in quarantine may have been discarded in a history that the database has lost.
func TestI2Overtaken(t *testing.T) {
	t.Parallel()
	then := time.Unix(1000, 0)
	record := func(key string, digest byte, at time.Time) dedup.OwnEvent {
		return dedup.OwnEvent{At: sink.Partition{Topic: "t"}, Record: codec.Record{Key: []byte(key), Time: at}, Digest: dedup.Digest{digest}}
	}
	var open []checkpoint.Unpublished
	for i, key := range []string{"held", "held", "held", "lost", "lost", "published", "published", "gap", "gap", "quiet", "young", "refilled"} {
		open = append(open, checkpoint.Unpublished{
			ID: int64(i + 1), Digest: [16]byte{byte(i + 1)}, Key: checkpoint.NameOf("t", []byte(key)), At: checkpoint.Position{Commit: 10},
		})
	}
	open[10].At.Commit = 200                     // committed after the restore
	open[7].At.Commit, open[11].At.Commit = 0, 0 // they came from the table
	q := newKeeper(t)
	q.sink.Sink = &withTail{has: has{digests: []byte{2, 6, 9}}, records: []dedup.OwnEvent{
		record("held", 2, then), record("lost", 100, then), record("lost", 101, then.Add(-time.Hour)), record("published", 6, then), record("gap", 9, then), record("other", 102, then),
		record("young", 103, then), record("refilled", 104, then),
	}}
	check := func(want ...checkpoint.Overtaken) {
		t.Helper()
		entries := &checkpoint.InQuarantine{Open: open}
		facts, err := q.gatherFacts(t.Context(), entries)
		must.OK(t, err)
		got := reconcile(entries, facts).overtaken
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("-want +got:\n%s", diff)
		}
	}
	check(checkpoint.Overtaken{ID: 1})
	q.term.wentBackAt, q.timed = 100, true
	check(checkpoint.Overtaken{ID: 1}, checkpoint.Overtaken{ID: 4, By: then}, checkpoint.Overtaken{ID: 8})
	q.timed = false
	check(checkpoint.Overtaken{ID: 1}, checkpoint.Overtaken{ID: 8})
}

// TestI2OvertakenIsNotReleasedWithItsKey: another event of its key is due, and the store gives the oldest one first.
func TestI2OvertakenIsNotReleasedWithItsKey(t *testing.T) {
	t.Parallel()
	var store forgotten
	q := newKeeper(t)
	q.opt.Store = &store
	was := checkpoint.Quarantined{ID: 7, Topic: "t", Reason: checkpoint.NewerInKafka}
	if _, _, err := q.publisher.buildRecord(t.Context(), &was); !errors.Is(err, checkpoint.ErrNewerInKafka) || !slices.Equal(store.unreleased, []int64{7}) {
		t.Errorf("events %v stay: %v", store.unreleased, err)
	}
	was.Reason = ""
	if r, _, err := q.publisher.buildRecord(t.Context(), &was); r == nil || err != nil {
		t.Errorf("an operator has named it, and it is not published: %v", err)
	}
}
