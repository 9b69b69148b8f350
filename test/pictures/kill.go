package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/command/drill/judge"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// A service commits a transaction at each tick. The relay is killed at one tick, and started again at a later one.
const (
	tick                   = 20 * time.Millisecond
	ticks, killAt, startAt = 300, 100, 175
	eventsPerTick          = 20
	events                 = ticks * eventsPerTick
	topicName              = "outbox.event.order"
)

const insertSQL = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
	select gen_random_uuid(), 'order', (n % 50)::text, 'Changed', to_jsonb(n), now() from generate_series($1::int, $2::int) n`

// kill runs that on real servers, and draws what Kafka had at each tick.
func kill(ctx context.Context) (_ *picture, err error) {
	dir, err := os.MkdirTemp("", "walpost-pictures-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	server, err := pgserver.Start(ctx, pgserver.Options{})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	cluster, err := kafkaserver.Start(ctx, kafkaserver.Options{})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()
	if err := topic.Create(ctx, cluster.Addr(), topic.Spec{Name: topicName, Partitions: 3}); err != nil {
		return nil, err
	}
	arrived, err := killUnderLoad(ctx, dir, server.DSN("postgres"), cluster.Addr())
	if err != nil {
		return nil, err
	}
	records, err := topic.Read(ctx, cluster.Addr(), topicName)
	if err != nil {
		return nil, err
	}
	j := judge.New(events)
	for _, r := range records {
		number, _ := strconv.Atoi(string(r.Value))
		j.Record(string(r.Key), number)
	}
	return timeLine(arrived, fmt.Sprintf("%d events: %d lost, %d twice, %d out of order", events, len(j.Missing()), j.Count(judge.Repeat), j.Count(judge.Late))), nil
}

// killUnderLoad gives the number of records in the topic before each tick.
func killUnderLoad(ctx context.Context, dir, dsn string, brokers []string) (arrived []int64, err error) {
	binary, err := testkit.BuildIn(ctx, dir, "cmd/walpost")
	if err != nil {
		return nil, err
	}
	env := append(proc.Env(), "WALPOST_DSN="+dsn, "WALPOST_BROKERS="+strings.Join(brokers, ","))
	if _, err := proc.Run(ctx, proc.Self(), env, binary, "init", "--create-table"); err != nil {
		return nil, err
	}
	db, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return nil, err
	}
	defer db.Close(context.WithoutCancel(ctx))
	spec := proc.Spec{Path: binary, Args: []string{"run", "--admin-listen", "127.0.0.1:0", "--log-format", "json"}, Env: env, Line: func(string) {}}
	relay, err := runner.Start(spec)
	if err != nil {
		return nil, err
	}
	defer func() { relay.End(syscall.SIGKILL) }()
	if err := testkit.AwaitFor(ctx, time.Minute, tick, "a relay that is ready", func() (bool, error) {
		s, _ := relay.Status(ctx)
		return s.Ready, nil
	}); err != nil {
		return nil, err
	}
	for i, began := 0, time.Now(); i < ticks; i++ {
		if err := retry.Wait(ctx, time.Until(began.Add(time.Duration(i)*tick))); err != nil {
			return nil, err
		}
		n, err := topic.Count(ctx, brokers, topicName)
		if err != nil {
			return nil, err
		}
		arrived = append(arrived, n)
		if _, err := db.Exec(ctx, insertSQL, i*eventsPerTick+1, (i+1)*eventsPerTick); err != nil {
			return nil, err
		}
		switch i {
		case killAt:
			relay.End(syscall.SIGKILL)
		case startAt:
			next, err := runner.Start(spec)
			if err != nil {
				return nil, err
			}
			relay = next
		}
	}
	_, err = proc.Run(ctx, proc.Self(), env, binary, "drain", "--admin-listen", relay.Admin())
	return arrived, err
}

func timeLine(arrived []int64, result string) *picture {
	p := &picture{width: 720, height: 290, title: "The relay is killed under load, and started again. " + result}
	const left, bottom, width, height = 50, 236, 650, 200
	x := func(i int) float64 { return left + float64(i)*width/ticks }
	y := func(n int64) float64 { return bottom - float64(n)*height/events }
	for second := range int(ticks*tick/time.Second) + 1 {
		p.text(x(second*int(time.Second/tick)), bottom+18, "middle", grey, fmt.Sprintf("%d s", second))
	}
	for _, n := range []int64{0, events / 2, events} {
		p.text(left-6, y(n)+4, "end", grey, fmt.Sprint(n))
	}
	p.add(`<path d="M%d %d v%d h%d" fill="none" stroke="%s"/>`, left, bottom-height, height, width, grey)
	for _, at := range []struct {
		tick int
		what string
	}{{killAt, "kill -9"}, {startAt, "started again"}} {
		p.add(`<path d="M%.0f %d v%d" stroke="%s" stroke-dasharray="4"/>`, x(at.tick), bottom-height, height, orange)
		p.text(x(at.tick), bottom-height-8, "middle", orange, at.what)
	}
	p.add(`<path d="M%d %d l%d -%d" stroke="%s" stroke-width="5" opacity="0.4"/>`, left, bottom, width, height, grey)
	p.text(x(startAt)-10, y(startAt*eventsPerTick)-10, "end", grey, "committed")
	var points strings.Builder
	for i, n := range arrived {
		fmt.Fprintf(&points, "%.0f,%.1f ", x(i), y(n))
	}
	p.add(`<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`, points.String(), blue)
	p.text(x(startAt)-10, y(killAt*eventsPerTick)+18, "end", blue, "in Kafka")
	p.text(left, bottom+44, "start", grey, result)
	return p
}
