package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The suffixes of the consumers' names in the sheet of waits.
const (
	oneTopicSuffix  = ", 1 topic"
	tenTopicsSuffix = ", 10 topics"
	ignoredSuffix   = ", 9 of 10 ignored"
	parkedSuffix    = ", parked events"
)

const (
	// waitGoal is the most that a wait may be, relative to the peer's.
	waitGoal = 2

	trickleInterval = 50 * time.Millisecond
	trickleRound    = 120 // events; the percentiles are those of all rounds together, so that they show a rare stall
	mixedPartitions = 12
	mixedVersions   = 10 // events of an account, of which one is a deposit
	parkedAccounts  = 2500

	// parkSQL leaves the tables as an outage does: each account's first event has failed, and its second one waits for it.
	parkSQL = `
select case version when 1 then park_record($1, id, 'outage', $2, 0, 0, key, '{"amount": 1}', names, contents, now())::text
       else (select min(outcome) from receive_one($1, null, $2, 0, 0, key, '{"amount": 1}', names, contents, now())) end
  from (select gen_random_uuid() as id, convert_to('parked-' || n, 'UTF8') as key, version
          from generate_series(1, 2) version, generate_series(1, $3::integer) n order by version) event,
       lateral (select '{id,aggregate_type,event_type,aggregate_version}'::text[] as names,
                       array[id::text, 'account', 'Deposited', version::text]::bytea[] as contents) headers`
	// The column created_at has the server's clock at each account's first deposit.
	createdAtSQL   = `select created_at from account_view where starts_with(id, $1) order by id`
	createdSpanSQL = `select min(created_at), max(created_at) from account_view where starts_with(id, $1)`
)

var colParkedTime = col("parked_s", "s for 5,000", 1)

// timeWaits measures the delay of single events, a backlog that is mostly ignored, and the retries after an outage.
func (b *packagesBench) timeWaits(ctx context.Context, f framework) error {
	narrow := []*depositConsumer{{name: byPeer, program: f.peer}, {name: byPackage, program: f.example}}
	wide := []*depositConsumer{{name: byPeer, program: f.peer}, {name: byPackage, program: f.example}, {name: byBatches, program: f.batched()}}
	all := slices.Concat(narrow, wide)
	for _, c := range all {
		partitions := []int{1}
		if slices.Contains(wide, c) {
			partitions = append([]int{mixedPartitions}, slices.Repeat(partitions, 9)...)
		}
		if err := b.start(ctx, c, b.pg.DSN(database), partitions...); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		defer c.process.kill()
	}
	for _, c := range all {
		if _, err := b.timeDeposits(ctx, c, f.warmUp/2/depositAccounts*depositAccounts); err != nil {
			return err
		}
	}
	delays, err := b.trickle(ctx, all[:4], func(sent int) (bool, error) { return sent == b.opt.runs*trickleRound, nil })
	if err != nil {
		return err
	}
	for i, suffix := range []string{oneTopicSuffix, oneTopicSuffix, tenTopicsSuffix, tenTopicsSuffix} {
		b.waits.add(f.name, all[i].name+suffix, delayPercentiles(delays[i], time.Time{}, time.Now()))
	}
	for round := -1; round < b.opt.runs; round++ { // the first round warms up
		for _, c := range turns(max(round, 0), wide) {
			rate, err := b.timeMixedBacklog(ctx, c, round)
			if err != nil {
				return err
			}
			if round >= 0 {
				b.waits.add(f.name, c.name+ignoredSuffix, values{colEventRate: rate})
			}
		}
	}
	return b.timeParked(ctx, f, narrow[1])
}

// judgeWaits relates a framework's waits to those of its peer.
func (b *packagesBench) judgeWaits(f framework) (floors []Floor) {
	add := func(name string, ratios []float64) {
		floors = append(floors, Floor{Name: f.name + ", " + name, Goal: waitGoal, GoalOnly: true, Value: stat(ratios)})
	}
	for _, suffix := range []string{oneTopicSuffix, tenTopicsSuffix} {
		for _, c := range []column{colP50, colP99} {
			add(c.heading+suffix, b.waits.ratios(f.name, byPackage+suffix, byPeer+suffix, c))
		}
	}
	for _, consumer := range []string{byPackage, byBatches} {
		add(consumer+ignoredSuffix, b.waits.ratios(f.name, byPeer+ignoredSuffix, consumer+ignoredSuffix, colEventRate))
		b.waits.relate(f.name, consumer+ignoredSuffix, byPeer+ignoredSuffix, colEventRate, colOfPeer)
	}
	return floors
}

// timedEvent has the times at which a record was sent, and at which its handler wrote.
type timedEvent struct{ sent, applied time.Time }

// delayPercentiles returns the percentiles of the events that were sent within a period.
func delayPercentiles(events []timedEvent, from, to time.Time) values {
	var delays []float64
	for _, e := range events {
		if e.sent.After(from) && e.sent.Before(to) {
			delays = append(delays, millis(e.applied.Sub(e.sent)))
		}
	}
	slices.Sort(delays)
	return values{colP50: percentile(delays, 50), colP99: percentile(delays, 99)}
}

// trickle sends each consumer a deposit to a new account in every trickleInterval, until it is done.
// The consumers' events are spread evenly over the interval, so that they do not compete.
func (b *packagesBench) trickle(ctx context.Context, consumers []*depositConsumer, isDone func(sent int) (bool, error)) ([][]timedEvent, error) {
	events := make([][]timedEvent, len(consumers))
	prefix := fmt.Sprint("new-", time.Now().UnixNano(), "-")
	ticker := time.NewTicker(trickleInterval / time.Duration(len(consumers)))
	defer ticker.Stop()
	for sent, done := 0, false; !done; {
		for i, c := range consumers {
			<-ticker.C
			record := newAccountEvent(c.topics[sent%len(c.topics)], fmt.Sprintf("%s%d-%06d", prefix, i, sent), typeDeposited, 1)
			events[i] = append(events[i], timedEvent{sent: time.Now()})
			if err := b.producer.ProduceSync(ctx, record).FirstErr(); err != nil {
				return nil, err
			}
		}
		sent++
		var err error
		if done, err = isDone(sent); err != nil {
			return nil, err
		}
	}
	for i, c := range consumers {
		own := fmt.Sprint(prefix, i, "-")
		if err := b.awaitEffects(ctx, c, own, len(events[i])); err != nil {
			return nil, err
		}
		if err := b.readCreationTimes(ctx, own, events[i]); err != nil {
			return nil, err
		}
	}
	return events, nil
}

func (b *packagesBench) readCreationTimes(ctx context.Context, prefix string, events []timedEvent) error {
	rows, err := b.sql.Query(ctx, createdAtSQL, prefix)
	if err != nil {
		return err
	}
	defer rows.Close()
	for i := 0; err == nil && rows.Next(); i++ {
		err = rows.Scan(&events[i].applied)
	}
	return errors.Join(err, rows.Err())
}

// timeMixedBacklog returns the records a second of a backlog in which each account has one deposit, at a random place among its events.
func (b *packagesBench) timeMixedBacklog(ctx context.Context, c *depositConsumer, round int) (float64, error) {
	if err := b.exec(ctx, clearViewSQL); err != nil {
		return 0, err
	}
	prefix, accounts := fmt.Sprint("mixed-", round, "-"), 3*b.opt.events/mixedVersions
	random := rand.New(rand.NewPCG(uint64(round+1), 0)) //nolint:gosec // each consumer gets the same backlog
	records := make([]*kgo.Record, accounts*mixedVersions)
	for account := range accounts {
		deposit := random.IntN(mixedVersions)
		for version := range mixedVersions {
			eventType := "Viewed"
			if version == deposit {
				eventType = typeDeposited
			}
			records[version*accounts+account] = newAccountEvent(c.topics[0], fmt.Sprint(prefix, account), eventType, version+1)
		}
	}
	// The consumer is paused meanwhile, or the producer would limit a peer's rate.
	err := errors.Join(c.process.Signal(syscall.SIGSTOP), b.producer.ProduceSync(ctx, records...).FirstErr(), c.process.Signal(syscall.SIGCONT))
	if err != nil {
		return 0, err
	}
	if err := b.awaitEffects(ctx, c, prefix, accounts); err != nil {
		return 0, err
	}
	var first, last time.Time
	err = b.sql.QueryRow(ctx, createdSpanSQL, prefix).Scan(&first, &last)
	return float64(len(records)) / last.Sub(first).Seconds(), err
}

// timeParked measures how long a consumer takes from the first to the last of its parked events, and how long new ones wait meanwhile.
func (b *packagesBench) timeParked(ctx context.Context, f framework, c *depositConsumer) error {
	if _, err := b.sql.Exec(ctx, parkSQL, c.group, c.topics[0], parkedAccounts); err != nil {
		return err
	}
	if _, err := b.sql.Exec(ctx, "select retry_events($1)", c.group); err != nil {
		return err
	}
	deadline := time.Now().Add(5 * patience)
	delays, err := b.trickle(ctx, []*depositConsumer{c}, func(sent int) (bool, error) {
		if sent%10 != 0 {
			return false, nil
		}
		var applied int
		err := b.sql.QueryRow(ctx, viewEventsSQL, "parked-").Scan(&applied)
		return applied >= 2*parkedAccounts || time.Now().After(deadline), err
	})
	if err != nil {
		return err
	}
	if err := b.awaitEffects(ctx, c, "parked-", 2*parkedAccounts); err != nil {
		return err
	}
	var first, last time.Time
	if err := b.sql.QueryRow(ctx, createdSpanSQL, "parked-").Scan(&first, &last); err != nil {
		return err
	}
	measured := delayPercentiles(delays[0], first, last)
	measured[colParkedTime] = last.Sub(first).Seconds()
	b.waits.add(f.name, byPackage+parkedSuffix, measured)
	return nil
}
