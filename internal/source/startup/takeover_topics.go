package startup

import (
	"context"
	"errors"
	"maps"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/slot"
)

const (
	// narrowWithin is how long the slot is read for the topics of its events.
	narrowWithin = 30 * time.Second
	// maxNarrowed bounds their number.
	maxNarrowed = 1 << 14
	// usedWithin is how long Kafka may take to tell which topics have records.
	usedWithin = 2 * time.Second
)

// Narrow implements relay.Options.Narrow. A connector's router may be able to name every topic of the cluster. Another
// tool has published nothing from the slot that does not come again, or is in the tables. So only the topics of
// those events are looked at. If these are not known, the relay looks at all topics that the router can name.
//
// Reading the slot costs as much as relaying it, so it ends once every topic has come up that has recent records. On a first
// start without a predecessor there is no such topic, and the slot is not read at all.
func (c *Checks) Narrow(ctx context.Context, since *dedup.Since) *dedup.Since {
	if c.Outbox.Predecessor == nil || since.All && c.Snapshots.Named == nil {
		return since
	}
	used := c.usedTopics(ctx, since)
	within, cancel := context.WithTimeout(ctx, narrowWithin)
	defer cancel()
	coming, err := c.coming(within, used)
	for pg.IsPassing(err) && retry.Wait(within, time.Second) == nil {
		coming, err = c.coming(within, used)
	}
	if err != nil {
		if ctx.Err() == nil {
			c.Log.Warn("scanning all topics that the connector can route to: cannot determine the topics of the slot's events", zap.Error(err),
				zap.String("hint", "set topics.allow to limit the scan"))
		}
		return since
	}
	narrowed, can := *since, since.Topics
	narrowed.Topics = func(name string) bool { return can(name) && (coming[name] || since.All && c.Snapshots.Named[name]) }
	return &narrowed
}

// usedTopics are the topics in which another tool can have left records, without those that are looked at anyway; nil: not known.
func (c *Checks) usedTopics(ctx context.Context, since *dedup.Since) map[string]bool {
	if c.Kafka == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, usedWithin)
	defer cancel()
	used, err := c.Kafka.UsedTopics(ctx, *since)
	if err != nil {
		c.Log.Debug("cannot determine which topics have recent records", zap.Error(err))
		return nil
	}
	maps.DeleteFunc(used, func(name string, _ bool) bool { return since.All && c.Snapshots.Named[name] })
	return used
}

// coming are the topics of the events that the slot will send. If wanted is not nil, it stops when all of these are among them.
func (c *Checks) coming(ctx context.Context, wanted map[string]bool) (map[string]bool, error) {
	topics, found := make(map[string]bool), 0
	complete := func() bool { return wanted != nil && found == len(wanted) }
	if complete() {
		return topics, nil
	}
	translator, err := c.Outbox.NewComparingTranslator()
	if err != nil {
		return nil, err
	}
	if extras, ok := translator.(route.Extras); ok && extras.HasExtras() {
		return nil, errors.New("the connector also produces records other than events")
	}
	seen, err := rows.PeekTopics(ctx, c.Config, c.Hosts.Config(), c.Application, translator, c.Outbox.Messages, func(next *rows.Coming) (bool, error) {
		if name := next.Record.Topic; !topics[name] {
			if topics[name] = true; wanted[name] {
				found++
			}
		}
		return len(topics) <= maxNarrowed && !complete(), nil
	})
	switch {
	case errors.Is(err, slot.ErrNotFound):
		return topics, nil // it is made behind the snapshot
	case err != nil:
		return nil, err
	case !seen.All && !complete():
		return nil, errors.New("the slot's backlog cannot be read within " + narrowWithin.String())
	}
	return topics, nil
}
