package outbox

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
)

var (
	differentialSize = flag.Int("differential.size", 1000, "how many records each differential test delivers")
	differentialSeed = flag.Uint64("differential.seed", 1, "the first seed of the differential tests")
)

const (
	deliveriesPerSeed = 250
	twinsKeep         = 10 * day
	twinsPartition    = 2
)

// TestDifferentialDeliveries gives a consumer in Go and one in SQL the same duplicates, gaps, failures, retries, skips and sweeps.
// Outcomes, effects and tables must agree.
func TestDifferentialDeliveries(t *testing.T) {
	t.Parallel()
	for _, function := range []string{"receive_record", "receive_one", "handlers"} {
		t.Run(function, func(t *testing.T) {
			t.Parallel()
			compareDeliveries(t, function != "receive_record", function == "handlers")
		})
	}
}

// slowRetriesSQL keeps a failed event from becoming due by the clock, which would reach the two consumers at different events.
const slowRetriesSQL = `create function delay() returns trigger language plpgsql as $$
  begin new.next_attempt_at := new.next_attempt_at + interval '1 hour'; return new; end $$;
create trigger delay before update on parked_events for each row when (new.attempts > old.attempts) execute function delay()`

func compareDeliveries(t *testing.T, singly, byType bool) {
	b := setup(t)
	b.exec(`alter table effects add column message text;` + slowRetriesSQL)
	outcomes := map[string]int{}
	for n := 0; n*deliveriesPerSeed < *differentialSize; n++ {
		b.exec(`truncate effects, processed_events, consumer_positions, parked_events, consumer_floors`)
		w := newTwins(b, *differentialSeed+uint64(n))
		if singly {
			w.deliverer = singleConsumer{w.inSQL}
		}
		if byType {
			w.deploy()
		}
		for range deliveriesPerSeed {
			m := w.nextMessage()
			outcome := w.deliver(m)
			if outcome == "gap held" && m.Version > 0 {
				outcome = "first version held"
			}
			outcomes[outcome]++
			switch w.random.IntN(60) {
			case 0:
				w.sweep()
			case 1, 2, 3:
				w.retry()
			case 4, 5:
				outcomes[w.skip()]++
			case 6, 7, 8, 9:
				if byType {
					w.deploy()
				}
			}
		}
		clear(w.failing)
		w.retry()
		outcomes["waited in vain"] += must(strconv.Atoi(b.text(`select count(*)::text from consumer_failures where reason = 'ignored'`)))
	}
	t.Log(outcomes)
	want := []string{"apply", "duplicate", "stale", "gap gap", "gap held", "first version held", "gap failed", "gap too_old", "asked", "skipped", "not next"}
	if byType {
		want = append(want, "ignored", "gap unhandled", "waited in vain", "waits for a handler")
	}
	for _, outcome := range want {
		if outcomes[outcome] == 0 {
			t.Errorf("no delivery had the outcome %q", outcome)
		}
	}
}

// sqlDeliverer is a loop around the consumer's SQL functions.
type sqlDeliverer interface {
	receive(context.Context, Message, Handler) ([]sqlRow, error)
	retry(context.Context, Handler) error
}

// twins are two consumers that get the same deliveries.
type twins struct {
	*bench
	seed      uint64
	random    *rand.Rand
	inGo      *Consumer
	inSQL     sqlConsumer
	deliverer sqlDeliverer // calls the functions for inSQL
	versions  map[string]int
	pending   []Message
	sent      []Message
	failing   map[uuid.UUID]int // for how many more retries an event fails
}

func newTwins(b *bench, seed uint64) *twins {
	first := []FirstPolicy{FirstAny, FirstOne, 0}[seed%3]
	w := &twins{
		bench: b, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), versions: map[string]int{}, failing: map[uuid.UUID]int{},
		inGo:  b.consumer(ConsumerOptions{Name: "go", FirstVersion: first}),
		inSQL: sqlConsumer{b.consumer(ConsumerOptions{Name: "sql", FirstVersion: first}), true},
	}
	w.deliverer = w.inSQL
	b.beginAt(variant{}, w.inGo, twinsPartition, 1)
	b.beginAt(byRecord, w.inSQL.Consumer, twinsPartition, 1)
	if seed%6 != 5 { // without a position, a consumer that has not chosen is asked at every version
		b.exec(`insert into consumer_positions values ('go', 'order', 'earlier', 1), ('sql', 'order', 'earlier', 1)`)
	}
	return w
}

// deploy turns both consumers into an instance with or without a handler for the type paid, which other instances may or may not have.
func (w *twins) deploy() {
	var handlers Handlers[pgx.Tx]
	for _, eventType := range pick(w.random, []string{"moved"}, []string{"moved"}, []string{"moved", "paid"}) {
		On(&handlers, eventType, func(context.Context, pgx.Tx, Message, struct{}) error { return nil }) // only the types count
	}
	keep := pick(w.random, "0", "1 hour")
	for _, c := range []*Consumer{w.inGo, w.inSQL.Consumer} {
		c.opt.Handlers = &handlers
		c.types.encoded = must(handlers.encode())
		c.types.at = time.Now().Add(day)
		w.exec(`select store_handlers($1, $1, '{"paid": ["order"]}', $2::text::interval)`, c.opt.Name, keep)
	}
}

// newMessage creates an aggregate's next event, or rarely a second event of its last version.
func (w *twins) newMessage() Message {
	r := w.random
	kind := pick(r, "versioned", "versioned", "versioned", "plain", "plain", "mixed", "mixed", "from zero", "from zero", "")
	key := ""
	if kind != "" {
		key = fmt.Sprint(kind, len(w.sent)/50+r.IntN(2))
	}
	at := time.Now().Add(-pick(r, 0, 0, 2*twinsKeep))
	eventType := "moved"
	if w.inGo.opt.Handlers != nil {
		eventType = pick(r, "moved", "moved", "moved", "moved", "paid", "paid", "paid", "noted", "noted", pick(r, "noted", "noted", "noted", ""))
	}
	timed := fmt.Sprintf("%012x7000%016x", at.UnixMilli(), r.Uint64())
	random := fmt.Sprintf("0000000000004000%016x", r.Uint64())
	pairs := []string{"id", pick(r, timed, random, fmt.Sprint(r.Uint64())), "occurredAt", pick(r, "NULL", "", at.Format(time.RFC3339)),
		"type", eventType, "schemaVersion", "3", "tenant", `"north"`, "traceparent", "00-1", "tracestate", "a=b", "registry", "\x00\xff"}
	if kind == "versioned" || kind == "mixed" && r.IntN(2) == 0 {
		if r.IntN(20) > 0 {
			w.versions[key]++
		}
		pairs = append(pairs, "aggregateVersion", fmt.Sprint(w.versions[key]))
	}
	isZero := kind == "from zero" && w.versions[key] == 0
	if kind == "from zero" {
		pairs = append(pairs, "aggregateVersion", fmt.Sprint(w.versions[key]))
		w.versions[key]++
	}
	record := Record{Topic: "outbox.event.order", Partition: twinsPartition, Offset: r.Int64(), Key: []byte(key), Time: pick(r, at, at, time.Time{})}
	record.Value = binary.BigEndian.AppendUint64(nil, r.Uint64())
	m := must(ParseWith(record, headers(pairs...), ParseOptions{AnyID: true}))
	if r.IntN(10) == 0 || isZero {
		w.failing[m.ID] = 1 + r.IntN(2)
	}
	return m
}

// nextMessage returns a new event, slightly out of order, or repeats or replays an earlier one.
func (w *twins) nextMessage() Message {
	if len(w.sent) > 0 && w.random.IntN(4) == 0 {
		m := pick(w.random, w.sent...)
		if w.random.IntN(3) == 0 {
			m.Time = time.Now()
			m.Headers = append([]Header{{"walpost-replay", []byte("1")}}, m.Headers...)
		}
		for range w.random.IntN(3) { // a backfill's header, perhaps twice or malformed
			written := time.Now().Add(-pick(w.random, 2*day, 2*twinsKeep)).UTC().Format(time.RFC3339)
			value := []byte(oddValue(w.random, []string{written, written, "soon"}))
			m.Time = time.Now()
			m.Headers = append([]Header{{"walpost-row-time", pick(w.random, value, value, nil)}}, m.Headers...)
		}
		return m
	}
	for len(w.pending) < 5 {
		w.pending = append(w.pending, w.newMessage())
	}
	i := w.random.IntN(len(w.pending))
	m := w.pending[i]
	w.pending[i] = w.newMessage()
	w.sent = append(w.sent, m)
	return m
}

func (w *twins) handler(consumer string) Handler {
	return func(ctx context.Context, tx pgx.Tx, m Message) error {
		if w.failing[m.ID] > 0 {
			return refuseEvent(ctx, tx, m)
		}
		_, err := tx.Exec(ctx, `insert into effects (consumer, aggregate_id, message) values ($1, $2, $3)`, consumer, m.AggregateID, fmt.Sprint(asReturned(m)))
		return err
	}
}

// deliver gives both consumers the message, and returns their outcome.
func (w *twins) deliver(m Message) string {
	result, err := w.inGo.Process(w.ctx, m, w.handler("go"))
	if errors.Is(err, ErrGap) {
		if _, err := w.deliverer.receive(w.ctx, m, w.handler("sql")); sqlState(err) != "WP002" {
			w.Fatalf("seed %d, %s: only Go asks for a first version: %v", w.seed, &m, err)
		}
		return "asked"
	}
	must(0, err)
	want := result.Outcome.String()
	if result.Outcome == Applied {
		want = "apply"
	} else if result.Outcome != Ignored && result.Reason != "" {
		want = "gap " + string(result.Reason)
	}
	if got := must(w.deliverer.receive(w.ctx, m, w.handler("sql")))[0].outcome; got != want {
		w.Errorf("seed %d, %s: %q in SQL, %q in Go", w.seed, &m, got, want)
		w.compareTables("at that delivery")
	}
	return want
}

func (w *twins) retry() {
	w.compareTables("before a retry")
	for id := range w.failing {
		w.failing[id]--
	}
	w.exec(`update parked_events set next_attempt_at = now() where resolved_at is null`)
	must(w.inGo.Retry(w.ctx, w.handler("go")))
	if err := w.deliverer.retry(w.ctx, w.handler("sql")); err != nil {
		w.Fatal(err)
	}
	w.compareTables("after a retry")
}

// skip gives up a parked event with Discard and with skip_event, and returns their answer.
func (w *twins) skip() string {
	id := pick(w.random, w.sent...).ID
	reason := pick(w.random, Failed, Failed, Gap, Behind, Age, Unhandled)
	parked := must(w.inGo.Parked(w.ctx, ParkedFilter{Reasons: []Reason{reason}}))
	if len(parked) > 0 {
		id = pick(w.random, parked...).Message.ID
	}
	goErr := w.inGo.Discard(w.ctx, id, "by hand")
	sqlErr := w.try(`select skip_event('sql', $1, 'by hand')`, id)
	switch {
	case goErr == nil && sqlErr == nil:
		w.retry()
		return "skipped"
	case errors.Is(goErr, ErrNotHead) && sqlState(sqlErr) == "55000":
		return "not next"
	case goErr != nil && !errors.Is(goErr, ErrNotParked) && sqlState(sqlErr) == "55000":
		return "waits for a handler"
	case !errors.Is(goErr, ErrNotParked) || sqlState(sqlErr) != "P0002":
		w.Fatalf("seed %d, skipping %s:\nSQL: %v\n Go: %v", w.seed, id, sqlErr, goErr)
	}
	return "not parked"
}

// sweep makes the rows of about half of the events old, and sweeps them.
func (w *twins) sweep() {
	w.exec(`update processed_events set processed_at = now() - interval '1 year' where event_id::text ~ '[0-7]$'`)
	w.exec(`update parked_events set resolved_at = resolved_at - interval '1 year' where event_id::text ~ '[0-7]$'`)
	sweeper := w.consumer(ConsumerOptions{Name: "go", Floor: day})
	must(sweeper.Sweep(w.ctx, SweepPolicy{Processed: twinsKeep, Resolved: twinsKeep}, false))
	w.sweepBySQL(w.inSQL.Consumer, twinsKeep)
}

// unmatchedRowsSQL lists the rows that only one consumer has. Events without a key have no order.
const unmatchedRowsSQL = `select coalesce(string_agg(line, chr(10)), '') from (
  select left(min(consumer) || ': ' || content, 300) as line from (
    select consumer, row('processed', event_id)::text as content from processed_events
    union all
    select consumer, row('position', aggregate_type, aggregate_id, version)::text from consumer_positions
    union all
    select consumer, row('parked', event_id, aggregate_id, aggregate_version, reason, resolution, attempts,
                         topic, kafka_partition, kafka_offset, record_time, key, value, headers)::text from parked_events
    union all
    select consumer, row('effect', row_number() over (partition by consumer, coalesce(nullif(aggregate_id, ''), message) order by n),
                         message)::text from effects
  ) stored group by content having count(*) <> 2) unmatched`

func (w *twins) compareTables(when string) {
	if rows := w.text(unmatchedRowsSQL); rows != "" {
		w.Fatalf("seed %d, %s, only one consumer has:\n%s", w.seed, when, rows)
	}
}
