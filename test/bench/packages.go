package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/topic"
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
	packageGoal = 0.75
	batchGoal   = 2
)

const (
	// depositAccounts get the events in turn. -events and -warm-up are multiples of it.
	depositAccounts = rowsPerTx

	// createViewSQL creates the examples' view, and the peers' table of ids. The trigger notes the server's clock at each update of the first account,
	// so the measurement needs nothing from the consumer, and leaves out the time in which the consumer wakes up.
	createViewSQL = `
create table account_view (id text primary key, balance bigint not null, events bigint not null);
create table seen_events (id uuid primary key);
create table view_clock (at timestamptz not null default clock_timestamp());
create function note_clock() returns trigger language plpgsql as 'begin insert into view_clock default values; return null; end';
create trigger note_clock after update on account_view for each row
  when (new.id = 'acct-0' and new.events > 1) execute function note_clock()`
	clearViewSQL   = `truncate account_view, view_clock`
	viewEventsSQL  = `select coalesce(sum(events), 0) from account_view`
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
	b := &packagesBench{rig: r, sheet: newSheet("the packages against hand-written code", colEventRate, colOfPeer)}
	if b.producer, err = kgo.NewClient(kgo.SeedBrokers(r.cluster.Addr()...)); err != nil {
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
			return []*Sheet{b.sheet}, floors, fmt.Errorf("%s, %w", f.name, err)
		}
		r.say("%s is measured", f.name)
		floors = append(floors, b.judge(f)...)
	}
	return []*Sheet{b.sheet}, floors, nil
}

func (b *packagesBench) timeFramework(ctx context.Context, f framework) error {
	for _, distant := range []bool{false, true} {
		if err := b.timeConsumers(ctx, f, distant); err != nil {
			return err
		}
	}
	return b.timeEmit(ctx, f, b.sheet)
}

// judge relates a framework's consumers to its peer, and to the baseline commit's.
func (b *packagesBench) judge(f framework) (floors []Floor) {
	for _, suffix := range []string{"", distantSuffix} {
		goal := func(consumer string, least float64) Floor {
			ratio := b.sheet.relate(f.name, consumer+suffix, byPeer+suffix, colEventRate, colOfPeer)
			return Floor{Name: f.name + ", " + consumer + suffix, Goal: least, GoalOnly: true, Least: true, Value: ratio}
		}
		floors = append(floors, goal(byPackage, packageGoal), goal(byBatches, batchGoal))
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
	batched := exampleProgram{f.example.command, append(slices.Clone(f.example.env), "BATCH=100")}
	consumers := []*depositConsumer{{name: byPeer, program: f.peer}, {name: byPackage, program: f.example}, {name: byBatches, program: batched}}
	dsn, suffix, events, warmUp := b.pg.DSN(database), "", b.opt.events, f.warmUp
	if distant { // the delay outweighs what a compiler could save
		dsn, suffix = b.pg.DSNVia(b.distant.Addr(), database, pgserver.Superuser, ""), distantSuffix
		events, warmUp = max(events/5/depositAccounts, 1)*depositAccounts, warmUp/5/depositAccounts*depositAccounts
	} else if f.baseline != nil {
		consumers = append(consumers, &depositConsumer{name: byBaselinePackage, program: *f.baseline})
	}
	for _, c := range consumers {
		if err := b.start(ctx, c, dsn); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		defer c.process.kill()
	}
	for _, c := range consumers {
		if _, err := b.timeDeposits(ctx, c, warmUp); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	b.distant.DelayTo(proxy.ToServer, distantDelay) // Go's timers cannot wait for half a millisecond
	defer b.distant.Delay(0)
	for round := range b.opt.runs {
		for _, c := range turns(round, consumers) {
			seconds, err := b.timeDeposits(ctx, c, events)
			if err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
			b.sheet.add(f.name, c.name+suffix, values{colEventRate: float64(events) / seconds})
		}
	}
	return nil
}

// depositConsumer is a consumer's process, with a topic and a group of its own.
type depositConsumer struct {
	name    string
	program exampleProgram
	process *child
	topic   string
	sent    int
}

func (b *packagesBench) start(ctx context.Context, c *depositConsumer, dsn string) (err error) {
	c.topic = "deposits." + uuid.NewString()
	if err := b.offsets.create(ctx, topic.Spec{Name: c.topic, Partitions: 1}); err != nil {
		return err
	}
	c.process, err = b.startWith(append(b.exampleEnv(dsn, c.topic), c.program.env...), c.program.command[0], c.program.command[1:]...)
	return err
}

// send gives the consumer further deposits, as the records that the relay would make of the examples' events.
func (c *depositConsumer) send(ctx context.Context, producer *kgo.Client, count int) error {
	records := make([]*kgo.Record, count)
	for i := range records {
		n := c.sent + i
		records[i] = &kgo.Record{
			Topic: c.topic, Key: fmt.Append(nil, "acct-", n%depositAccounts), Value: fmt.Appendf(nil, `{"amount": 1, "n": %d}`, n),
			Headers: []kgo.RecordHeader{
				{Key: "id", Value: []byte(uuid.Must(uuid.NewV7()).String())},
				{Key: "aggregate_type", Value: []byte("account")},
				{Key: "event_type", Value: []byte("Deposited")},
				{Key: "aggregate_version", Value: fmt.Append(nil, n/depositAccounts+1)},
				{Key: "schema_version", Value: []byte("1")},
				{Key: "occurred_at", Value: time.Now().UTC().AppendFormat(nil, "2006-01-02 15:04:05.999999-07")},
			},
		}
	}
	c.sent += count
	return producer.ProduceSync(ctx, records...).FirstErr()
}

// timeDeposits lets a consumer apply so many events to an empty view, and returns their seconds.
func (b *packagesBench) timeDeposits(ctx context.Context, c *depositConsumer, events int) (seconds float64, err error) {
	count := events + 2*depositAccounts // the accounts' first deposits create their rows, and their last ones stop the clock
	if err := b.exec(ctx, clearViewSQL); err != nil {
		return 0, err
	}
	if err := c.send(ctx, b.producer, count); err != nil {
		return 0, err
	}
	var applied int
	err = testkit.AwaitFor(ctx, 5*patience, 100*time.Millisecond, "the effects", func() (bool, error) {
		if err := b.sql.QueryRow(ctx, viewEventsSQL).Scan(&applied); err != nil {
			return false, err
		}
		return applied >= count, c.process.ended()
	})
	if err != nil {
		return 0, err
	}
	if applied != count {
		return 0, fmt.Errorf("%d events have had %d effects", count, applied)
	}
	err = b.sql.QueryRow(ctx, viewSecondsSQL).Scan(&seconds)
	return seconds, err
}
