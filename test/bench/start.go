package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	firstStart = "first start"
	afterKill  = "start after kill -9"
	// checkpointWait is long enough for the relay to store a checkpoint.
	checkpointWait = 6 * time.Second
	// eventsBeforeKill reach every partition, so the next start has to scan them all.
	eventsBeforeKill = 1000
)

var (
	colMillis     = col("ms", "ms", 0)
	colNearMillis = col("ms_without_delay", "ms without delay", 0)
	colRoundTrips = col("round_trips", "round trips", 1)
)

// launcher runs a relay from the slot of a name to the topic of that name.
type launcher func(ctx context.Context, name string) (*walpost, error)

// startOwn returns the launcher of a relay that has its own configuration, and reaches PostgreSQL at an address.
func (r *rig) startOwn(address string) launcher {
	return func(ctx context.Context, name string) (*walpost, error) {
		return r.startWalpostAt(ctx, r.pg.DSNVia(address, database, pgserver.Superuser, ""), r.cluster.Addr(), name, name)
	}
}

// startFile is startOwn for a relay that runs a connector's file.
func (r *rig) startFile(address string) launcher {
	_, port, _ := strings.Cut(address, ":")
	return func(ctx context.Context, name string) (*walpost, error) {
		const text = kafkaConnect + "storage.StringConverter"
		return r.startConnector(ctx, job{slot: name}, name, map[string]string{"database.port": port, "key.converter": text, "value.converter": text})
	}
}

// initSlot sets a slot up as "walpost init" does, on an empty outbox.
func (r *rig) initSlot(ctx context.Context, name string) error {
	err := r.exec(ctx,
		"alter table outbox_events disable trigger user",
		"truncate outbox_events",
		"alter table outbox_events enable trigger user")
	if err != nil {
		return err
	}
	conf, err := pg.ParseDSN(r.pg.DSN(database))
	if err != nil {
		return err
	}
	_, err = setup.Install(ctx, conf, setup.Desired{
		Slot: name, Publication: publication, Checkpoint: true,
		Tables: []catalog.Table{{Schema: "public", Name: "outbox_events"}},
	})
	return err
}

// timeStart commits one event, starts walpost, measures the time until the broker appends the
// event, and kills walpost. The results go into v.
func (r *rig) timeStart(ctx context.Context, kind, name string, start launcher, v values) error {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(r.offsets.brokers...), kgo.ConsumeTopics(name))
	if err != nil {
		return err
	}
	defer consumer.Close()
	published := 0
	if kind == afterKill {
		published = 1 + eventsBeforeKill
	}
	if _, err := consume(ctx, consumer, published); err != nil {
		return err
	}
	if _, err := r.sql.Exec(ctx, insertSQL, 0, "Start", 1); err != nil {
		return err
	}
	w, err := start(ctx, name)
	if err != nil {
		return err
	}
	defer w.close()
	appended, err := consume(ctx, consumer, 1)
	if err != nil {
		return errors.Join(err, w.ended())
	}
	took := millis(appended.Sub(w.start))
	v[colMillis] = took
	if err := errors.Join(v.addMemory(w.PID()), w.finishProfile(ctx)); err != nil {
		return err
	}
	r.say("%s: %.0f ms", kind, took)
	if kind == afterKill {
		return nil
	}
	if _, err := r.sql.Exec(ctx, insertSQL, 0, "WarmUp", eventsBeforeKill); err != nil {
		return err
	}
	if _, err := consume(ctx, consumer, eventsBeforeKill); err != nil {
		return errors.Join(err, w.ended())
	}
	return retry.Wait(ctx, checkpointWait)
}

// consume reads exactly n records and returns the last one's append time. End offsets cannot
// replace it, because they also count the transaction markers that the baseline writes at each start.
func consume(ctx context.Context, consumer *kgo.Client, n int) (last time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for n > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return last, fmt.Errorf("wait for %d records: %w", n, err)
		}
		fetches.EachRecord(func(record *kgo.Record) { n, last = n-1, record.Timestamp })
	}
	if n < 0 {
		return last, fmt.Errorf("the topic has %d unexpected records", -n)
	}
	return last, nil
}
