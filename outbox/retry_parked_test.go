package outbox

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

func TestKeylessEventsAreRetriedIndependently(t *testing.T) {
	t.Parallel()
	b := setup(t)
	inGo := b.consumer(ConsumerOptions{Name: "go"})
	inSQL := sqlConsumer{Consumer: b.consumer(ConsumerOptions{Name: "sql"})}
	poison := message("", 0)
	for _, m := range []Message{poison, message("", 0), message("", 0)} {
		must(inGo.Process(b.ctx, m, refuseEvent))
		must(inSQL.receive(b.ctx, withHeaders(m), refuseEvent))
	}
	refusePoison := func(ctx context.Context, tx pgx.Tx, m Message) error {
		if m.ID == poison.ID {
			return refuseEvent(ctx, tx, m)
		}
		return nil
	}
	b.exec(`update parked_events set next_attempt_at = now()`)
	must(inGo.Retry(b.ctx, refusePoison))
	if err := inSQL.retry(b.ctx, refusePoison); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"go", "sql"} {
		b.expect("failed applied applied", `select string_agg(coalesce(resolution, reason), ' ' order by seq) from parked_events where consumer = $1`, name)
	}
}

func TestLongQueueIsReleasedInParts(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.exec(`insert into parked_events (consumer, event_id, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version,
			topic, kafka_partition, kafka_offset, reason, next_attempt_at)
		select 'billing', gen_random_uuid(), 't', 'a', v, '', 1, 't', 0, v, 'gap', now() + interval '1 hour' from generate_series(2, 1005) v`)
	const applied = `select concat_ws(' ', count(*) filter (where outcome = 'apply'), max(aggregate_version)) from `
	b.expect("1001 1001", applied+`receive_record('billing', 't', 0, 0, 'a', '', '{id,aggregate_version}', '{1,1}', now(), any_id => true)`)
	b.expect("4 1005", applied+`retry_parked('billing')`)
	b.expect("0", applied+`retry_parked('billing')`)
}

func TestLargeEventsAreReleasedInParts(t *testing.T) {
	t.Parallel()
	b := setup(t)
	// Version 2 alone exceeds the limit, and the last events have no version.
	b.exec(`insert into parked_events (consumer, event_id, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version,
			topic, kafka_partition, kafka_offset, reason, next_attempt_at, value)
		select 'billing', gen_random_uuid(), 't', 'a', case when n < 5 then n end, '', n, 't', 0, n,
		       case when n < 5 then 'gap' else 'held' end, now() + interval '1 hour', convert_to(repeat(repeat('x', 1024), 1024 * mib), 'UTF8')
		  from (values (2, 17), (3, 8), (4, 8), (5, null), (6, 1)) sizes (n, mib)`)
	const applied = `select coalesce(string_agg(schema_version::text, ' ') filter (where outcome = 'apply'), '') from `
	b.expect("1 2", applied+`receive_record('billing', 't', 0, 0, 'a', '', '{id,aggregate_version}', '{1,1}', now(), any_id => true)`)
	for _, want := range []string{"3 4", "5 6", ""} {
		b.expect(want, applied+`retry_parked('billing')`)
	}
}

func TestSweepUnderAnotherSearchPath(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, `create schema inbox; set local search_path = inbox; `+must(SQL(SchemaOptions{Parts: Consumption})),
		`insert into inbox.processed_events values ('billing', gen_random_uuid(), now() - interval '31 days')`)
	testkit.Exec(t, dsn, `do $$ begin set search_path = inbox; call sweep_consumer('billing', interval '30 days'); end $$`,
		`do $$ begin assert not exists (select from inbox.processed_events), 'the id was not swept'; end $$`)
}
