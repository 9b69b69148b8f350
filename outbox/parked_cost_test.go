package outbox

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// insertParkedRows begins a statement that continues with the aggregate's id, the version, the reason and the next attempt.
const insertParkedRows = `insert into parked_events (consumer, event_id, aggregate_type, event_type, schema_version, topic,
	kafka_partition, kafka_offset, parked_at, aggregate_id, aggregate_version, reason, next_attempt_at)
select 'billing', gen_random_uuid(), 'order', 'moved', 1, 'orders', 0, 0, now() - interval '1 day', `

// rowsRead returns how many rows of parked_events the work reads. The consumer runs inside one transaction,
// whose statistics are exact, and which is rolled back.
func (b *bench) rowsRead(work func(*Consumer)) int {
	const read = `select seq_tup_read + idx_tup_fetch from pg_stat_xact_user_tables where relid = 'parked_events'::regclass`
	tx := must(b.pool.Begin(b.ctx))
	defer rollback(b.ctx, tx)
	var before, after int
	must(0, tx.QueryRow(b.ctx, read).Scan(&before))
	work(must(NewConsumer(tx, b.consumer(ConsumerOptions{}).opt)))
	must(0, tx.QueryRow(b.ctx, read).Scan(&after))
	return after - before
}

// TestCostDoesNotGrowWithParkedEvents also runs with misleading statistics, as in the first minutes of an incident.
func TestCostDoesNotGrowWithParkedEvents(t *testing.T) {
	engines(t, func(b *bench, v variant) {
		const singles = insertParkedRows + `n, 2, 'gap', now() from generate_series(1, 500) n;`
		const queues = insertParkedRows + `'plain', null, 'failed', now() + interval '1 hour';` +
			insertParkedRows + `'plain', null, 'held', now() from generate_series(1, 500);` +
			insertParkedRows + `'versioned', 1, 'failed', now() + interval '1 hour';` +
			insertParkedRows + `'versioned', n, 'gap', now() from generate_series(2, 500) n;`
		const analyze = `analyze parked_events;`
		b.exec(`alter table parked_events set (autovacuum_enabled = off)`)
		for _, statistics := range []struct{ name, fill string }{
			{"missing", singles + queues},
			{"resolved", singles + `update parked_events set resolved_at = now();` + analyze + singles + queues},
			{"outdated", singles + analyze + queues},
			{"current", singles + queues + analyze},
		} {
			b.exec(`truncate parked_events;` + statistics.fill)
			b.exec(`insert into consumer_positions select consumer, aggregate_type, aggregate_id, 0 from parked_events on conflict do nothing`)
			b.tick(v, b.consumer(ConsumerOptions{}))
			for work, rows := range b.measureParkedCosts(v) {
				if rows > 50 {
					b.Errorf("with %s statistics, %s reads %d rows each time", statistics.name, work, rows)
				}
			}
		}
	})
}

// measureParkedCosts returns how many rows each kind of work reads for one event or call.
func (b *bench) measureParkedCosts(v variant) map[string]int {
	const repeats = 10 // enough for PostgreSQL to consider generic plans
	costs := map[string]int{}
	for name, work := range map[string]func(*Consumer){
		"an idle retry":     func(c *Consumer) { b.tick(v, c) },
		"holding":           func(c *Consumer) { b.give(v, c, message("plain", 0)) },
		"parking a version": func(c *Consumer) { b.give(v, c, message("versioned", 999)) },
	} {
		costs[name] = b.rowsRead(func(c *Consumer) {
			for range repeats {
				work(c)
			}
		}) / repeats
	}
	b.exec(`select retry_events('billing')`)
	b.exec(`update parked_events set reason = 'crash' where seq - $1 in (select seq from parked_events where reason = 'failed')`, repeats)
	costs["releasing"] = b.rowsRead(func(c *Consumer) { b.tick(v, c) }) / (2 * repeats)
	return costs
}

// TestParkingAfterAnalyzeOfSmallTable lets a connection choose its plans while parked_events is nearly empty.
func TestParkingAfterAnalyzeOfSmallTable(t *testing.T) {
	inTier2(t)
	engines(t, func(b *bench, v variant) {
		const repeats = 8 // enough for PostgreSQL to consider generic plans
		const few = insertParkedRows + `n, null, 'failed', now() from generate_series(1, 3) n;`
		b.exec(`alter table parked_events set (autovacuum_enabled = off)`)
		for name, fill := range map[string]string{
			"no":       "",
			"parked":   few,
			"resolved": few + `update parked_events set resolved_at = now();`,
			"deleted":  few + `delete from parked_events;`,
		} {
			b.exec(`truncate parked_events;` + fill)
			b.exec(`analyze parked_events`)
			park := func(c *Consumer) {
				for n := range int64(repeats) {
					for _, m := range []Message{message("plain", 0), message("versioned", n+1), message(fmt.Sprint("single", n), 0)} {
						must(0, v.process(b, c, m, refuseEvent))
					}
				}
			}
			rows := b.rowsRead(func(c *Consumer) {
				park(c)
				must(0, c.exec(b.ctx, "fill", insertParkedRows+`'plain', null, 'held', now() from generate_series(1, 1000)`))
				must(0, v.process(b, c, message("another", 0), refuseEvent))
				park(c)
			})
			if rows >= 1000 {
				b.Errorf("after an ANALYZE with %s events, parking reads %d rows", name, rows)
			}
		}
	})
}

func TestApplicationKeepsItsPlannerSettings(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	for _, want := range []string{"on", "off"} {
		check := func(ctx context.Context, tx pgx.Tx, m Message) error {
			if got := must(scanText(tx.QueryRow(ctx, `show enable_seqscan`))); got != want {
				t.Errorf("at %s, enable_seqscan is %s, want %s", &m, got, want)
			}
			return nil
		}
		must(0, b.in(func(tx pgx.Tx) error {
			must(tx.Exec(b.ctx, `set local enable_seqscan = `+want))
			for _, version := range []int64{0, 1, 1, 3, 0} { // applied twice, stale, parked, held
				m := message(want, version)
				must(c.ProcessTx(b.ctx, tx, m, check))
				must(0, check(b.ctx, tx, m))
			}
			return nil
		}))
	}
}

// TestPostponedEventsContinue checks that each way of unblocking an aggregate reaches events that the timer has postponed.
func TestPostponedEventsContinue(t *testing.T) {
	engines(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{})
		b.exec(`insert into consumer_positions select 'billing', 'order', n, 0 from generate_series(1, 200) n`)
		b.exec(insertParkedRows + `n, 2, 'gap', now() from generate_series(1, 200) n`)
		failed := map[string]Message{}
		for _, aggregate := range []string{"1", "2", "3"} {
			failed[aggregate] = message(aggregate, 1)
			must(0, v.process(b, c, failed[aggregate], refuseEvent))
		}
		b.tick(v, c)
		b.expect("0", `select count(*)::text from parked_events where next_attempt_at <= now()`)

		must(0, c.Discard(b.ctx, failed["1"].ID, "obsolete"))
		b.exec(`select skip_event('billing', $1, 'obsolete')`, failed["2"].ID)
		ctx, stop := context.WithCancel(b.ctx)
		defer stop()
		interrupted := b.consumer(ConsumerOptions{Observe: func(Result) { stop() }})
		if _, err := interrupted.Resume(ctx, effect("billing"), ParkedFilter{AggregateID: "3"}); err == nil {
			b.Error("the release was not interrupted")
		}
		b.exec(`select continue_at(consumer, event_id) from parked_events where aggregate_id = '4'`)
		b.give(inCallersTx, c, message("5", 1))
		b.give(v, c, message("6", 1))
		b.tick(v, c)
		b.expect("12 22 31 32 42 51 52 61 62", effectsSQL)
	})
}

// TestDeliveryBesidePostponing delivers a missing version while the timer has locked the event that waits for it.
func TestDeliveryBesidePostponing(t *testing.T) {
	engines(t, func(b *bench, v variant) {
		b.exec(`insert into consumer_positions select 'billing', 'order', n, 0 from generate_series(1, 200) n`)
		b.exec(insertParkedRows + `n, 2, 'gap', now() from generate_series(1, 200) n`)
		timer := must(b.pool.Begin(b.ctx))
		defer rollback(b.ctx, timer)
		must(timer.Exec(b.ctx, `select retry_parked('billing')`))
		applied := make(chan string, 1)
		go func() { applied <- b.give(v, b.consumer(ConsumerOptions{}), message("1", 1)) }()
		testkit.Await(b, "the delivery to wait or finish", func() bool { return len(applied) > 0 || b.countLockWaits() == "1" })
		must(0, timer.Commit(b.ctx))
		if got := <-applied; got != "1 2" {
			b.Errorf("applied %q", got)
		}
	})
}

// TestContinueAtFirstIsLinear has statistics from before the events were parked.
func TestContinueAtFirstIsLinear(t *testing.T) {
	t.Parallel()
	b := setup(t)
	const aggregates = 500
	const singles = insertParkedRows + `n, 2, 'gap', now() from generate_series(1, 500) n;`
	b.exec(`alter table parked_events set (autovacuum_enabled = off)`)
	for name, before := range map[string]string{
		"no":       "",
		"parked":   insertParkedRows + `'plain', null, 'failed', now();`,
		"resolved": singles + `update parked_events set resolved_at = now();`,
	} {
		b.exec(`truncate parked_events, consumer_positions;` + before + `analyze parked_events, consumer_positions;` + singles)
		b.exec(`insert into consumer_positions select consumer, aggregate_type, aggregate_id, 0 from parked_events on conflict do nothing`)
		rows := b.rowsRead(func(c *Consumer) {
			var released int
			must(0, c.queryRow(b.ctx, "continue", `select continue_at_first('billing')`, nil, &released))
			if released != aggregates {
				t.Errorf("%d aggregates continue", released)
			}
		})
		if rows > 20*aggregates {
			t.Errorf("after an ANALYZE with %s events, it reads %d rows for each aggregate", name, rows/aggregates)
		}
	}
}
