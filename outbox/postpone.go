package outbox

import "context"

const (
	// mayCallSQL checks that the function $1 exists, which older tables may lack, and that the role may call it.
	mayCallSQL  = `select has_function_privilege(to_regproc($1), 'execute') is true`
	postponeSQL = `select {schema}walpost_postpone_blocked($1, $2)`

	// pausePostponingSQL shares the lock of walpost_postpone_lock, a function that older tables lack.
	pausePostponingSQL = `select pg_advisory_xact_lock_shared(hashtextextended('walpost.postpone.' || $1::text, 0))`

	// wakeFollowersSQL makes the waiting events due that can be next after event $4: the first arrival and the lowest version.
	wakeFollowersSQL = `with others as not materialized (
  select event_id, aggregate_version, seq from {schema}parked_events
   where consumer = $1 and aggregate_type = $2 and aggregate_id = $3 and resolved_at is null and reason <> 'too_old' and event_id <> $4::uuid
), earliest as (
  update {schema}parked_events set next_attempt_at = now() where consumer = $1 and event_id = (
    select event_id from {schema}parked_events where consumer = $1 and reason in ('gap', 'held') and next_attempt_at > now()
       and event_id = (select event_id from others order by seq limit 1) for update skip locked)
)
update {schema}parked_events set next_attempt_at = now() where consumer = $1 and event_id = (
  select event_id from {schema}parked_events where consumer = $1 and reason in ('gap', 'held') and next_attempt_at > now()
     and event_id = (select event_id from others order by aggregate_version, seq limit 1) for update skip locked)`
)

// postponeBlocked hides a long queue of blocked events from Retry for up to an hour. It does nothing on older tables.
func (c *Consumer) postponeBlocked(ctx context.Context, tx transaction) error {
	var possible bool
	err := tx.queryRow(ctx, mayCallSQL, c.sql.fill("{schema}walpost_postpone_blocked")).Scan(&possible)
	if err != nil || !possible {
		return err
	}
	return tx.exec(ctx, c.sql.fill(postponeSQL), c.opt.Name, c.opt.Versions == IgnoreVersions)
}

// wakeFollowers undoes postponeBlocked for the events that wait for m. Call it in the transaction that finishes m,
// so that Retry continues with them if this process does not.
func (c *Consumer) wakeFollowers(ctx context.Context, tx transaction, m *Message) error {
	if err := tx.exec(ctx, pausePostponingSQL, c.opt.Name); err != nil {
		return err
	}
	return tx.exec(ctx, c.sql.fill(wakeFollowersSQL), c.opt.Name, m.AggregateType, m.AggregateID, m.ID.String())
}
