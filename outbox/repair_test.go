package outbox

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// engines runs a check for the consumer in Go and for receive_record.
func engines(t *testing.T, check func(b *bench, v variant)) {
	t.Parallel()
	for _, v := range []variant{{name: "Go"}, byRecord} {
		t.Run(v.name, func(t *testing.T) { check(setup(t), v) })
	}
}

// tick runs an engine's retry timer once.
func (b *bench) tick(v variant, c *Consumer) {
	b.Helper()
	var err error
	if v.name == byRecord.name {
		err = sqlConsumer{Consumer: c}.retry(b.ctx, effect("billing"))
	} else {
		_, err = c.Retry(b.ctx, effect("billing"))
	}
	if err != nil {
		b.Error(err)
	}
}

const effectsSQL = `select coalesce(string_agg(aggregate_id || version, ' ' order by aggregate_id, n), '') from effects`

func TestRetryEvents(t *testing.T) {
	engines(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{})
		fail := func(c *Consumer, aggregate, eventType, why string) Message {
			m := message(aggregate, 1)
			m.Type = eventType
			must(0, v.process(b, c, m, func(context.Context, pgx.Tx, Message) error { return Permanent(errors.New(why)) }))
			return m
		}
		fail(c, "a", "OrderPaid", "unknown currency")
		fail(c, "b", "OrderPaid", "no address")
		fail(c, "c", "OrderPlaced", "unknown currency")
		fail(b.consumer(ConsumerOptions{Name: "other"}), "a", "OrderPaid", "unknown currency")
		crashed := fail(c, "d", "OrderPaid", "unknown currency")
		b.exec(`update parked_events set reason = 'crash', begun = 3 where aggregate_id = 'd'`)
		first := message("e", 1)
		reused := message("e", 2)
		reused.ID = first.ID
		b.sweepBySQL(c, day)
		b.give(v, c, message("a", 2), first, reused, old("f", 0, 2*day))

		b.runRecipe("consumer-repairs.md", "Retrying failed events")
		b.tick(v, c)
		b.expect("a1 a2 e1", effectsSQL)
		b.expect("2", `select retry_events('billing')::text`)
		b.expect("2", `select retry_events('billing')::text`)
		b.expect("0", `select retry_events('billing', $1)::text`, reused.ID)
		b.expect("0", `select retry_events('billing', $1, 'OrderPlaced')::text`, crashed.ID)
		b.expect("1", `select retry_events('billing', $1)::text`, crashed.ID)
		b.tick(v, b.consumer(ConsumerOptions{CrashGuard: true}))
		b.expect("a1 a2 b1 c1 d1 e1", effectsSQL)
		b.expect("0", `select retry_events('billing')::text`)
	})
}

func TestSkipEvent(t *testing.T) {
	engines(t, func(b *bench, v variant) {
		for _, c := range []struct {
			skipped, next int64
			want          string
		}{{1, 2, "a2"}, {0, 0, "a0"}} {
			b.exec(`select reset_consumer('billing'); delete from effects`)
			consumer := b.consumer(ConsumerOptions{})
			skipped := message("a", c.skipped)
			skipped.ID = uuid.MustParse(sampleID)
			must(0, v.process(b, consumer, skipped, refuseEvent))
			b.give(v, consumer, message("a", c.next))
			b.runRecipe("consumer-repairs.md", "Skipping an event")
			b.tick(v, consumer)
			b.expect(c.want, effectsSQL)
			b.give(v, consumer, skipped)
			b.expect(c.want, effectsSQL)
			b.expect("discarded: invoiced by hand", `select resolution from parked_events where event_id = $1 and resolved_by = user`, sampleID)
		}
	})
}

func TestRepairErrorsAndWarnings(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{Versions: IgnoreVersions})
	failed := message("a", 7)
	held := message("a", 3)
	must(c.Process(b.ctx, failed, refuseEvent))
	b.give(variant{}, c, held)

	var notice string
	config := must(pgx.ParseConfig(b.dsn))
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { notice = n.Code }
	conn := must(pgx.ConnectConfig(b.ctx, config))
	defer func() { _ = conn.Close(b.ctx) }()
	const warning = "01000"
	for _, step := range []struct{ sql, code string }{
		{`call sweep_consumer('biling', '1 day')`, warning},
		{`call sweep_consumer('biling', '1 day')`, warning},
		{`call sweep_consumer('billing', '1 day')`, ""},
		{`select retry_events('biling')`, "P0002"},
		{`select reset_consumer('biling')`, warning},
		{`select retry_events(null)`, "22023"},
		{`select retry_events('billing', gen_random_uuid())`, "P0002"},
		{`select skip_event('billing', null, 'why')`, "P0002"},
		{fmt.Sprintf(`select retry_events('billing', '%s')`, held.ID), warning},
		{fmt.Sprintf(`select skip_event('biling', '%s', 'why')`, failed.ID), "P0002"},
		{fmt.Sprintf(`select skip_event('billing', '%s', null)`, failed.ID), "22023"},
		{fmt.Sprintf(`select skip_event('billing', '%s', 'why')`, failed.ID), "55000"},
		{fmt.Sprintf(`select skip_event('billing', '%s', 'why', true)`, held.ID), "55000"},
		{fmt.Sprintf(`select skip_event('billing', '%s', 'why', true)`, failed.ID), ""},
		{fmt.Sprintf(`select skip_event('billing', '%s', 'why', true)`, failed.ID), "P0002"},
		{fmt.Sprintf(`select retry_events('billing', '%s')`, failed.ID), warning},
	} {
		notice = ""
		_, err := conn.Exec(b.ctx, step.sql)
		if sqlState(err)+notice != step.code {
			t.Errorf("%s: error %v, notice %q, want %q", step.sql, err, notice, step.code)
		}
	}
	b.tick(variant{}, c)
	b.expect("a3", effectsSQL)
}

// TestConsumerOnVersion10 checks that the library parks, retries and discards without version 11, and that Join then adds it.
func TestConsumerOnVersion10(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	for _, step := range must(SchemaOptions{Parts: Consumption}.objects())[0].steps[:10] {
		testkit.Exec(t, dsn, step...)
	}
	b := &bench{TB: t, ctx: t.Context(), pool: newPool(t, dsn)}
	c := b.consumer(ConsumerOptions{FirstVersion: FirstAny})
	failed := message("a", 2)
	for _, m := range []Message{failed, message("a", 1), message("a", 3), message("a", 0)} {
		must(c.Process(b.ctx, m, refuseEvent))
	}
	must(0, c.Discard(b.ctx, failed.ID, "obsolete"))
	report := must(c.Retry(b.ctx, acceptEvent))
	stats := must(c.Stats(b.ctx))
	if report.Applied != 2 || stats.Stale != 1 {
		t.Errorf("%+v, %+v", report, stats)
	}
	must(0, c.Join(b.ctx, "billing"))
	b.expect("stale", `select reason from consumer_failures`)
}

// TestRefusedUpgradeLeavesNoSchema checks that a consumer does not come to own the schema that "walpost init" needs.
func TestRefusedUpgradeLeavesNoSchema(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	for _, step := range must(SchemaOptions{Parts: Consumption}.objects())[0].steps[:11] {
		testkit.Exec(t, dsn, text(step))
	}
	conn := testkit.Connect(t, dsn)
	must(conn.Exec(t.Context(), fmt.Sprintf(`create role %[1]s; grant all on database %[2]s to %[1]s;
		grant all on all tables in schema public to %[1]s; set role %[1]s`, testkit.Unique("billing"), conn.Config().Database)))
	must(0, must(NewConsumer(conn, ConsumerOptions{Name: "billing"})).Join(t.Context(), "billing"))
	if got := must(scanText(conn.QueryRow(t.Context(), `select count(*)::text from pg_namespace where nspname = 'walpost'`))); got != "0" {
		t.Error("the consumer has created the schema walpost")
	}
}

// TestSkipOfRetriedEvent starts on version 11, which Join upgrades.
func TestSkipOfRetriedEvent(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	for _, step := range must(SchemaOptions{Parts: Consumption}.objects())[0].steps[:11] {
		testkit.Exec(t, dsn, text(step))
	}
	b := &bench{TB: t, ctx: t.Context(), pool: newPool(t, dsn)}
	c := b.consumer(ConsumerOptions{})
	must(0, c.Join(b.ctx, "billing"))
	m := message("a", 1)
	outage := errors.New("the tax service is down")
	fail := func(context.Context, pgx.Tx, Message) error { return Outage(outage) }
	if _, err := c.Process(b.ctx, m, fail); !errors.Is(err, outage) {
		t.Fatal(err)
	}
	const skip = `select skip_event('billing', $1, 'obsolete')`
	if err := b.try(skip, m.ID); sqlState(err) != "P0002" {
		t.Errorf("while the event is retried: %v", err)
	}
	must(c.Process(b.ctx, m, refuseEvent))
	b.exec(skip, m.ID)
}

// TestRetryEventsInBulk releases 100,000 failed events while a consumer receives later events of their aggregates,
// and two timers of each engine run. Every second aggregate has no versions.
func TestRetryEventsInBulk(t *testing.T) {
	inTier2(t)
	t.Parallel()
	const failed, later = 100_000, 5_000
	b := setup(t)
	b.exec(`insert into consumer_positions select 'billing', 'order', n, 0 from generate_series(1, $1, 2) n`, failed)
	b.exec(insertParkedRows+`n, nullif(n % 2, 0), 'failed', now() + interval '1 hour' from generate_series(1, $1) n`, failed)
	c := b.consumer(ConsumerOptions{})
	receiving := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for i := range later {
			if i == later/10 {
				close(receiving)
			}
			n := 1 + i*7919%failed
			if _, err := c.Process(b.ctx, message(fmt.Sprint(n), int64(n%2*2)), effect("billing")); err != nil {
				t.Error(err)
			}
		}
	})
	const finished = `select (not exists (select from parked_events where resolved_at is null))::text`
	for _, v := range []variant{{}, {}, byRecord, byRecord} {
		running.Go(func() {
			for range time.Tick(100 * time.Millisecond) {
				b.tick(v, c)
				if t.Failed() || b.text(finished) == "true" {
					return
				}
			}
		})
	}
	<-receiving
	b.expect(fmt.Sprint(failed), `select retry_events('billing')::text`)
	running.Wait()
	b.expect(fmt.Sprint(failed+later, failed+later), `select count(*) || ' ' || count(distinct event_id) from effects`)
	b.exec(`analyze`)
	b.expect(fmt.Sprint(failed), `select count(*)::text
		from (select distinct on (aggregate_id) event_id from effects order by aggregate_id, n) earliest
		join parked_events using (event_id) where reason = 'failed'`)
}
