package check

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/source/routing"
	"github.com/walpost/walpost/sink"
)

// writtenTopicsSQL leaves out a connector's heartbeats, which the relay skips if their topic is not allowed.
const writtenTopicsSQL = `
select array(select distinct topic from walpost.checkpoint_offset where slot = any($1) and not starts_with(topic, '__debezium-heartbeat'))`

// quarantinedTopicsSQL lists the topics that the running relay cannot publish to either, with the reasons: their events are
// in quarantine, or were discarded without the topic ever being used.
const quarantinedTopicsSQL = `
select distinct topic, reason from walpost.quarantine q
 where slot = any($1) and reason = any($2) and state <> 'published'
   and (state <> 'discarded' or not exists (select from walpost.checkpoint_offset o where o.slot = q.slot and o.topic = q.topic))`

const hasQuarantinedSQL = `select exists (select from walpost.quarantine where slot = any($1) and reason = $2)`

const clusterInUseSQL = `
select coalesce(max(kafka_cluster), ''), exists (select from walpost.gap where slot = any($1) and reason = $2 and closed_at is null)
  from walpost.checkpoint where slot = any($1) and slot in (%s)`

// relayCannotRouteEither reports whether the running relay has the same topic template, and has quarantined unroutable rows.
func (d *database) relayCannotRouteEither(ctx context.Context, shares []string) bool {
	last, _ := checkpoint.LastTopic(ctx, d.conn, d.firstShare())
	var quarantined bool
	err := d.conn.QueryRow(ctx, hasQuarantinedSQL, shares, health.NotMappable).Scan(&quarantined)
	return err == nil && quarantined && last == d.cfg.Routing()
}

// compareWithRelay adds the topics and the cluster in use before an upgrade, and gathers the facts that excuse faults. Rows without a legal
// topic only warn, unless a new mapping routes no row.
func (d *database) compareWithRelay(ctx context.Context) {
	if !d.beforeUpgrade {
		return
	}
	shares, routesRows := checkpoint.Shares(d.cfg.Postgres.Slot, d.cfg.Postgres.Shares), len(d.topics.names) > 0
	if d.facts.OwnTables.OK() {
		if err := cmp.Or(d.readTopicsInUse(ctx, shares), d.readClusterInUse(ctx, shares)); err != nil {
			d.facts.OwnTables.Outcome = d.unlessDenied(pg.Describe(err))
		}
	}
	if len(d.upgrade.InUse) > 0 {
		watcher := routing.Watcher{Config: d.cfg, Outbox: d.outbox, Hosts: d.hosts, Store: d.newStore(), Application: application}
		defer watcher.Store.Close(ctx)
		d.upgrade.SameRouting = watcher.Unchanged(ctx, d.tables)
	}
	if r := &d.facts.Routing; r.Err != nil && (routesRows || d.upgrade.SameRouting || d.relayCannotRouteEither(ctx, shares)) {
		r.Err, r.Warnings = nil, append(r.Warnings, r.Err)
	}
}

func (d *database) readTopicsInUse(ctx context.Context, shares []string) error {
	var written []string
	if err := d.conn.QueryRow(ctx, writtenTopicsSQL, shares).Scan(&written); err != nil {
		return err
	}
	if !d.topics.dated {
		d.upgrade.InUse = slices.DeleteFunc(written, func(name string) bool { return !d.outbox.Produces(name) })
	}
	for _, name := range d.upgrade.InUse {
		d.topics.add(name, math.MaxInt)
	}
	d.upgrade.Quarantined = make(map[string][]string)
	var topic, reason string
	rows, _ := d.conn.Query(ctx, quarantinedTopicsSQL, shares, []string{sink.TopicMissing, sink.TopicDenied, sink.Unavailable})
	_, err := pgx.ForEachRow(rows, []any{&topic, &reason}, func() error {
		d.upgrade.Quarantined[topic] = append(d.upgrade.Quarantined[topic], reason)
		return nil
	})
	return err
}

// readClusterInUse notes the Kafka cluster of the running relay, and whether any share has a gap from a change of cluster.
func (d *database) readClusterInUse(ctx context.Context, shares []string) error {
	running := "select slot_name::text from pg_replication_slots where active"
	if checkpoint.IsCursor(shares[0]) {
		running = "select source from walpost.poll_cursor where " + checkpoint.Leased
	}
	return d.conn.QueryRow(ctx, fmt.Sprintf(clusterInUseSQL, running), shares, checkpoint.AnotherKafka).Scan(&d.upgrade.Cluster, &d.upgrade.ClusterChanged)
}
