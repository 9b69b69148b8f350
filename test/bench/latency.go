package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/testkit/topic"
)

var (
	colP95       = col("p95_ms", "p95 ms", 1)
	colInsertP50 = col("insert_p50_ms", "insert p50 ms", 2)
	colInsertP99 = col("insert_p99_ms", "insert p99 ms", 2)
	colSlip      = col("schedule_slip_max_ms", "load late by ms", 1)
	colCore      = col("cpu_percent", "CPU % of a core", 1)
)

const (
	latencyRate     = 1000 // events a second, and transactions a second at most
	latencySessions = 4
	latencyWarmUp   = 10 * time.Second // until the broker has compiled what it runs
	readerTime      = 10 * time.Second
)

// rowsOf is how many rows a transaction has at a rate.
func rowsOf(rate int) int { return max(rate/latencyRate, 1) }

// benchLatency measures from the server's commit timestamp, which precedes the flush to disk, to the broker's
// append time. Kafka truncates that to a millisecond, so half a millisecond is added.
func benchLatency(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	sheet := newSheet(fmt.Sprintf("commit to append (± 0.5 ms) for %v, at up to %d transactions/s", r.opt.latency, latencyRate),
		colP50, colP95, colP99, colMax, colInsertP50, colInsertP99, colSlip, colCore, colMemory, colAnonymous)
	var floors []Floor
	for _, rate := range r.opt.rates {
		name, label := fmt.Sprint("bench_latency_", rate), fmt.Sprint(rate, " events/s")
		if err := r.createSlot(ctx, name); err != nil {
			return nil, nil, err
		}
		v, err := r.steady(ctx, name, rate, func(name string) (*walpost, error) { return r.startWalpost(ctx, name, name) })
		if err = errors.Join(err, r.dropSlots(ctx, name)); err != nil {
			return nil, nil, err
		}
		sheet.add(label, byKafka, v)
		if rate <= latencyRate {
			floors = append(floors, Floor{Name: "latency p99 at " + label, Goal: 20, GoalOnly: true, Unit: " ms", Value: once(v[colP99])})
		}
		if r.receiver != "" {
			if v, err = r.readerCPU(ctx, rate); err != nil {
				return nil, nil, err
			}
			sheet.add(label, byReceiver, v)
		}
	}
	return []*Sheet{sheet}, floors, nil
}

// starter starts a relay that publishes to a topic.
type starter func(topicName string) (*walpost, error)

// timedTopic is a topic whose records have the broker's append time.
func timedTopic(name string, partitions int) topic.Spec {
	return topic.Spec{Name: name, Partitions: partitions, Config: map[string]string{"message.timestamp.type": "LogAppendTime"}}
}

// steady measures a relay that start makes.
func (r *rig) steady(ctx context.Context, topicName string, rate int, start starter) (values, error) {
	if err := r.offsets.create(ctx, timedTopic(topicName, partitions)); err != nil {
		return nil, err
	}
	w, err := start(topicName)
	if err != nil {
		return nil, err
	}
	defer w.close()
	warm, err := r.load(ctx, "WarmUp", latencyWarmUp, rate)
	if err != nil {
		return nil, err
	}
	load, v, err := r.loadBeside(ctx, w.child, topicName, r.opt.latency, rate)
	if err != nil {
		return nil, err
	}
	if _, err := r.offsets.await(ctx, topicName, int64((len(warm.inserts)+len(load.inserts))*rowsOf(rate)), w.child, 10*time.Millisecond); err != nil {
		return nil, err
	}
	if err := inOrder(w.finishProfile, w.stop)(ctx); err != nil {
		return nil, err
	}
	waits, err := r.waits(ctx, topicName, topicName)
	if err != nil {
		return nil, err
	}
	if want := len(load.inserts) * rowsOf(rate); len(waits) != want {
		return nil, fmt.Errorf("%d events measured, want %d", len(waits), want)
	}
	slices.Sort(waits)
	v[colP50], v[colP95], v[colP99], v[colMax] = percentile(waits, 50), percentile(waits, 95), percentile(waits, 99), percentile(waits, 100)
	return v, nil
}

// loadBeside runs a load, and measures its inserts and what it costs a process.
func (r *rig) loadBeside(ctx context.Context, c *child, eventType string, duration time.Duration, rate int) (loaded, values, error) {
	var before, after Drain
	usageErr := c.usage(&before)
	begun := time.Now()
	load, err := r.load(ctx, eventType, duration, rate)
	err = errors.Join(err, usageErr, c.usage(&after), c.ended())
	inserts := slices.Sorted(slices.Values(load.inserts))
	return load, values{
		colInsertP50: percentile(inserts, 50), colInsertP99: percentile(inserts, 99), colSlip: load.slip,
		colCore: (after.CPU - before.CPU) / time.Since(begun).Seconds() * 100,
	}.withMemory(after.Peak), err
}

// readerCPU is what pg_recvlogical needs, in percent of a core, to read the same
// stream and write it to /dev/null: what is left of a relay without Kafka.
func (r *rig) readerCPU(ctx context.Context, rate int) (values, error) {
	slotName := fmt.Sprintf("bench_reader_%d", rate)
	if err := r.createSlot(ctx, slotName); err != nil {
		return nil, err
	}
	c, err := r.startReceiver(r.pg.DSN(database), slotName)
	if err != nil {
		return nil, err
	}
	defer c.kill()
	if _, err := r.load(ctx, "WarmUp", time.Second, rate); err != nil {
		return nil, err
	}
	_, v, err := r.loadBeside(ctx, c, "Read", readerTime, rate)
	c.kill()
	return v, errors.Join(err, r.dropSlots(ctx, slotName))
}

// loaded tells how the load went, in milliseconds.
type loaded struct {
	inserts []float64
	begun   []time.Time // of each insert
	slip    float64
}

const insertSQL = `
insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
select gen_random_uuid(), 'Bench', 'customer-' || g % 10000, $2,
       jsonb_build_object('seq', g, 'order', md5(g::text), 'customer', md5((g % 10000)::text),
         'amount', 12.5, 'currency', 'EUR', 'status', 'placed', 'note', repeat('x', 100)), clock_timestamp()
  from generate_series($1::int, $1::int + $3::int - 1) g`

// load inserts at the fixed rate. The schedule is open: a slow insert delays its
// session, but the events of the time lost are still written, at once.
func (r *rig) load(ctx context.Context, eventType string, duration time.Duration, rate int) (loaded, error) {
	var mu sync.Mutex
	var all loaded
	rows := rowsOf(rate)
	interval := time.Second * time.Duration(rows) / time.Duration(rate)
	total := int(duration / interval)
	conns := make([]*pgx.Conn, latencySessions)
	for i := range conns {
		conn, err := pgx.Connect(ctx, r.pg.DSN(database))
		if err != nil {
			return all, err
		}
		defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
		if _, err := conn.Prepare(ctx, insertSQL, insertSQL); err != nil {
			return all, err
		}
		conns[i] = conn
	}
	start := time.Now()
	group, ctx := errgroup.WithContext(ctx)
	for session, conn := range conns {
		group.Go(func() error {
			var own loaded
			timer := time.NewTimer(0)
			defer timer.Stop()
			for i := session; i < total; i += latencySessions {
				due := start.Add(time.Duration(i) * interval)
				timer.Reset(time.Until(due))
				select {
				case <-timer.C:
				case <-ctx.Done():
					return context.Cause(ctx)
				}
				begun := time.Now()
				if _, err := conn.Exec(ctx, insertSQL, i*rows, eventType, rows); err != nil {
					return err
				}
				own.inserts, own.begun = append(own.inserts, millis(time.Since(begun))), append(own.begun, begun)
				own.slip = max(own.slip, millis(begun.Sub(due)))
			}
			mu.Lock()
			defer mu.Unlock()
			all.inserts, all.begun = append(all.inserts, own.inserts...), append(all.begun, own.begun...)
			all.slip = max(all.slip, own.slip)
			return nil
		})
	}
	return all, group.Wait()
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

const commitsSQL = `
select event_id::text, pg_xact_commit_timestamp(%s) from outbox_events where event_type = $1`

// waits returns the latency of each event of a type in milliseconds.
func (r *rig) waits(ctx context.Context, topicName, eventType string) ([]float64, error) {
	found, err := r.readArrivals(ctx, topicName, eventType)
	if err == nil && found.missing > 0 {
		err = fmt.Errorf("%d events did not arrive", found.missing)
	}
	return found.waits, err
}

// arrivals describes how the events of one type have reached a topic.
type arrivals struct {
	waits               []float64 // milliseconds from each commit to the event's first record
	missing, duplicates int
}

func (r *rig) readArrivals(ctx context.Context, topicName, eventType string) (found arrivals, err error) {
	commits := make(map[string]time.Time)
	rows, err := r.sql.Query(ctx, fmt.Sprintf(commitsSQL, cmp.Or(r.writer, "xmin")), eventType)
	if err != nil {
		return found, err
	}
	var id string
	var at time.Time
	if _, err := pgx.ForEachRow(rows, []any{&id, &at}, func() error { commits[id] = at; return nil }); err != nil {
		return found, err
	}
	seen := make(map[string]bool)
	err = r.read(ctx, topicName, func(record *kgo.Record) {
		for _, h := range record.Headers {
			id := string(h.Value)
			switch commit, measured := commits[id]; {
			case h.Key != "id" || !measured:
			case seen[id]:
				found.duplicates++
			default:
				seen[id] = true
				found.waits = append(found.waits, millis(record.Timestamp.Sub(commit))+0.5)
			}
		}
	})
	found.missing = len(commits) - len(seen)
	return found, err
}

// read reads a topic to its end. It is franz-go that reads because it knows of
// append times: kafka-go gives the times that the producer had set.
func (r *rig) read(ctx context.Context, topicName string, each func(*kgo.Record)) error {
	left, err := r.offsets.count(ctx, topicName)
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(r.offsets.brokers...), kgo.ConsumeTopics(topicName),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.KeepControlRecords()) // control records count as offsets
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for left > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		var fault error
		fetches.EachRecord(func(record *kgo.Record) {
			left--
			if record.Attrs.IsControl() {
				return
			}
			if record.Attrs.TimestampType() != 1 {
				fault = errors.New("the broker did not set append times")
			}
			each(record)
		})
		if fault != nil {
			return fault
		}
	}
	return nil
}
