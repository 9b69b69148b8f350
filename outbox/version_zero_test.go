package outbox

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

const makeDueSQL = `update parked_events set next_attempt_at = now() where resolved_at is null`

// TestFirstVersionWaitsForVersionZero ends the wait in each way. With FirstAny, any version can be the first.
func TestFirstVersionWaitsForVersionZero(t *testing.T) {
	engines(t, func(b *bench, v variant) {
		for _, test := range []struct {
			aggregate string
			policy    FirstPolicy
			first     int64
			repair    string
			want      string
		}{
			{"retried", FirstOne, 1, `select retry_events('billing', $1)`, "0 1 2"},
			{"skipped", FirstOne, 1, `select skip_event('billing', $1, 'by hand')`, "1 2"},
			{"overtaken", FirstOne, 1, `with crashed as (update parked_events set reason = 'crash' where event_id = $1)
				select continue_at(consumer, event_id) from parked_events where reason = 'held'`, "1 2"},
			{"any, from 1", FirstAny, 1, `select retry_events('billing', $1)`, "0 1 2"},
			{"any, from 5", FirstAny, 5, `select retry_events('billing', $1)`, "0 5 6"},
		} {
			c := b.consumer(ConsumerOptions{FirstVersion: test.policy})
			zero := message(test.aggregate, 0)
			first := message(test.aggregate, test.first)
			must(0, v.process(b, c, zero, refuseEvent))
			if got := b.give(v, c, first, message(test.aggregate, test.first+1), first, zero); got != "" {
				b.Errorf("%s: applied %q before version 0", test.aggregate, got)
			}
			b.exec(makeDueSQL+` and event_id <> $1`, zero.ID)
			b.tick(v, c)
			b.expect("failed held gap", `select string_agg(reason, ' ' order by seq) from parked_events where resolved_at is null`)
			b.exec(`update parked_events set next_attempt_at = now() + interval '1 hour'`)
			b.exec(test.repair, zero.ID)
			b.tick(v, c)
			b.expect(test.want, `select coalesce(string_agg(version::text, ' ' order by n), '') from effects where aggregate_id = $1`, test.aggregate)
			b.exec(`truncate parked_events`)
		}
	})
}

// TestFirstVersionWaitsAtEachRetry fails version 0 again, also while version 1 is due after a failure of its own.
func TestFirstVersionWaitsAtEachRetry(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	must(c.Process(b.ctx, message("a", 0), refuseEvent))
	b.give(variant{}, c, message("a", 1))
	refuseZero := func(ctx context.Context, tx pgx.Tx, m Message) error {
		if m.Version == 0 {
			return refuseEvent(ctx, tx, m)
		}
		return effect("billing")(ctx, tx, m)
	}
	for _, reason := range []Reason{Behind, Failed} {
		b.exec(`update parked_events set reason = $1 where aggregate_version = 1`, reason)
		b.exec(makeDueSQL)
		must(c.Retry(b.ctx, refuseZero))
		b.exec(makeDueSQL)
		must(0, sqlConsumer{Consumer: c}.retry(b.ctx, refuseZero))
		b.expect("0", `select count(*)::text from effects`)
	}
}

// TestFirstVersionOvertakesOtherEvents covers the events without a version that cannot be version 0, or have no place in the order.
func TestFirstVersionOvertakesOtherEvents(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{})
		if got := b.give(v, c, message("later", 2), message("later", 0), message("later", 1)); got != "1 2 0" {
			b.Errorf("after a version gap: applied %q", got)
		}
		must(0, v.process(b, c, message("old", 0), refuseEvent))
		b.exec(`update parked_events set reason = 'too_old' where aggregate_id = 'old'`)
		if got := b.give(v, c, message("old", 1)); got != "1" {
			b.Errorf("after an event that is too old: applied %q", got)
		}
	})
}

// TestFirstVersionBesideARetry delivers version 1 while another instance applies version 0.
func TestFirstVersionBesideARetry(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{})
		must(0, v.process(b, c, message("a", 0), refuseEvent))
		b.exec(makeDueSQL)
		retry := must(b.pool.Begin(b.ctx))
		defer rollback(b.ctx, retry)
		must(retry.Exec(b.ctx, `insert into effects (aggregate_id, version) select aggregate_id, 0 from retry_parked('billing')`))
		applied := make(chan string, 1)
		go func() { applied <- b.give(v, c, message("a", 1)) }()
		testkit.Await(b, "the delivery to wait or finish", func() bool { return len(applied) > 0 || b.countLockWaits() == "1" })
		must(0, retry.Commit(b.ctx))
		if got := <-applied; got != "0 1" {
			b.Errorf("applied %q", got)
		}
	})
}
