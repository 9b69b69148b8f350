package relay

import (
	"context"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// TestSignsThatTheDatabaseWentBack: without one, nothing is looked for.
func TestSignsThatTheDatabaseWentBack(t *testing.T) {
	t.Parallel()
	saved := time.Date(2026, 12, 18, 10, 0, 0, 0, time.UTC)
	restart := func(r *term) {
		r.startedSince.Store(new(func(time.Time) (bool, error) { return true, nil }))
	}
	for name, c := range map[string]struct {
		change func(*checkpoint.Checkpoint, *term)
		newest time.Duration // in Kafka, after the checkpoint
		want   bool
	}{
		"a relay was killed":             {nil, 2 * time.Second, false},
		"it lacks WAL that we have read": {func(_ *checkpoint.Checkpoint, r *term) { r.inherited.suspicion.wentBack = true }, 0, true},
		"another timeline":               {func(c *checkpoint.Checkpoint, _ *term) { c.Timeline = 4 }, 0, true},
		"not finished":                   {func(c *checkpoint.Checkpoint, _ *term) { c.CompareTo = 50 }, 0, true},
		"the checkpoint is much older":   {nil, time.Hour, true},
		"a base backup without the slot": {func(_ *checkpoint.Checkpoint, r *term) {
			restart(r)
			r.gaps.Note(checkpoint.Gap{From: 90, Reason: checkpoint.SlotMissing})
		}, 0, true},
		"the server has not started": {nil, 5 * time.Second, false},
		"a start, and the rows are kept": {func(_ *checkpoint.Checkpoint, r *term) {
			restart(r)
			r.opt.InDatabase = func(context.Context, []dedup.OwnEvent) ([]bool, bool, error) { return nil, true, nil }
		}, 0, true},
		"a start, and the last second's rows are deleted": {func(_ *checkpoint.Checkpoint, r *term) { restart(r) }, time.Second, false},
		"a start, and more rows are missing":              {func(_ *checkpoint.Checkpoint, r *term) { restart(r) }, 5 * time.Second, true},
		"a start after a clean stop": {func(c *checkpoint.Checkpoint, r *term) {
			restart(r)
			c.Ahead = new(int64(0))
		}, 0, true},
		"a start, and the slot is not ahead": {func(c *checkpoint.Checkpoint, r *term) {
			restart(r)
			c.LSN = 95
		}, 0, true},
		"records have times of their own": {func(_ *checkpoint.Checkpoint, r *term) {
			r.opt.Timed = false
		}, time.Hour, false},
		"another cluster": {func(c *checkpoint.Checkpoint, r *term) { r.inherited.suspicion.wentBack, c.SystemID = true, "1" }, time.Hour, false},
		"another Kafka":   {func(c *checkpoint.Checkpoint, r *term) { r.inherited.suspicion.wentBack, c.KafkaCluster = true, "l" }, time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			l := &left{}
			b := withLeft(t, l)
			r := b.relay.current()
			r.opt.Timed = true
			stored := leftAt(90, 0)
			stored.Timeline, stored.SavedAt = 5, saved
			stored.Ahead = new(int64(1000))
			if c.change != nil {
				c.change(stored, r)
			}
			var plan sink.Recovery
			from := origin{history: slot.History{SystemID: "7000", Timeline: 5, LSN: 95}, walEnd: 100, stored: stored}
			r.prepareComparison(&plan, from, stored, "k")
			if got := plan.Compare != nil && plan.Compare(t.Context(), saved, saved.Add(c.newest)); got != c.want {
				t.Errorf("compares: %t, want %t", got, c.want)
			}
		})
	}
}
