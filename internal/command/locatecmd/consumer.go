package locatecmd

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/pg"
)

// consumerSQL returns whether the tables have retry_events, and whether they have any trace of the consumer.
const consumerSQL = `
select to_regproc($2) is not null,
       exists (select from {schema}processed_events where consumer = $1)
    or exists (select from {schema}consumer_positions where consumer = $1)
    or exists (select from {schema}parked_events where consumer = $1)`

// keptEventsSQL returns the parked events of some aggregates at any age, and whatever the consumer has of one id.
const keptEventsSQL = `
with kept as (
  select * from {schema}parked_events
   where consumer = $1 and (event_id = $2 or aggregate_type = any ($3) and aggregate_id = any ($4) and resolved_at is null)
   order by seq limit $5)
select event_id, aggregate_type, aggregate_id, coalesce(aggregate_version, 0), event_type, coalesce(record_time, parked_at) from kept
union all
select event_id, '', '', 0, '', processed_at from {schema}processed_events
 where consumer = $1 and event_id = $2 and not exists (select from kept)`

// receiptsSQL returns a receipt for each event, in the order of the arrays.
const receiptsSQL = `
select exists (select from {schema}processed_events d where d.consumer = $1 and d.event_id = e.id offset 0) as processed,
       coalesce(case when p.resolved_at is null then p.reason end, '') as parked,
       coalesce(left(p.error, 500), '') as error,
       coalesce(p.next_attempt_at = 'infinity', false) as never_retried,
       coalesce(left(p.resolution, 500), '') as resolution,
       coalesce(a.version, 0) as position,
       (select nullif(greatest(floor, positions), '-infinity') from {schema}consumer_floors where consumer = $1) as floor
  from unnest($2::uuid[], $3::text[], $4::text[], $5::bigint[]) with ordinality e (id, type, aggregate, version, n)
  left join {schema}parked_events p on p.consumer = $1 and p.event_id = e.id and (p.aggregate_version <> nullif(e.version, 0)) is not true
  left join {schema}consumer_positions a on a.consumer = $1 and a.aggregate_type = e.type and a.aggregate_id = e.aggregate
 order by e.n`

// fill puts the consumer's schema into a statement.
func (c Consumer) fill(statement string) string {
	return strings.ReplaceAll(statement, "{schema}", pg.QuoteIdent(c.Schema)+".")
}

// readConsumer gives each event its receipt.
func (s *search) readConsumer(ctx context.Context, session *command.Session) error {
	c := s.Consumer
	conn, err := pg.Connect(ctx, c.Database, "walpost/locate")
	if err != nil {
		return problem.New(err.Error(), problem.Plain("check --consumer-dsn or WALPOST_CONSUMER_DSN, and that the server is running"))
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if err := pg.MayReadConsumer(ctx, conn, c.Schema); err != nil {
		return err
	}
	err = conn.QueryRow(ctx, c.fill(consumerSQL), c.Name, c.fill("{schema}retry_events")).Scan(&s.hasRepairs, &s.consumerKnown)
	if err != nil {
		return problem.New(pg.Describe(err).Error(), problem.Plain("name the consumer's database with --consumer-dsn and its schema with --schema; "+
			"the role needs SELECT on processed_events, parked_events, consumer_positions and consumer_floors"))
	}
	if err := s.addKeptEvents(ctx, conn); err != nil {
		return err
	}
	var ids, types, aggregates []string
	var versions []int64
	for _, e := range s.events {
		ids = append(ids, e.ID.String())
		types = append(types, e.AggregateType)
		aggregates = append(aggregates, e.AggregateID)
		versions = append(versions, e.Version)
	}
	rows, _ := conn.Query(ctx, c.fill(receiptsSQL), c.Name, ids, types, aggregates, versions) // rows has the error
	receipts, err := pgx.CollectRows(rows, pgx.RowToStructByName[receipt])
	if err != nil {
		return pg.Describe(err)
	}
	for i, e := range s.events {
		e.receipt = receipts[i]
		if c.ByVersion && e.Version > 0 && e.receipt.Processed && e.receipt.Resolution == "" {
			return problem.WithHint(errors.New("the consumer stores ids, so --by-version would hide its stale events"), "omit --by-version")
		}
	}
	s.searched = append(s.searched, "consumer "+c.Name)
	s.noteFailure("the consumer's failing events", s.readFailing(ctx, conn, session))
	return nil
}

// addKeptEvents adds the selected events that only the consumer still has.
func (s *search) addKeptEvents(ctx context.Context, conn *pgx.Conn) error {
	id, _ := uuid.Parse(s.Event) // no stored event has the nil UUID
	var types, aggregates []string
	if s.Event == "" {
		types = append(types, s.Aggregate.Type)
		aggregates = append(aggregates, s.Aggregate.ID)
		for _, e := range s.events { // the consumer may derive the type from the topic
			types = append(types, e.AggregateType)
			aggregates = append(aggregates, e.AggregateID)
		}
	}
	kept := event{doubt: "its record is outside what was searched"}
	into := []any{&kept.ID, &kept.AggregateType, &kept.AggregateID, &kept.Version, &kept.Type, &kept.written}
	rows, _ := conn.Query(ctx, s.Consumer.fill(keptEventsSQL), s.Consumer.Name, id.String(), types, aggregates, maxEvents+1)
	_, err := pgx.ForEachRow(rows, into, func() error {
		if slices.ContainsFunc(s.events, func(e *event) bool { return e.ID == kept.ID }) {
			return nil
		}
		kept.id = kept.ID.String()
		return s.add(new(kept))
	})
	return err
}
