package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// canCompare reports whether the checkpoint describes this database and this Kafka cluster.
func (t *term) canCompare(h slot.History, c *checkpoint.Checkpoint, cluster string) bool {
	return c != nil && c.LSN > 0 && c.SystemID == h.SystemID && !continuity.AnotherKafka(c.KafkaCluster, cluster) && !t.checkpointer.disabled()
}

// wentBack reports whether the server's history shows a restore or a failover.
func (t *term) wentBack(h slot.History, c *checkpoint.Checkpoint) bool {
	return t.inherited.suspicion.wentBack || c.Timeline != 0 && c.Timeline != h.Timeline
}

// prepareComparison looks for signs that the database lacks events which are in Kafka.
func (t *term) prepareComparison(plan *sink.Recovery, h slot.History, walEnd pglogrepl.LSN, c *checkpoint.Checkpoint, cluster string) {
	if !t.canCompare(h, c, cluster) {
		return
	}
	to := c.CompareTo // another instance did not come to the end of it
	if to == 0 && t.wentBack(h, c) {
		to = walEnd
	}
	// The checkpoint is written a second after an event. One that is much older was restored with its database.
	// A base backup has no slot. So where the slot was missing, a few seconds are sign enough.
	older := continuity.ClockDifference
	if slices.ContainsFunc(t.gaps.Open(), func(g checkpoint.Gap) bool { return g.Reason == checkpoint.SlotMissing }) {
		older = 2 * checkpointInterval
	}
	plan.Compare = func(ctx context.Context, newest time.Time) bool {
		if to == 0 && t.opt.Timed && !c.SavedAt.IsZero() && newest.Sub(c.SavedAt) > older {
			to = walEnd
		}
		if to > 0 {
			t.kafkaOnly.Begin(ctx, &t.compare, to, c.CompareTo)
		}
		return to > 0
	}
}

// compareKafka names what only Kafka has, once everything has come that can.
func (r *Relay) compareKafka(ctx context.Context) {
	if r.kafka == nil {
		return
	}
	backoff := retry.Backoff{Min: checkpointInterval, Max: 30 * time.Second}
	counted := time.Time{}
	var newerCompared *term
	for wait := checkpointInterval; retry.Wait(ctx, wait) == nil; {
		wait = checkpointInterval
		t := r.current()
		if r.checkpointer.disabled() || !t.started.Load() {
			continue
		}
		if t.compare.IsWanted() {
			noted, err := r.kafkaOnly.List(ctx, &t.compare)
			if err != nil && ctx.Err() == nil {
				wait = backoff.Next()
				r.log.Warn("cannot yet determine which events exist only in Kafka", zap.Error(err), zap.Duration("retry_in", wait))
			}
			if !noted {
				continue
			}
			backoff.Reset()
			counted = time.Time{}
		}
		if now := r.now(); now.Sub(counted) >= idleInterval {
			counted = now
			r.kafkaOnly.Count(ctx)
		}
		if r.opt.NewerTopics != nil && newerCompared != t {
			if err := r.opt.NewerTopics.Compare(ctx, r.kafkaOnly, &t.compare); err == nil || errors.Is(err, checkpoint.ErrNoStore) {
				newerCompared, counted = t, time.Time{}
			} else if ctx.Err() == nil {
				wait = backoff.Next()
				r.log.Warn("cannot yet check the topics that are newer than the checkpoint", zap.Error(err), zap.Duration("retry_in", wait))
			}
		}
	}
}

// noteRestorePoint requests the comparison of the newer topics after a sign of a restore, or a missing slot. It is
// called after the fence, before anything is published.
func (t *term) noteRestorePoint(ctx context.Context, from origin, c *checkpoint.Checkpoint, cluster string, producers []sink.Producer) {
	if t.opt.NewerTopics == nil || !t.canCompare(from.history, c, cluster) {
		return
	}
	slotMissing := slices.ContainsFunc(t.gaps.Open(), func(g checkpoint.Gap) bool {
		return g.Reason == checkpoint.SlotMissing && (g.From >= c.LSN || g.NotedAt.After(c.SavedAt)) // no relay has run since
	})
	if !slotMissing && !t.wentBack(from.history, c) && t.compare.End() == c.CompareTo {
		return
	}
	t.kafkaOnly.NoteRestorePoint(ctx, c, from.walEnd, producers, t.sink.Status().Producer)
}
