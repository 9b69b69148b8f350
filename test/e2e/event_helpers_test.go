package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/command/drill/judge"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// event is what a test writes and expects.
type event struct {
	id, aggregateType, aggregateID string
	n                              int // in the payload, ascending per aggregate
}

func (e event) payload() string { return fmt.Sprintf(`{"n": %d}`, e.n) }

func newEvent(aggregateType, aggregateID string, n int) event {
	return event{uuid.NewString(), aggregateType, aggregateID, n}
}

// querier is a connection or a transaction.
type querier interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
}

// insert writes events in one transaction.
func (o *outbox) insert(events ...event) {
	o.t.Helper()
	tx, err := o.db.Begin(o.t.Context())
	must.OK(o.t, err)
	o.insertIn(tx, events...)
	must.OK(o.t, tx.Commit(o.t.Context()))
}

func (o *outbox) insertIn(q querier, events ...event) {
	o.t.Helper()
	for _, e := range events {
		_, err := q.Exec(o.t.Context(), `insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			values ($1, $2, $3, 'Created', $4, now())`, e.id, e.aggregateType, e.aggregateID, e.payload())
		must.OK(o.t, err)
	}
}

// insertMany writes rows n0 … n0+count-1 of one aggregate type in one
// transaction, over so many aggregates; their payload is {"n": n, "pad": …}.
func (o *outbox) insertMany(aggregateType string, n0, count, aggregates int) {
	o.t.Helper()
	if o.source == "message" {
		o.emitMany(o.db, aggregateType, n0, count, aggregates)
		return
	}
	o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), $1, (n % $2)::text, 'Created', jsonb_build_object('n', n, 'pad', repeat('x', 100)), now()
		from generate_series($3::int, $4::int) n`, aggregateType, aggregates, n0, n0+count-1)
}

// read returns what has arrived for an aggregate type.
func (o *outbox) read(aggregateType string) []topic.Record {
	o.t.Helper()
	return testkit.ReadAll(o.t, o.brokers, o.topic(aggregateType))
}

// awaitCount waits until at least n records have arrived.
func (o *outbox) awaitCount(aggregateType string, n int) {
	o.t.Helper()
	testkit.Await(o.t, fmt.Sprintf("%d records in %s", n, o.topic(aggregateType)), func() bool {
		return topic.Has(o.t.Context(), o.brokers, o.topic(aggregateType), n)
	})
}

// awaitUnderWay waits for about n records. It reads none, so a fault that follows still comes while the relay publishes.
func (o *outbox) awaitUnderWay(aggregateType string, n int) {
	o.t.Helper()
	testkit.Await(o.t, fmt.Sprintf("%d offsets in %s", n, o.topic(aggregateType)), func() bool {
		have, err := topic.Count(o.t.Context(), o.brokers, o.topic(aggregateType))
		return err == nil && have >= int64(n)
	})
}

// number is the n of a payload.
func number(t *testing.T, r topic.Record) int {
	t.Helper()
	var p struct{ N int }
	if err := json.Unmarshal(r.Value, &p); err != nil {
		t.Fatalf("payload %q: %v", r.Value, err)
	}
	return p.N
}

// check verifies that records are exactly events (first copies in order per
// aggregate), each key in one partition, and returns how many came more than
// once.
func check(t *testing.T, records []topic.Record, events []event) (repeats int) {
	t.Helper()
	events = slices.SortedStableFunc(slices.Values(events), func(a, b event) int { return a.n - b.n })
	numbers := make(map[string]int, len(events))
	for i, e := range events {
		numbers[e.id] = i + 1
	}
	return checkOrder(t, records, len(events), func(r topic.Record) int {
		n := numbers[eventID(r)]
		if n > 0 {
			if e := events[n-1]; string(r.Key) != e.aggregateID || string(r.Value) != e.payload() {
				t.Errorf("event %s: key %q, value %q; want %q, %q", e.id, r.Key, r.Value, e.aggregateID, e.payload())
			}
		}
		return n
	})
}

// checkNumbers verifies n0 … n0+count-1 of insertMany the same way.
func checkNumbers(t *testing.T, records []topic.Record, count int) (repeats int) {
	t.Helper()
	return checkOrder(t, records, count, func(r topic.Record) int { return number(t, r) })
}

// checkOrder is the part of both that does not depend on what tells the number of a record's event.
func checkOrder(t *testing.T, records []topic.Record, count int, numberOf func(topic.Record) int) (repeats int) {
	t.Helper()
	j, place := judge.New(count), make(map[string]int)
	for _, r := range records {
		key, n := r.Topic+"/"+string(r.Key), numberOf(r)
		switch j.Record(key, n) {
		case judge.Stranger:
			t.Errorf("record %s of %s, number %d, was never committed", eventID(r), r.Topic, n)
			continue
		case judge.Late:
			t.Errorf("key %s: event %d behind %d", key, n, j.Newest(key))
		}
		if p, ok := place[key]; ok && p != r.Partition {
			t.Errorf("key %s is in partitions %d and %d", key, p, r.Partition)
		}
		place[key] = r.Partition
	}
	if missing := j.Missing(); len(missing) > 0 {
		t.Errorf("%d of %d events are missing, first those with the numbers %v", len(missing), count, missing[:min(len(missing), 20)])
	}
	return j.Count(judge.Repeat)
}

// insertOld is insertMany for rows that were written two days ago.
func (o *outbox) insertOld(aggregateType string, n0, count, aggregates int) {
	o.t.Helper()
	o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		select gen_random_uuid(), $1, (n % $2)::text, 'Created', jsonb_build_object('n', n), now() - interval '2 days', now() - interval '2 days'
		from generate_series($3::int, $4::int) n`, aggregateType, aggregates, n0, n0+count-1)
}

func (o *outbox) rows() int { return query[int](o, `select count(*)::int from `+o.table) }

func eventID(r topic.Record) string {
	id, _ := r.Header("id")
	return string(id)
}

// noneTwice demands so many different events, and no other record.
func (o *outbox) noneTwice(aggregateType string, count int) {
	o.t.Helper()
	ids, records := map[string]bool{}, o.read(aggregateType)
	for _, rec := range records {
		ids[eventID(rec)] = true
	}
	if len(ids) != count || len(records) != count {
		o.t.Errorf("%d records of %d events, want %d", len(records), len(ids), count)
	}
}

// load writes transactions of one aggregate type until it is stopped.
type load struct {
	o             *outbox
	aggregateType string
	stopping      context.CancelFunc
	done          sync.WaitGroup
	mu            sync.Mutex
	written       int
}

// startLoad writes perTx rows each few milliseconds, as insertMany does, from
// n0 on.
func (o *outbox) startLoad(aggregateType string, n0, perTx, aggregates int) *load {
	o.t.Helper()
	ctx, cancel := context.WithCancel(o.t.Context())
	l := &load{o: o, aggregateType: aggregateType, stopping: cancel, written: n0 - 1}
	db := testkit.Connect(o.t, o.dsn)
	o.t.Cleanup(func() { l.stop() })
	l.done.Go(func() {
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for ctx.Err() == nil {
			l.mu.Lock()
			n := l.written + 1
			l.mu.Unlock()
			// Not under ctx: a statement that is cancelled may have been committed.
			_, err := db.Exec(o.t.Context(), insertManySQL(o.table), aggregateType, aggregates, n, n+perTx-1)
			if err != nil {
				if o.t.Context().Err() == nil {
					o.t.Errorf("insert under load: %v", err)
				}
				return
			}
			l.mu.Lock()
			l.written += perTx
			l.mu.Unlock()
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
		}
	})
	return l
}

func insertManySQL(table string) string {
	return `insert into ` + table + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), $1, (n % $2)::text, 'Created', jsonb_build_object('n', n, 'pad', repeat('x', 100)), now()
		from generate_series($3::int, $4::int) n`
}

// count is how many have been committed, those before n0 included.
func (l *load) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.written
}

// awaitMore waits until so many more have been committed.
func (l *load) awaitMore(n int) {
	l.o.t.Helper()
	goal := l.count() + n
	testkit.Await(l.o.t, fmt.Sprintf("%d more rows", n), func() bool { return l.count() >= goal })
}

// stop ends it and returns how many were committed.
func (l *load) stop() int {
	l.stopping()
	l.done.Wait()
	return l.count()
}

// checkSuffixes verifies that each partition is the sequence of its events,
// where a start of the relay may have gone back and sent again, in order and
// without a gap, what had been sent before. It returns how often that happened
// in the partition with most.
func checkSuffixes(t *testing.T, records []topic.Record) (back int) {
	t.Helper()
	type partition struct {
		index map[int]int // of the first copy, by n
		at    int         // index of the record before
		back  int
	}
	partitions := map[int]*partition{}
	for _, r := range records {
		p := partitions[r.Partition]
		if p == nil {
			p = &partition{index: map[int]int{}, at: -1}
			partitions[r.Partition] = p
		}
		n := number(t, r)
		i, repeated := p.index[n]
		switch {
		case !repeated && p.at != len(p.index)-1:
			t.Errorf("partition %d offset %d: the new event %d comes in the middle of repeats", r.Partition, r.Offset, n)
			fallthrough
		case !repeated:
			i = len(p.index)
			p.index[n] = i
		case i > p.at+1:
			t.Errorf("partition %d offset %d: repeats leave out %d events before %d", r.Partition, r.Offset, i-p.at-1, n)
		case i <= p.at:
			p.back++
		}
		p.at = i
		back = max(back, p.back)
	}
	return back
}

// wantNewestLast checks that each key's last record is its event with the highest number.
func wantNewestLast(t *testing.T, records []topic.Record) {
	t.Helper()
	newest, last := make(map[string]int), make(map[string]int)
	for _, r := range records {
		key := string(r.Key)
		last[key] = number(t, r)
		newest[key] = max(newest[key], last[key])
	}
	for key, n := range last {
		if n != newest[key] {
			t.Errorf("key %s ends with event %d, and has event %d", key, n, newest[key])
		}
	}
}

// noRepeats checks everything of insertMany and that nothing came twice.
func (o *outbox) noRepeats(aggregateType string, count int) {
	o.t.Helper()
	if repeats := checkNumbers(o.t, o.read(aggregateType), count); repeats != 0 {
		o.t.Errorf("%d repeats of type %s", repeats, aggregateType)
	}
}

// insertLarge writes one event with a payload of about size bytes.
func (o *outbox) insertLarge(aggregateType, key string, n, size int) (id string) {
	o.t.Helper()
	err := o.db.QueryRow(o.t.Context(), `insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), $1, $2, 'Created', jsonb_build_object('n', $3::int, 'pad', repeat('x', $4)), now())
		returning event_id::text`, aggregateType, key, n, size).Scan(&id)
	must.OK(o.t, err)
	return id
}

// summaries gives the key, the value and the headers of each record of a topic.
func summaries(o *outbox, name string) (list []string) {
	for _, rec := range o.read(name) {
		list = append(list, fmt.Sprintf("%q %q %q", content(rec.Key), content(rec.Value), headers(rec)))
	}
	return list
}

// emitSQL writes an event for each n, as insertMany does.
const emitSQL = `select pg_logical_emit_message(true, 'outbox', jsonb_build_object(
	'event_id', gen_random_uuid(), 'aggregate_type', $1::text, 'aggregate_id', (n % $2::int)::text, 'event_type', 'Created',
	'payload', jsonb_build_object('n', n, 'pad', repeat('x', 100)), 'occurred_at', now())::text)
	from generate_series($3::int, $4::int) n`

func (o *outbox) emitMany(q querier, aggregateType string, n0, count, aggregates int) {
	o.t.Helper()
	testkit.ExecOn(o.t, q, emitSQL, aggregateType, aggregates, n0, n0+count-1)
}

// headers are those of a record as text, in order; null is "<null>".
func headers(r topic.Record) []string {
	var list []string
	for _, h := range r.Headers {
		value := string(h.Value)
		if h.Value == nil {
			value = "<null>"
		}
		list = append(list, h.Key+"="+value)
	}
	return list
}

// content is a value as text; null is "<null>".
func content(b []byte) string {
	if b == nil {
		return "<null>"
	}
	return string(b)
}

const goldenID = "0190d5b8-1c2d-7e3f-8a4b-5c6d7e8f9a0b"

func text(s *string) []byte {
	if s == nil {
		return nil
	}
	return []byte(*s)
}

// labels are key and n of each record, in order.
func labels(t *testing.T, records []topic.Record) []string {
	t.Helper()
	list := []string{}
	for i := range records {
		list = append(list, fmt.Sprintf("%s %d", records[i].Key, number(t, records[i])))
	}
	return list
}

// wantRecords waits until the topic has as many records as labels, and compares.
func (o *outbox) wantRecords(aggregateType string, want ...string) {
	o.t.Helper()
	testkit.Await(o.t, fmt.Sprintf("%d records", len(want)), func() bool { return len(o.read(aggregateType)) >= len(want) })
	if diff := cmp.Diff(want, labels(o.t, o.read(aggregateType))); diff != "" {
		o.t.Errorf("records of %s (-want +got):\n%s", o.topic(aggregateType), diff)
	}
}

// committed reads what the table has, in the order in which it was written.
func (o *outbox) committed() []event {
	o.t.Helper()
	rows, err := o.db.Query(o.t.Context(), `select event_id::text, aggregate_type, aggregate_id, (payload->>'n')::int from `+o.table+` order by seq`)
	must.OK(o.t, err)
	var events []event
	for rows.Next() {
		var e event
		must.OK(o.t, rows.Scan(&e.id, &e.aggregateType, &e.aggregateID, &e.n))
		events = append(events, e)
	}
	must.OK(o.t, rows.Err())
	return events
}

// traffic writes events without end, in transactions of different sizes,
// whatever becomes of the server. What it could not write is not written again:
// the table tells what was committed.
type traffic struct {
	stopped atomic.Bool
	done    sync.WaitGroup
}

func (o *outbox) startTraffic(aggregateType string) *traffic {
	w := &traffic{}
	w.done.Go(func() {
		for n := 0; !w.stopped.Load(); {
			n = o.write(w, aggregateType, n)
		}
	})
	o.t.Cleanup(w.stop)
	return w
}

// write uses one connection until it breaks, and returns the next n.
func (o *outbox) write(w *traffic, aggregateType string, n int) int {
	// Not the test's context: what is under way must end before the table is read.
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, o.dsn)
	if err != nil {
		time.Sleep(20 * time.Millisecond) // a busy loop would slow down the server's start
		return n
	}
	defer func() { _ = conn.Close(ctx) }()
	for err == nil && !w.stopped.Load() {
		size := n%3 + 1
		_, err = conn.Exec(ctx, `insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			select gen_random_uuid(), $1, (n % 7)::text, 'Created', jsonb_build_object('n', n), now() from generate_series($2::int, $3::int) n`,
			aggregateType, n, n+size-1)
		n += size
		if err == nil {
			_, err = conn.Exec(ctx, `select pg_sleep(0.002)`)
		}
	}
	return n
}

// stop returns when nothing more is written.
func (w *traffic) stop() {
	w.stopped.Store(true)
	w.done.Wait()
}

// checkTraffic waits for everything committed and returns the number of repeats.
func (o *outbox) checkTraffic(aggregateType string) (repeats int) {
	o.t.Helper()
	events := o.committed()
	if len(events) == 0 {
		o.t.Fatal("nothing was written")
	}
	o.awaitCount(aggregateType, len(events))
	o.awaitConfirmed()
	return check(o.t, o.read(aggregateType), events)
}

// wantAll demands that every row of a Debezium table is in Kafka.
func (o *outbox) wantAll(aggregateType string) {
	o.t.Helper()
	there := map[string]bool{}
	for _, r := range o.read(aggregateType) {
		there[eventID(r)] = true
	}
	for _, id := range query[[]string](o, `select array_agg(id::text) from `+o.table) {
		if !there[id] {
			o.t.Errorf("event %s is missing", id)
		}
	}
}

// inOrder demands that each of the n events of an aggregate type is there once, and
// those of each aggregate in their order.
func (o *outbox) inOrder(aggregateType string, n int) {
	o.t.Helper()
	seen, last := make(map[int]int), make(map[string]int)
	for _, rec := range o.read(aggregateType) {
		k := number(o.t, rec)
		if seen[k]++; seen[k] > 1 {
			o.t.Errorf("%s: event %d came %d times", aggregateType, k, seen[k])
		}
		if k < last[string(rec.Key)] {
			o.t.Errorf("%s: event %d of %s came behind %d", aggregateType, k, rec.Key, last[string(rec.Key)])
		}
		last[string(rec.Key)] = k
	}
	if len(seen) != n {
		o.t.Errorf("%s: %d events arrived, want %d", aggregateType, len(seen), n)
	}
}

// split tells what relays have published from what was published again, both in the order
// of each partition. The header that marks the latter is taken off.
func split(records []topic.Record) (first, again []topic.Record) {
	for _, r := range records {
		if n := len(r.Headers); n > 0 && r.Headers[n-1].Key == dedup.ReplayHeader {
			r.Headers = r.Headers[:n-1]
			again = append(again, r)
		} else {
			first = append(first, r)
		}
	}
	return first, again
}

// order writes an event of that aggregate type, as a row or as a message.
func (o *outbox) order(q querier, aggregateID, payload string) {
	o.t.Helper()
	const event = `select gen_random_uuid() as event_id, 'order' as aggregate_type, $1::text as aggregate_id, 'Created' as event_type,
		$2::text::jsonb as payload, now() as occurred_at`
	sql := `insert into ` + o.table + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) ` + event
	if o.source == "message" {
		sql = `select pg_logical_emit_message(true, 'outbox', to_jsonb(e)::text) from (` + event + `) e`
	}
	testkit.ExecOn(o.t, q, sql, aggregateID, payload)
}
