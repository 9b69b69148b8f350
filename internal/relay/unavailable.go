package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// Events of a partition that took nothing are in quarantine. The relay publishes them when the
// partition takes records again. If the partition had no leader, the cluster says when that is.
// If it had one, the relay tries one event of the topic now and then.
const probeInterval = time.Minute

// partitionsBack has the events of such topics tried again when it is time for that.
func (q *quarantine) partitionsBack(ctx context.Context, topics []string) {
	for _, topic := range topics {
		most, now := 0, q.now() // all
		if q.probed[topic].IsZero() {
			q.probed[topic] = now
		}
		flows := q.flowing[topic]
		delete(q.flowing, topic)
		if !q.sink.PartitionsBack(topic) && !flows {
			if now.Sub(q.probed[topic]) <= probeInterval {
				continue
			}
			q.probed[topic], most = now, 1
		}
		if err := callStore(ctx, func(call context.Context) error { return q.opt.Quarantine.Store.TryAgain(call, topic, most) }); err != nil {
			q.log.Warn("events stay in quarantine", zap.String("topic", topic), zap.Error(err))
		}
	}
}

// noteFlowing notes that a partition has taken an event that waited for it. Then all others of the topic are tried. The sink says only once
// that a partition is back, and events that were still on their way into quarantine then would be tried one a minute.
func (q *quarantine) noteFlowing(released []checkpoint.Quarantined) {
	for i := range released {
		if e := &released[i]; e.Reason == sink.Unavailable && !q.refusedKeys[nameOf(e.Topic, e.Key)] {
			q.flowing[e.Topic] = true
		}
	}
}

// notReleased notes why the events of a group were not sent. Of several, each is tried alone at
// once.
func (q *quarantine) notReleased(ctx context.Context, groups []checkpoint.Group, list []checkpoint.Quarantined, ids []int64, why error) error {
	if len(groups) > 1 {
		return q.opt.Quarantine.Store.Unreleased(ctx, ids, 0)
	}
	if groups[0].All { // the first one says it for all
		if err := q.opt.Quarantine.Store.NotTried(ctx, ids[:1], 0, explained(why)); err != nil || len(ids) == 1 {
			return err
		}
		return q.opt.Quarantine.Store.Unreleased(ctx, ids[1:], -1)
	}
	if e, ok := errors.AsType[*sink.DeliveryError](why); ok && e.Class == sink.Poison {
		return q.opt.Quarantine.Store.Unreleased(ctx, ids, 5*time.Second) // it is refused for the same reason as before
	}
	var head int64 // what the others wait for from now on; zero: they do already
	if !slices.ContainsFunc(list, func(e checkpoint.Quarantined) bool { return e.State != checkpoint.StateBehind }) {
		head = ids[0]
	}
	return q.opt.Quarantine.Store.NotTried(ctx, ids, head, explained(why))
}

// split tells the records that are there from the rest.
func split(records []*sink.Record, there []bool) (found, rest []*sink.Record) {
	for i, r := range records {
		if there[i] {
			found = append(found, r)
		} else {
			rest = append(rest, r)
		}
	}
	return found, rest
}
