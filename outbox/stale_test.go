package outbox

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

func TestStaleEventsAreKept(t *testing.T) {
	t.Parallel()
	b := setup(t)
	inBatch := variant{name: "ProcessBatch", deliver: func(_ *bench, c *Consumer, ctx context.Context, m Message, h Handler) error {
		_, err := c.ProcessBatch(ctx, []Message{m, m}, h)
		return err
	}}
	const failures = `select array(select concat_ws(':', reason, event_type, events, example_id) from consumer_failures where consumer = $1)::text`
	for _, v := range []variant{{name: "Process"}, inBatch, inCallersTx, byRecord} {
		c := b.consumer(ConsumerOptions{Name: v.name})
		applied := message(v.name, 1)
		stale := message(v.name, 1)
		if got := b.give(v, c, applied, applied, stale, stale, message(v.name, 2)); got != "1 2" {
			t.Errorf("%s: applied %q", v.name, got)
		}
		b.expect("{stale:moved:1:"+stale.ID.String()+"}", failures, v.name)
		b.expect("0", `select count(*)::text from consumer_health`)
		if got := must(c.Stats(b.ctx)).Stale; got != 1 {
			t.Errorf("%s: Stats counts %d stale events", v.name, got)
		}

		// After a sweep, old and undated events may be repeats.
		b.sweepBySQL(c, day)
		ageless := undated(v.name, time.Time{})
		ageless.Version = 1
		recent := message(v.name, 2)
		b.give(v, c, old(v.name, 1, 2*day), ageless, recent)
		b.expect("2", `select count(*)::text from parked_events where consumer = $1 and value = '{}'`, v.name)

		// An event is reported until it is applied, or for a day.
		if v.name == byRecord.name {
			stale.Version = 0
		}
		b.give(v, b.consumer(ConsumerOptions{Name: v.name, Versions: IgnoreVersions}), stale)
		b.exec(`update parked_events set resolved_at = now() - interval '25 hours' where event_id = $1`, recent.ID)
		b.expect("{}", failures, v.name)
		if got := must(c.Stats(b.ctx)).Stale; got != 0 {
			t.Errorf("%s: Stats still counts %d stale events", v.name, got)
		}
	}
	repeated := message("a", 1)
	b.give(variant{}, b.consumer(ConsumerOptions{Dedup: ByVersion}), repeated, repeated)
	b.expect("0", `select count(*)::text from parked_events where consumer = 'billing'`)
}

// inCallersTx is a consumer that calls ProcessTx.
var inCallersTx = variant{name: "ProcessTx", deliver: func(b *bench, c *Consumer, ctx context.Context, m Message, h Handler) error {
	return b.in(func(tx pgx.Tx) error {
		_, err := c.ProcessTx(ctx, tx, m, h)
		return err
	})
}}

// TestStaleEventIsParkedLater delivers stale events again without their versions. Their rows must not affect the outcome or the order.
func TestStaleEventIsParkedLater(t *testing.T) {
	engines(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{})
		recent := message("a", 1)
		aged := old("a", 1, 2*day)
		b.give(v, c, message("a", 1), recent, aged)
		b.sweepBySQL(c, day)
		must(0, v.process(b, c, message("a", 0), refuseEvent))
		recent.Version = 0
		aged.Version = 0
		b.give(v, c, recent, aged)
		b.expect("failed held too_old", `select string_agg(concat(reason, aggregate_version, resolution), ' ' order by seq) from parked_events`)
	})
}
