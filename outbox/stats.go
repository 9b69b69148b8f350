package outbox

import (
	"context"
	"encoding/json"
	"time"
)

// Stats summarizes a consumer's tables, for metrics.
type Stats struct {
	Parked    map[Reason]int64
	OldestGap time.Duration // the age of the oldest open version gap
	Processed int64         // the planner's estimate of the rows in processed_events, for all consumers
	Floor     time.Time     // zero if nothing was swept
	Stale     int64         // the stale events of the last day that were never applied, as in the view consumer_failures
}

const statsSQL = `select
  coalesce((select jsonb_object_agg(reason, n) from (select reason, count(*) as n from {schema}parked_events
             where consumer = $1 and resolved_at is null group by 1) r), '{}')::text,
  coalesce((select extract(epoch from max(now() - parked_at))::float8 from {schema}parked_events
             where consumer = $1 and resolved_at is null and reason = 'gap'), 0),
  greatest((select reltuples from pg_class where oid = to_regclass($2)), 0)::bigint,
  (select nullif(floor, '-infinity') from {schema}consumer_floors where consumer = $1),
  (select count(*) from {schema}parked_events e where consumer = $1 and resolution = 'stale' and resolved_at > now() - interval '1 day'
      and not exists (select from {schema}processed_events p where p.consumer = $1 and p.event_id = e.event_id offset 0))`

// Stats queries the consumer's tables. It costs a scan of the parked events.
func (c *Consumer) Stats(ctx context.Context) (Stats, error) {
	var s Stats
	var parked string
	var gapSeconds float64
	var floor *time.Time
	err := c.queryRow(ctx, "read the state of consumer "+c.opt.Name, statsSQL, []any{c.opt.Name, c.sql.fill("{schema}processed_events")},
		&parked, &gapSeconds, &s.Processed, &floor, &s.Stale)
	if err != nil {
		return s, err
	}
	s.OldestGap = time.Duration(gapSeconds * float64(time.Second))
	s.Floor = valueOrZero(floor)
	err = json.Unmarshal([]byte(parked), &s.Parked)
	return s, err
}

// Progress describes the unfinished work of this process's Kafka loop, for metrics.
type Progress struct {
	// Lag is the distance from the first unfinished offset to the end offset, summed over the assigned partitions.
	Lag int64
	// Blocked is the longest time for which one event has been running or failing, or the loop has been unable to read or commit.
	// A rebalance counts too, so a health check should allow a minute.
	Blocked time.Duration
	// Lost counts the records that Kafka removed before they were read, and those whose effects may be missing because
	// the database has no bookmark for their partition. The loop's log names the cause and its remedy.
	Lost int64
	// MissingTopics counts the loop's topics that do not exist.
	MissingTopics int
}

// Progress returns the result of ConsumerOptions.Progress, or false if that is not set. It needs no database.
func (c *Consumer) Progress() (Progress, bool) {
	if c.opt.Progress == nil {
		return Progress{}, false
	}
	return c.opt.Progress(), true
}
