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

func TestSweepUnderAnotherSearchPath(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, `create schema inbox; set local search_path = inbox; `+must(SQL(SchemaOptions{Parts: Consumption})),
		`insert into inbox.processed_events values ('billing', gen_random_uuid(), now() - interval '31 days')`)
	testkit.Exec(t, dsn, `do $$ begin set search_path = inbox; call sweep_consumer('billing', interval '30 days'); end $$`,
		`do $$ begin assert not exists (select from inbox.processed_events), 'the id was not swept'; end $$`)
}
