package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit/topic"
	"github.com/walpost/walpost/slot/catalog"
)

var colIdle = col("idle_transactions_per_s", "idle transactions/s", 1)

const (
	polledSlot = "bench"
	idleTime   = 30 * time.Second // some looks come twice a minute
)

func benchPoll(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	conf, err := pg.ParseDSN(pg.Pooled(r.pg.DSN(database)))
	if err != nil {
		return nil, nil, err
	}
	opt := setup.Desired{Source: setup.Window, Slot: polledSlot + ".poll", Tables: []catalog.Table{{Schema: "public", Name: "outbox_events"}}}
	if _, err := setup.Install(ctx, conf, opt); err != nil {
		return nil, nil, err
	}
	// Ids in order are written faster than random ones. The cursor is moved past these rows.
	if err := r.exec(ctx, fmt.Sprintf(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select lpad(to_hex(n), 32, '0')::uuid, 'old', 'a', 'Old', '{}', now() from generate_series(1, %d) n`, r.opt.published),
		"update walpost.poll_cursor set done_snapshot = pg_current_snapshot()"); err != nil {
		return nil, nil, err
	}
	own, err := r.polls(ctx, "polled", func(topicName string) (*walpost, error) { return r.startPolling(ctx, topicName) }, r.idle)
	if err != nil {
		return nil, nil, err
	}
	floors := []Floor{
		{Name: "CPU per event without a slot, backlog", Goal: 12, GoalOnly: true, Unit: " µs", Value: once(own[colCPU])},
		{Name: "events a second without a slot, backlog", Least: true, Goal: 20_000, GoalOnly: true, Value: once(own[colWholeRate])},
		{Name: "transactions a second without a slot, nothing to do", Limit: 1, Value: once(own[colIdle])},
	}
	if r.opt.latency > 0 {
		floors = append(floors, Floor{Name: "latency p50 without a slot", Goal: 15, GoalOnly: true, Unit: " ms", Value: once(own[colP50])})
	}
	sheet := newSheet(fmt.Sprintf("polling: a backlog of %d events, then nothing, then %d events/s", r.opt.events, latencyRate), colWholeRate, colCPU, colIdle, colP50, colP99, colCore)
	sheet.add("", byKafka, own)
	sheets := []*Sheet{sheet}
	if r.other != "" {
		pairs, err := r.comparePolling(ctx)
		if sheets = append(sheets, pairs); err != nil {
			return sheets, floors, err
		}
		floors = append(floors, Floor{
			Name: "events a second without a slot against the other build", Least: true, Limit: 0.9, Goal: 1, Value: pairs.relate("", byKafka, byOther, colWholeRate, colOfOther),
		})
	}
	loop, err := r.looped(ctx)
	sheet.add("", "a loop with marks", loop)
	return sheets, floors, err
}

// comparePolling lets both builds drain one backlog in each round, each time from the same cursor into an empty topic.
func (r *rig) comparePolling(ctx context.Context) (*Sheet, error) {
	sheet := newSheet(fmt.Sprintf("polling: both builds drain a backlog of %d events", r.opt.events), colWholeRate, colOfOther, colCPU, colMemory)
	if _, err := r.fill(ctx, r.opt.events, rowsPerTx); err != nil {
		return sheet, err
	}
	if err := r.exec(ctx, "analyze outbox_events", "create temporary table first_cursor as table walpost.poll_cursor"); err != nil {
		return sheet, err
	}
	for round := range r.opt.pairedRuns {
		for turn, build := range turns(round, r.builds()) {
			err := r.exec(ctx, "delete from walpost.poll_cursor", "insert into walpost.poll_cursor table first_cursor")
			if err = errors.Join(err, r.forgetRelays(ctx)); err != nil {
				return sheet, err
			}
			j, d := job{slot: fmt.Sprintf("poll_%d_%d", round, turn), rows: r.opt.events}, Drain{Rows: r.opt.events}
			err = r.drainKafka(ctx, j, &d, func(topicName string) (*walpost, error) {
				if build == byOther {
					return r.otherBuild().startPolling(ctx, topicName)
				}
				return r.startPolling(ctx, topicName)
			})
			if err != nil {
				return sheet, fmt.Errorf("%s: %w", build, err)
			}
			sheet.add("", build, d.values())
		}
	}
	return sheet, nil
}

func (r *rig) startPolling(ctx context.Context, topicName string) (*walpost, error) {
	return r.startWalpostAt(ctx, r.pg.DSN(database), r.cluster.Addr(), polledSlot, topicName, "--source", "poll")
}

// looped measures the worker that people write, on the same table with one column and one index more.
func (r *rig) looped(ctx context.Context) (values, error) {
	if err := r.exec(ctx,
		"alter table outbox_events disable trigger user", // it may not be changed
		"truncate outbox_events",
		"alter table outbox_events add column published_at timestamptz",
		"create index on outbox_events (seq) where published_at is null"); err != nil {
		return nil, err
	}
	r.writer = "tx::xid"
	return r.polls(ctx, "loop", func(topicName string) (*walpost, error) {
		c, err := r.start(r.loop, "-dsn", r.pg.DSN(database), "-brokers", strings.Join(r.cluster.Addr(), ","), "-topic", topicName)
		if err != nil {
			return nil, err
		}
		w := &walpost{child: c, before: make(chan counters), cancel: func() {}}
		close(w.before)
		return w, nil
	}, nil)
}

// polls drains a backlog, does nothing for a while if idle is to be measured, and then has a steady rate.
func (r *rig) polls(ctx context.Context, who string, start starter, idle func(context.Context) (float64, error)) (values, error) {
	rows := r.opt.events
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
	w, err := start(name)
	if err != nil {
		return nil, err
	}
	defer w.close()
	end, err := r.offsets.await(ctx, name, int64(rows), w.child, 5*time.Millisecond)
	if err != nil {
		return nil, err
	}
	cpu, err := cpuOf(w.PID())
	if err != nil {
		return nil, err
	}
	p := values{colWholeRate: float64(rows) / end.Sub(begun).Seconds(), colCPU: cpu * 1e6 / float64(rows)}
	if idle != nil {
		if p[colIdle], err = idle(ctx); err != nil {
			return nil, err
		}
	}
	// The loop marks rows after it has sent them. Stopped before, it would send them again among those of the steady rate.
	for unmarked := idle == nil; unmarked; time.Sleep(10 * time.Millisecond) {
		if err := r.sql.QueryRow(ctx, "select exists (select from outbox_events where published_at is null)").Scan(&unmarked); err != nil {
			return nil, err
		}
	}
	if err := w.stop(ctx); err != nil || r.opt.latency == 0 {
		return p, err
	}
	latency, err := r.steady(ctx, name+".latency", latencyRate, start)
	maps.Copy(p, latency)
	return p, err
}

// idle counts the transactions of a relay that has nothing to do. Our own two are not counted.
func (r *rig) idle(ctx context.Context) (perSecond float64, err error) {
	const count = `select xact_commit from pg_stat_database where datname = current_database()`
	if err := retry.Wait(ctx, 10*time.Second); err != nil { // until the relay has slowed down, and the server knows the number
		return 0, err
	}
	var before, after int64
	if err := r.sql.QueryRow(ctx, count).Scan(&before); err != nil {
		return 0, err
	}
	if err := retry.Wait(ctx, idleTime); err != nil {
		return 0, err
	}
	if err := r.sql.QueryRow(ctx, count).Scan(&after); err != nil {
		return 0, err
	}
	return max(float64(after-before-1), 0) / idleTime.Seconds(), nil
}
