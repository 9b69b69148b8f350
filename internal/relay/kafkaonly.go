package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// canCompare reports whether the checkpoint describes this database and this Kafka cluster.
func (t *term) canCompare(h slot.History, c *checkpoint.Checkpoint, cluster string) bool {
	return c != nil && c.LSN > 0 && c.SystemID == h.SystemID && !continuity.AnotherKafka(c.KafkaCluster, cluster) && !t.checkpointer.Disabled()
}

// wentBack reports whether the server's history shows a restore or a failover.
func (t *term) wentBack(h slot.History, c *checkpoint.Checkpoint) bool {
	return t.inherited.suspicion.wentBack || c.Timeline != 0 && c.Timeline != h.Timeline
}

// serverStarted reports whether PostgreSQL has started since a checkpoint was saved. Only then can its files be older ones.
func (t *term) serverStarted(h slot.History, c *checkpoint.Checkpoint) bool {
	if c.SavedAt.IsZero() {
		return false
	}
	if since := t.startedSince.Load(); since != nil {
		started, err := (*since)(c.SavedAt)
		return started || err != nil
	}
	return pg.StartedSince(h.Server, c.SavedAt)
}

// slotWasMissing reports whether the slot went missing after a checkpoint, as it does with a base backup.
func (t *term) slotWasMissing(c *checkpoint.Checkpoint) bool {
	return slices.ContainsFunc(t.gaps.Open(), func(g checkpoint.Gap) bool {
		return g.Reason == checkpoint.SlotMissing && (g.From >= c.LSN || g.NotedAt.After(c.SavedAt)) // no relay has run since
	})
}

// prepareComparison looks for signs that the database lacks events which are in Kafka.
func (t *term) prepareComparison(plan *sink.Recovery, from origin, c *checkpoint.Checkpoint, cluster string) {
	if !t.canCompare(from.history, c, cluster) {
		return
	}
	plan.Compare = func(ctx context.Context, oldest, newest time.Time) bool {
		to := c.CompareTo // another instance did not come to the end of it
		if to == 0 && t.mayLackEvents(ctx, from, c, oldest, newest) {
			to = from.walEnd
		}
		if to > 0 {
			t.kafkaOnly.Begin(ctx, &t.compare, to, c.CompareTo)
		}
		return to > 0
	}
}

// mayLackEvents reports whether to compare the records after a checkpoint, whose times are given, with the database.
func (t *term) mayLackEvents(ctx context.Context, from origin, c *checkpoint.Checkpoint, oldest, newest time.Time) bool {
	switch {
	case t.wentBack(from.history, c):
		return true
	case !t.serverStarted(from.history, c): // walpost's tables may have been restored from a dump
		return t.opt.Timed && !c.SavedAt.IsZero() && newest.Sub(c.SavedAt) > continuity.ClockDifference
	case t.slotWasMissing(c):
		return true
	}
	// Unless the offsets are exact, the scan of an ordinary restart can find events of the last second that the slot has
	// passed. They do not come again, so only their rows can tell them from lost ones.
	stoppedCleanly := from.stored != nil && from.stored.Ahead != nil && *from.stored.Ahead == 0
	slotAhead := from.history.LSN > c.LSN && !stoppedCleanly && !c.IsExactIn(c.Epoch-1)
	outlastsLag := t.opt.Timed && newest.Sub(later(oldest, c.SavedAt)) > 2*checkpointInterval
	return !slotAhead || outlastsLag || t.absenceProvesLoss(ctx)
}

// absenceProvesLoss reports whether the outbox tables are readable and keep their rows. After an error it assumes so.
func (t *term) absenceProvesLoss(ctx context.Context) bool {
	if t.opt.InDatabase == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	deleted, err := t.opt.Store.Deleted(ctx, nil)
	if err == nil && (deleted.ByOthers || deleted.Rows > 0) {
		return false
	}
	_, certain, err := t.opt.InDatabase(ctx, nil)
	return certain || err != nil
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
		if r.checkpointer.Disabled() || !t.claim.Started() {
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

// noteRestorePoint requests the comparison of the newer topics after a sign of a restore, a missing slot or a start of
// the server. It is called after the fence, before anything is published.
func (t *term) noteRestorePoint(ctx context.Context, from origin, c *checkpoint.Checkpoint, cluster string, producers []sink.Producer) {
	if t.opt.NewerTopics == nil || !t.canCompare(from.history, c, cluster) {
		return
	}
	started := t.serverStarted(from.history, c)
	slotMissing := t.slotWasMissing(c)
	compares := t.compare.End() != c.CompareTo
	// A start or a missing slot alone is ordinary. A base backup has both.
	suspected := t.wentBack(from.history, c) || started && slotMissing || !started && compares
	if suspected || started || slotMissing {
		t.kafkaOnly.NoteRestorePoint(ctx, c, from.walEnd, producers, t.sink.Status().Producer, suspected)
	}
}
