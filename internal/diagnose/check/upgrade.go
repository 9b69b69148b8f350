package check

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// refusedTopicsSQL lists the topics that Kafka refuses to the running relay too: their events are in quarantine, or were
// discarded without the topic ever being used.
const refusedTopicsSQL = `
select distinct topic from walpost.quarantine q
 where slot = any($1) and reason = any($2) and state <> 'published'
   and (state <> 'discarded' or not exists (select from walpost.checkpoint_offset o where o.slot = q.slot and o.topic = q.topic))`

const hasQuarantinedSQL = `select exists (select from walpost.quarantine where slot = any($1) and reason = $2)`

// relayCannotRouteEither reports whether the running relay has the same topic template, and has quarantined unroutable rows.
func (d *database) relayCannotRouteEither(ctx context.Context, shares []string) bool {
	last, _ := checkpoint.LastTopic(ctx, d.conn, d.firstShare())
	var quarantined bool
	err := d.conn.QueryRow(ctx, hasQuarantinedSQL, shares, health.NotMappable).Scan(&quarantined)
	return err == nil && quarantined && last == d.cfg.Routing()
}

// excuseStrayRows finds the routing faults that concern single rows, and so must not block an upgrade. A new mapping that
// routes no row still fails, and so does excluding a topic that is in use. checkOwnTables reports unreadable tables.
func (d *database) excuseStrayRows(ctx context.Context) {
	if !d.beforeUpgrade {
		return
	}
	shares := checkpoint.Shares(d.cfg.Postgres.Slot, d.cfg.Postgres.Shares)
	rows, _ := d.conn.Query(ctx, refusedTopicsSQL, shares, []string{sink.TopicMissing, sink.TopicDenied, sink.Unavailable})
	d.topics.refused, _ = pgx.CollectRows(rows, pgx.RowTo[string])

	if len(d.topics.names) == 0 && !d.relayCannotRouteEither(ctx, shares) {
		return
	}
	if routing := &d.facts.Routing; routing.Err != nil {
		routing.Err, routing.Warnings = nil, append(routing.Warnings, routing.Err)
	}
	if d.stored != nil {
		for partition := range d.stored.Offsets {
			if slices.Contains(d.topics.notAllowed, partition.Topic) {
				return
			}
		}
	}
	d.topics.strayRows = true
}
