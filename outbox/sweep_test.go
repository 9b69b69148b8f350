package outbox

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
)

var sweepRows = flag.Int("sweep.rows", 80_000, "the size of the table in TestSweepReadsItsTableOnce")

// TestSweepReadsItsTableOnce spreads expired rows over all pages, as the reuse of pages does.
func TestSweepReadsItsTableOnce(t *testing.T) {
	t.Parallel()
	b := setup(t)
	number := func(sql string) int { return must(strconv.Atoi(b.text("select (" + sql + ")::text"))) }
	if number("current_setting('server_version_num')") < 150000 {
		t.Skip("statistics can be flushed only since PostgreSQL 15")
	}
	accesses := func() int {
		b.exec(`select pg_stat_force_next_flush()`) // the pool has one connection
		return number(`pg_stat_get_blocks_fetched('processed_events'::regclass)`)
	}
	b.exec(`alter table processed_events set unlogged, set (autovacuum_enabled = off)`)
	b.exec(`insert into processed_events select 'billing', lpad(to_hex(i), 32, '0')::uuid, now() - i % 10 * interval '240 hours'
		from generate_series(1, $1::integer) i`, *sweepRows)
	b.exec(`analyze processed_events`)
	pages := number(`pg_relation_size('processed_events') / 8192`)
	c := b.consumer(ConsumerOptions{Floor: day})
	tenth := *sweepRows / 10
	for i, sweep := range []struct {
		name   string
		perRow int // accesses that find and delete a row
		run    func()
	}{
		{"Go", 2, func() { must(c.Sweep(b.ctx, SweepPolicy{Processed: 85 * day}, false)) }},
		{"SQL", 1, func() { b.sweepBySQL(c, 75*day) }},
	} {
		before := accesses()
		sweep.run()
		read := accesses() - before - sweep.perRow*tenth
		t.Logf("%s read %d pages of a table with %d", sweep.name, read, pages)
		if read < pages || read > 3*pages {
			t.Errorf("%s did not read the table one to three times", sweep.name)
		}
		b.expect(strconv.Itoa(*sweepRows-(i+1)*tenth), `select count(*)::text from processed_events`)
	}
}

// undated returns an event without a version or a time of its own, whose record has the given time.
func undated(aggregate string, recorded time.Time, headers ...Header) Message {
	m := message(aggregate, 0)
	m.ID = uuid.New()
	m.Time = recorded
	m.Headers = headers
	return m
}

func TestRowTimeDatesABackfilledEvent(t *testing.T) {
	t.Parallel()
	for _, v := range []variant{{name: "Go"}, byRecord} {
		b := setup(t)
		c := b.consumer(ConsumerOptions{})
		b.sweepBySQL(c, 10*day)
		now := time.Now()
		rowTime := func(form string, age time.Duration) Header {
			return Header{"walpost-row-time", fmt.Appendf(nil, form, now.Add(-age).UTC().Format(time.RFC3339Nano))}
		}
		b.give(v, c,
			undated("recent", now, rowTime("%s", 2*day)),
			undated("malformed", now, rowTime("about %s", 20*day)),
			undated("plain", now, rowTime("%s", 20*day)),
			undated("json", now, rowTime(`"%s"`, 20*day)),
			undated("schema", now, rowTime(`{"schema":{"type":"string"},"payload":"%s"}`, 20*day)))
		b.expect("recent malformed", `select string_agg(aggregate_id, ' ' order by n) from effects`)
		b.expect("plain json schema", `select string_agg(aggregate_id, ' ' order by seq) from parked_events where reason = 'too_old' and occurred_at is null`)
	}
}

// TestFailedEventIsDatedByItsRow fails an event whose record has an older timestamp than its row, as with columns.timestamp.
// If parking dated it otherwise than receiving does, the consumer would repeat the event forever.
func TestFailedEventIsDatedByItsRow(t *testing.T) {
	t.Parallel()
	for _, v := range []variant{{name: "Go"}, byRecord} {
		b := setup(t)
		c := b.consumer(ConsumerOptions{})
		b.sweepBySQL(c, 10*day)
		now := time.Now()
		m := undated("a", now.Add(-20*day), Header{"walpost-row-time", now.Add(-2*day).UTC().AppendFormat(nil, time.RFC3339)})
		calls := 0
		must(0, v.process(b, c, m, func(ctx context.Context, tx pgx.Tx, m Message) error {
			calls++
			if calls > 1 {
				return nil
			}
			return refuseEvent(ctx, tx, m)
		}))
		b.expect("failed", `select coalesce(string_agg(reason, ' '), '') from parked_events where occurred_at is null`)
	}
}

func TestAgeAfterASweep(t *testing.T) {
	t.Parallel()
	for _, v := range []variant{{name: "Go"}, byRecord} {
		b := setup(t)
		c := b.consumer(ConsumerOptions{})
		b.sweepBySQL(c, day)
		b.sweepBySQL(c, 30*day) // the floor does not sink
		now := time.Now()
		backfilled := old("backfilled", 0, 2*day)
		backfilled.Time = now
		b.give(v, c, undated("new", now), undated("lagging", now.Add(-22*time.Hour)), backfilled,
			undated("margin", now.Add(-day+time.Minute)), undated("timeless", time.Time{}), undated("replayed", now, Header{"walpost-replay", nil}))
		b.expect("new lagging", `select string_agg(aggregate_id, ' ' order by n) from effects`)
		b.expect("too_old 4", `select reason || ' ' || events from consumer_health`)
	}
}
