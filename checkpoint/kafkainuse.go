package checkpoint

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// kafkaInUse leaves a checkpoint out that was saved before the relay that has the slot now was started.
const kafkaInUse = `
select c.kafka_cluster from walpost.checkpoint c
  join pg_replication_slots s on s.slot_name = c.slot
  join pg_stat_activity a on a.pid = s.active_pid
 where c.slot = $1 and (to_jsonb(c) ->> 'saved_at')::timestamptz > a.backend_start`

// KafkaInUse is the id of the Kafka cluster to which the relay that has the slot now publishes. It is
// empty when the relay has not noted it yet.
func KafkaInUse(ctx context.Context, db Executor, slot string) (string, error) {
	rows, err := db.Query(ctx, kafkaInUse, slot)
	if err != nil {
		return "", noSessions(err)
	}
	ids, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil || len(ids) == 0 {
		return "", noSessions(err)
	}
	return ids[0], nil
}

// late finds a relay whose oldest event has waited for five minutes, and one that has run that long and noted nothing. A
// relay saves now and then while events wait, only to tell how old they are. Other roles may not see when it has begun.
const late = `
select c.updated_at, coalesce((to_jsonb(c) ->> 'saved_at')::timestamptz > a.backend_start, true)
  from walpost.checkpoint c join pg_replication_slots s on s.slot_name = c.slot
  join pg_stat_activity a on a.pid = s.active_pid
 where c.slot = $1 and c.updated_at < now() - interval '5 minutes'
   and ((to_jsonb(c) ->> 'saved_at')::timestamptz > greatest(a.backend_start, now() - interval '3 minutes')
     or (to_jsonb(c) ->> 'saved_at')::timestamptz < a.backend_start and a.backend_start < now() - interval '5 minutes')`

// Late is what the relay that has the slot has noted in the database, where that is long ago: everything that was
// committed before this time is published. It is zero where no event waits for long. began is false while that
// relay has noted nothing yet: then there may be no event that waits.
func Late(ctx context.Context, db Executor, slot string) (since time.Time, began bool, err error) {
	rows, err := db.Query(ctx, late, slot)
	if err == nil {
		_, err = pgx.ForEachRow(rows, []any{&since, &began}, func() error { return nil })
	}
	return since, began, noSessions(err)
}

// noSessions is noStore for a query that finds nothing if the server refuses to show its sessions.
func noSessions(err error) error {
	if err = noStore(err); pg.IsRefusal(err) && !errors.Is(err, ErrNoStore) {
		return nil
	}
	return err
}
