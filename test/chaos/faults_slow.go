package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// slowFaults are servers that answer late, and a line that leads astray.
func slowFaults() []fault {
	return []fault{
		{"kafka-slow", "each answer of the brokers takes longer than the relay is told to wait", relayDomain | kafkaDomain, 0, kafkaSlow},
		{"pg-slow", "each answer of PostgreSQL takes up to half a second", postgresDomain, 0, pgSlow},
		{"pg-standby", "the line leads to a standby for a moment, some times", postgresDomain, 0, pgStandby},
	}
}

// kafkaSlow demands that events are delivered all the same. The relay is not started
// meanwhile: a new relay would turn its protections against duplicates off.
func kafkaSlow(ctx context.Context, b *bench, r *rand.Rand) error {
	const timeout = time.Second
	all, before := b.first.configure(b.first.brokers, timeout)
	defer b.first.configure(all, before)
	if err := b.caughtUp(ctx); err != nil {
		return err
	}
	oneWay := between(r, timeout*6/10, timeout*9/10) // the answer comes after twice that
	b.delayed.Store(true)
	defer b.delayed.Store(false)
	for _, line := range b.lines() {
		line.Delay(oneWay)
		defer line.Delay(0)
	}
	pause(ctx, 2*time.Second) // the writers go on
	if err := b.caughtUp(ctx); err != nil {
		return fmt.Errorf("each answer of the brokers takes %s: %w", 2*oneWay, err)
	}
	return nil
}

func pgSlow(ctx context.Context, b *bench, r *rand.Rand) error {
	oneWay := between(r, 50*time.Millisecond, 250*time.Millisecond) // a session begins with some dozens of questions
	b.servers.pgLine.Delay(oneWay)
	defer b.servers.pgLine.Delay(0)
	if r.IntN(2) == 0 {
		b.servers.pgLine.Cut() // a new session begins with the delay
	}
	pause(ctx, time.Second) // the writers go on
	if err := b.caughtUp(ctx); err != nil {
		return fmt.Errorf("each answer of PostgreSQL takes %s: %w", 2*oneWay, err)
	}
	return nil
}

func pgStandby(ctx context.Context, b *bench, r *rand.Rand) error {
	primary, line := b.servers.primary(), b.servers.pgLine
	standby, err := primary.Standby(ctx, pgserver.StandbyOptions{})
	if err != nil {
		return err
	}
	for range 1 + r.IntN(2) {
		line.Route(func(int) string { return standby.Addr() })
		line.Cut()
		pause(ctx, between(r, 200*time.Millisecond, 3*time.Second))
		line.Route(func(int) string { return primary.Addr() })
		line.Cut()
		pause(ctx, between(r, 0, 2*time.Second))
	}
	if err := standby.Close(); err != nil {
		return err
	}
	return b.servers.query(ctx, func(db *pgx.Conn) error { // its slot would keep the WAL
		_, err := db.Exec(ctx, `select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_type = 'physical'`)
		return err
	})
}
