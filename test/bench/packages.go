package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
)

// The consumers of each framework. With a distant database, their names end with distantSuffix.
const (
	byPeer            = "peer"
	byPackage         = "one by one"
	byBatches         = "batch"
	byBaselinePackage = "baseline"

	distantSuffix = ", 1 ms away"
	distantDelay  = time.Millisecond
)

// The goals for a package's rate, relative to the peer's.
const (
	packageGoal        = 0.6
	distantPackageGoal = 0.8
	batchGoal          = 2
)

const (
	// depositAccounts get the events in turn. -events and -warm-up are multiples of it.
	depositAccounts = rowsPerTx

	// createViewSQL creates the examples' view, and the peers' table of ids. The trigger notes the server's clock at each update of the first account,
	// so the measurement needs nothing from the consumer, and leaves out the time in which the consumer wakes up.
	createViewSQL = `
create table account_view (id text primary key, balance bigint not null, events bigint not null, created_at timestamptz default clock_timestamp());
create table seen_events (id uuid primary key);
create table view_clock (at timestamptz not null default clock_timestamp());
create function note_clock() returns trigger language plpgsql as 'begin insert into view_clock default values; return null; end';
create trigger note_clock after update on account_view for each row
  when (new.id = 'acct-0' and new.events > 1) execute function note_clock()`
	clearViewSQL   = `truncate account_view, view_clock`
	viewSecondsSQL = `select extract(epoch from max(at) - min(at))::float8 from view_clock`
)

var (
	colEventRate = col("events_per_s", "events/s", 0)
	colOfPeer    = rangedCol("against_peer", "× peer")
)

// packagesBench compares the packages with what a team would write by hand.
type packagesBench struct {
	*rig
	producer *kgo.Client
	distant  *proxy.Proxy // before PostgreSQL
	sheet    *Sheet
	waits    *Sheet
}

// benchPackages measures the consumer and the writer of each selected framework.
func benchPackages(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	frameworks, err := r.buildFrameworks(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err := r.exec(ctx, createViewSQL); err != nil {
		return nil, nil, err
	}
	b := &packagesBench{
		rig:   r,
		sheet: newSheet("the packages against hand-written code", colEventRate, colOfPeer),
		waits: newSheet("what users wait for", colP50, colP99, colEventRate, colOfPeer, colParkedTime),
	}
	if b.producer, err = kgo.NewClient(kgo.SeedBrokers(r.cluster.Addr()...), kgo.ProducerLinger(0)); err != nil {
		return nil, nil, err
	}
	defer b.producer.Close()
	if b.distant, err = proxy.New(r.pg.Addr()); err != nil {
		return nil, nil, err
	}
	defer b.distant.Close()
	var floors []Floor
	for _, f := range frameworks {
		if err := b.timeFramework(ctx, f); err != nil {
			return []*Sheet{b.sheet, b.waits}, floors, fmt.Errorf("%s, %w", f.name, err)
		}
		r.say("%s is measured", f.name)
		floors = slices.Concat(floors, b.judge(f), b.judgeWaits(f))
	}
	return []*Sheet{b.sheet, b.waits}, floors, nil
}

func (b *packagesBench) timeFramework(ctx context.Context, f framework) error {
	for _, distant := range []bool{false, true} {
		if err := b.timeConsumers(ctx, f, distant); err != nil {
			return err
		}
	}
	if err := b.timeWaits(ctx, f); err != nil {
		return err
	}
	return b.timeEmit(ctx, f, b.sheet)
}

// judge relates a framework's consumers to its peer, and to the baseline commit's.
func (b *packagesBench) judge(f framework) (floors []Floor) {
	goal := func(consumer, suffix string, least float64) Floor {
		ratio := b.sheet.relate(f.name, consumer+suffix, byPeer+suffix, colEventRate, colOfPeer)
		return Floor{Name: f.name + ", " + consumer + suffix, Goal: least, GoalOnly: true, Least: true, Value: ratio}
	}
	floors = []Floor{
		goal(byPackage, "", packageGoal), goal(byBatches, "", batchGoal),
		goal(byPackage, distantSuffix, distantPackageGoal), goal(byBatches, distantSuffix, batchGoal),
	}
	if f.baseline != nil {
		b.sheet.relate(f.name, byBaselinePackage, byPeer, colEventRate, colOfPeer)
		ratio := stat(b.sheet.ratios(f.name, byPackage, byBaselinePackage, colEventRate))
		floors = append(floors, Floor{Name: f.name + " against the baseline commit", Limit: 0.9, Least: true, Value: ratio})
	}
	return floors
}

// timeConsumers starts and warms up a framework's consumers once, and then lets them take turns in each round.
func (b *packagesBench) timeConsumers(ctx context.Context, f framework, distant bool) error {
	consumers := []*depositConsumer{{name: byPeer, program: f.peer}, {name: byPackage, program: f.example}, {name: byBatches, program: f.batched()}}
	dsn, suffix, events, warmUp := b.pg.DSN(database), "", b.opt.events, f.warmUp
	if distant { // the delay outweighs what a compiler could save
		dsn, suffix = b.pg.DSNVia(b.distant.Addr(), database, pgserver.Superuser, ""), distantSuffix
		events, warmUp = max(events/5/depositAccounts, 1)*depositAccounts, warmUp/5/depositAccounts*depositAccounts
	} else if f.baseline != nil {
		consumers = append(consumers, &depositConsumer{name: byBaselinePackage, program: *f.baseline})
	}
	for _, c := range consumers {
		if err := b.start(ctx, c, dsn, 1); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		defer c.process.kill()
	}
	for _, c := range consumers {
		if _, err := b.timeDeposits(ctx, c, warmUp); err != nil {
			return err
		}
	}
	b.distant.DelayTo(proxy.ToServer, distantDelay) // Go's timers cannot wait for half a millisecond
	defer b.distant.Delay(0)
	for round := range b.opt.runs {
		for _, c := range turns(round, consumers) {
			seconds, err := b.timeDeposits(ctx, c, events)
			if err != nil {
				return err
			}
			b.sheet.add(f.name, c.name+suffix, values{colEventRate: float64(events) / seconds})
		}
	}
	return nil
}

// timeDeposits lets a consumer apply so many events to an empty view, and returns their seconds.
func (b *packagesBench) timeDeposits(ctx context.Context, c *depositConsumer, events int) (seconds float64, err error) {
	count := events + 2*depositAccounts // the accounts' first deposits create their rows, and their last ones stop the clock
	if err := b.exec(ctx, clearViewSQL); err != nil {
		return 0, err
	}
	records := make([]*kgo.Record, count)
	for i := range records {
		n := c.sent + i
		records[i] = newAccountEvent(c.topics[0], fmt.Sprint("acct-", n%depositAccounts), typeDeposited, n/depositAccounts+1)
	}
	c.sent += count
	if err := b.producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return 0, err
	}
	if err := b.awaitEffects(ctx, c, "acct-", count); err != nil {
		return 0, err
	}
	err = b.sql.QueryRow(ctx, viewSecondsSQL).Scan(&seconds)
	return seconds, err
}
