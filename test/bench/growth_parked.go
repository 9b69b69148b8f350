package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

// consumerCalls is how often a job calls a function that handles one event.
const consumerCalls = 500

// receiveSQL passes version $2 of aggregate $1 to the consumer.
const receiveSQL = `
select count(*) from receive_record('billing', 'outbox.event.order', 0, 0, convert_to($1, 'UTF8'), '{}', '{id,aggregate_version}',
  array[convert_to(gen_random_uuid()::text, 'UTF8'), convert_to($2, 'UTF8')], now())`

// copyParkedSQL copies the state of aggregate 0 to the aggregates up to $1, which is far faster than receiving their events.
const copyParkedSQL = `
with positions as (
  insert into consumer_positions
  select copy.* from consumer_positions p, generate_series(1, $1::int) n, jsonb_populate_record(p, jsonb_build_object('aggregate_id', n)) copy)
insert into parked_events overriding user value
select copy.* from parked_events e, generate_series(1, $1::int) n,
       jsonb_populate_record(e, jsonb_build_object('aggregate_id', n, 'event_id', md5(n::text)::uuid)) copy`

// parkedJobs call the consumer's SQL while each aggregate has a parked event, which waits for its first version.
func (s *growthSite) parkedJobs() []growthJob {
	each := fmt.Sprint(", ", consumerCalls, " calls")
	receive := func(prefix string) func(int) []any {
		return func(i int) []any { return []any{fmt.Sprint(prefix, i), "1"} }
	}
	fail := s.execute("update parked_events set reason = 'failed' where resolved_at is null", "analyze parked_events")
	age := s.execute("update parked_events set resolved_at = now() - interval '60 days', resolved_by = 'benchmark', resolution = 'skipped'", "analyze parked_events")
	return []growthJob{
		{name: "receive_record" + each, needed: true, prepare: s.parkEvents, run: s.callMany(receiveSQL, receive("other"))},
		{name: "receive_record, releasing" + each, run: s.callMany(receiveSQL, receive(""))},
		{name: "retry_parked, nothing due" + each, run: s.callMany("select from retry_parked('billing')", nil)},
		{name: "consumer_health and consumer_failures", run: s.callOnce("select * from consumer_health; select * from consumer_failures")},
		{name: "continue_at_first", needed: true, run: s.callOnce("select continue_at_first('billing')")},
		{name: "retry_parked" + each, run: s.callMany("select from retry_parked('billing')", nil)},
		{name: "retry_events", prepare: fail, run: s.callOnce("select retry_events('billing')")},
		{name: "sweep_consumer", prepare: age, run: s.callOnce("call sweep_consumer('billing', interval '30 days')")},
		{name: "reset_consumer", run: s.callOnce("select reset_consumer('billing')")},
	}
}

func (s *growthSite) parkEvents(ctx context.Context) error {
	if _, err := outbox.Migrate(ctx, s.sql, outbox.MigrateOptions{}); err != nil {
		return err
	}
	if _, err := s.sql.Exec(ctx, receiveSQL, "0", "2"); err != nil {
		return err
	}
	copied, err := s.sql.Exec(ctx, copyParkedSQL, s.size-1)
	if err != nil {
		return err
	}
	if copied.RowsAffected() != int64(s.size-1) {
		return errors.New("the event after a version gap was not parked")
	}
	return s.exec(ctx, "analyze")
}

// inSession runs do on a new connection, whose backend the cpuMeter counts.
func (s *growthSite) inSession(ctx context.Context, do func(*pgx.Conn) error) error {
	conn, err := pgx.Connect(ctx, s.pg.SocketDSN(s.db))
	if err != nil {
		return err
	}
	return errors.Join(do(conn), conn.Close(ctx))
}

func (s *growthSite) callOnce(sql string) step {
	return func(ctx context.Context) error {
		return s.inSession(ctx, func(conn *pgx.Conn) error {
			_, err := conn.Exec(ctx, sql)
			return err
		})
	}
}

// callMany runs a statement in consumerCalls transactions. args returns the arguments of each, and may be nil.
func (s *growthSite) callMany(sql string, args func(call int) []any) step {
	return func(ctx context.Context) error {
		return s.inSession(ctx, func(conn *pgx.Conn) (err error) {
			for i := 0; i < consumerCalls && err == nil; i++ {
				var values []any
				if args != nil {
					values = args(i)
				}
				_, err = conn.Exec(ctx, sql, values...)
			}
			return err
		})
	}
}
