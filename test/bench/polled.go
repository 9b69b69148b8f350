package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit/topic"
	"github.com/walpost/walpost/slot"
)

// Polled is a relay without a slot.
type Polled struct {
	Events  int      `json:"events"`
	Rate    float64  `json:"events_per_s"` // of a backlog, from the relay's start
	CPU     float64  `json:"cpu_us_per_event"`
	Idle    float64  `json:"idle_transactions_per_s"`
	Latency *Latency `json:"latency"`
	// Loop is the worker that people write, with marks in the table. It has no idle figure.
	Loop *Polled `json:"loop,omitempty"`
}

const (
	polledSlot = "bench"
	idleTime   = 30 * time.Second // some looks come twice a minute
)

func (r *rig) polled(ctx context.Context, published, rows int, latency time.Duration) (*Polled, error) {
	conf, err := pg.ParseDSN(pg.Pooled(r.pg.DSN(database)))
	if err != nil {
		return nil, err
	}
	if err := r.exec(ctx, "truncate outbox_events"); err != nil && !strings.Contains(err.Error(), "append-only") {
		return nil, err
	}
	opt := setup.Desired{Source: setup.Window, Slot: polledSlot + ".poll", Tables: []slot.Table{{Schema: "public", Name: "outbox_events"}}}
	if _, err := setup.Install(ctx, conf, opt); err != nil {
		return nil, err
	}
	// Ids in order are written faster than random ones. The cursor is moved past these rows.
	if err := r.exec(ctx, fmt.Sprintf(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select lpad(to_hex(n), 32, '0')::uuid, 'old', 'a', 'Old', '{}', now() from generate_series(1, %d) n`, published),
		"update walpost.poll_cursor set done_snapshot = pg_current_snapshot()"); err != nil {
		return nil, err
	}
	start := func(topicName string) func() (*walpost, error) {
		return func() (*walpost, error) {
			return r.startWalpostAt(ctx, r.pg.DSN(database), r.cluster.Addr(), polledSlot, topicName, "--source", "poll")
		}
	}
	p, err := r.polls(ctx, "polled", rows, latency, start, r.idle)
	if err != nil {
		return nil, err
	}
	p.Loop, err = r.looped(ctx, rows, latency)
	return p, err
}

// looped measures the worker that people write, on the same table with one column and one index more.
func (r *rig) looped(ctx context.Context, rows int, latency time.Duration) (*Polled, error) {
	if err := r.exec(ctx,
		"alter table outbox_events disable trigger user", // it may not be changed
		"truncate outbox_events",
		"alter table outbox_events add column published_at timestamptz",
		"create index on outbox_events (seq) where published_at is null"); err != nil {
		return nil, err
	}
	r.writer = "tx::xid"
	return r.polls(ctx, "loop", rows, latency, func(topicName string) func() (*walpost, error) {
		return func() (*walpost, error) {
			c, err := r.start(r.loop, "-dsn", r.pg.DSN(database), "-brokers", strings.Join(r.cluster.Addr(), ","), "-topic", topicName)
			if err != nil {
				return nil, err
			}
			w := &walpost{child: c, before: make(chan counters), cancel: func() {}}
			close(w.before)
			return w, nil
		}
	}, nil)
}

// polls drains a backlog, does nothing for a while if idle is to be measured, and then has a steady rate.
func (r *rig) polls(ctx context.Context, who string, rows int, latency time.Duration, start func(topicName string) func() (*walpost, error),
	idle func(context.Context) (float64, error)) (*Polled, error) {
	p := &Polled{Events: rows}
	if _, err := r.fill(ctx, rows, rowsPerTx); err != nil {
		return nil, err
	}
	if err := r.exec(ctx, "analyze outbox_events"); err != nil {
		return nil, err
	}
	name := "bench." + who
	if err := r.offsets.create(ctx, topic.Spec{Name: name, Partitions: partitions}); err != nil {
		return nil, err
	}
	begun := time.Now()
	w, err := start(name)()
	if err != nil {
		return nil, err
	}
	defer w.close()
	end, err := r.offsets.await(ctx, name, int64(rows), w.child, 5*time.Millisecond)
	if err != nil {
		return nil, err
	}
	p.Rate = float64(rows) / end.Sub(begun).Seconds()
	var d Drain
	if err := w.usage(&d); err != nil {
		return nil, err
	}
	p.CPU = d.CPU * 1e6 / float64(rows)
	r.say("%s: %s rows/s, CPU %.2f s", who, number(p.Rate, 0), d.CPU)
	if idle != nil {
		if p.Idle, err = idle(ctx); err != nil {
			return nil, err
		}
	}
	// The loop marks rows after it has sent them. Stopped before, it would send them again among those of the steady rate.
	for unmarked := idle == nil; unmarked; time.Sleep(10 * time.Millisecond) {
		if err := r.sql.QueryRow(ctx, "select exists (select from outbox_events where published_at is null)").Scan(&unmarked); err != nil {
			return nil, err
		}
	}
	if err := w.stop(ctx); err != nil {
		return nil, err
	}
	if latency > 0 {
		p.Latency, err = r.steady(ctx, name+".latency", "Measured_"+who, latency, latencyRate, start(name+".latency"))
	}
	return p, err
}

// idle counts the transactions of a relay that has nothing to do. Our own two are not counted.
func (r *rig) idle(ctx context.Context) (perSecond float64, err error) {
	const count = `select xact_commit from pg_stat_database where datname = current_database()`
	wait := func(long time.Duration) error {
		select {
		case <-time.After(long):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if err := wait(10 * time.Second); err != nil { // until the relay has slowed down, and the server knows the number
		return 0, err
	}
	var before, after int64
	if err := r.sql.QueryRow(ctx, count).Scan(&before); err != nil {
		return 0, err
	}
	if err := wait(idleTime); err != nil {
		return 0, err
	}
	if err := r.sql.QueryRow(ctx, count).Scan(&after); err != nil {
		return 0, err
	}
	return max(float64(after-before-1), 0) / idleTime.Seconds(), nil
}

func (p *Polled) print(w io.Writer) error {
	if _, err := fmt.Fprintf(w, "\nwithout a slot: a backlog of %s events, then nothing, then a steady rate\n", number(float64(p.Events), 0)); err != nil {
		return err
	}
	t := table{}
	t.add("", "events/s", "CPU µs per event", "p50 ms", "p99 ms", "idle transactions/s")
	for _, row := range []struct {
		name string
		*Polled
	}{{"walpost", p}, {"a loop with marks", p.Loop}} {
		if row.Polled == nil {
			continue
		}
		p50, p99, idle := "", "", ""
		if row.Latency != nil {
			p50, p99 = number(row.Latency.P50, 1), number(row.Latency.P99, 1)
		}
		if row.Idle > 0 {
			idle = number(row.Idle, 1)
		}
		t.add(row.name, number(row.Rate, 0), number(row.CPU, 1), p50, p99, idle)
	}
	if err := t.print(w); err != nil || p.Latency == nil {
		return err
	}
	return p.Latency.print(w)
}
