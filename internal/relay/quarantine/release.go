package quarantine

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

const (
	// lookUpTime is how long a release waits for a topic's metadata.
	lookUpTime = 5 * time.Second
	// releaseAtOnce is how many events are published before the store is updated.
	releaseAtOnce = 2000
)

// releaseAll releases keys together. A key with an event that is refused again waits, and the others continue.
// After any other failure each key is released alone, so that one cannot block the rest. Keys not tried before
// until stay due.
func (q *Keeper) releaseAll(delivery, intake context.Context, groups []checkpoint.Group, until time.Time) (err error) {
	for {
		q.refusedKeys = make(map[string]bool)
		over, err := q.release(delivery, intake, groups)
		if over || len(groups) == 1 || err != nil && health.FromPostgres(err) {
			return err
		}
		all := len(groups)
		groups = slices.DeleteFunc(groups, func(g checkpoint.Group) bool { return q.refusedKeys[nameOf(g.Topic, g.Key)] })
		if len(groups) == 0 || len(groups) == all {
			break
		}
	}
	for i := range groups {
		if intake.Err() != nil || i > 0 && time.Now().After(until) {
			break
		}
		_, failed := q.release(delivery, intake, groups[i:i+1])
		err = errors.Join(err, failed)
	}
	return err
}

// release publishes the events of some groups in order, and unblocks the groups when none are left. New events are
// quarantined meanwhile; near the end they wait in memory. over says that no group has to wait any more.
func (q *Keeper) release(delivery, intake context.Context, groups []checkpoint.Group) (over bool, err error) {
	last, waiting := false, groups[:0:0]
	defer func() {
		for _, g := range waiting {
			q.sink.Hold(sink.Group(g)) // it did not come to its end
		}
	}()
	kept := func(groups []checkpoint.Group) bool {
		waits := func(g checkpoint.Group) bool { return !q.sink.Settled(sink.Group(g)) }
		for deadline := time.Now().Add(lookUpTime); slices.ContainsFunc(groups, waits); {
			if retry.Wait(intake, 5*time.Millisecond) != nil || time.Now().After(deadline) {
				return false
			}
		}
		return true
	}
	if !q.full.Load() { // else the release makes room for them
		kept(groups)
	}
	most := releaseAtOnce
	if groups[0].All {
		most = 1 // the first one shows whether the topic takes it
	}
	defer q.sink.Unreserve()
	for q.sink.Reserve(intake); intake.Err() == nil && !q.term.Ended(); q.sink.Reserve(intake) {
		list, all, err := q.opt.Store.Release(delivery, groups, most)
		if errors.Is(err, checkpoint.ErrHeld) {
			return false, nil // it stays due
		}
		if err != nil {
			return false, err
		}
		if len(list) == 0 && last {
			held, err := q.heldKeys(delivery, groups)
			if err != nil {
				return false, err
			}
			waiting = nil
			q.free(groups, held)
			return true, nil
		}
		if all && !last {
			last, waiting = true, groups
			for _, g := range groups {
				last = q.sink.HoldBack(sink.Group(g)) && last
			}
		}
		if len(list) == 0 {
			if !kept(groups) {
				return true, nil // others have to make room for them first
			}
			continue
		}
		goesOn, err := q.publish(delivery, groups, list)
		if groups[0].All {
			q.tried(groups[0].Topic, goesOn)
		}
		if err != nil || !goesOn {
			return false, err
		}
		most = releaseAtOnce
	}
	return false, nil
}

// heldKeys returns the keys that stay blocked when a topic is unblocked. The sink may not know those whose event
// an operator replaced or took back while it waited for the topic.
func (q *Keeper) heldKeys(ctx context.Context, groups []checkpoint.Group) (held []sink.Group, err error) {
	if !groups[0].All {
		return nil, nil
	}
	var keys []checkpoint.Group
	err = callStore(ctx, func(ctx context.Context) (err error) {
		keys, err = q.opt.Store.HeldKeys(ctx, groups[0].Topic)
		return err
	})
	for _, g := range keys {
		held = append(held, sink.Group(g))
	}
	return held, err
}

// free unblocks groups that have nothing in quarantine any more.
func (q *Keeper) free(groups []checkpoint.Group, held []sink.Group) {
	q.mu.Lock()
	for _, g := range groups {
		delete(q.leftOut, groupName(g))
	}
	q.mu.Unlock()
	free := slices.DeleteFunc(slices.Clone(groups), func(g checkpoint.Group) bool { return !q.sink.Free(sink.Group(g), held...) })
	if len(free) > 0 { // a key can be personal data
		q.log.Info("keys unblocked; publishing resumed", zap.String("topic", free[0].Topic), zap.Int("keys", len(free)))
	}
}
