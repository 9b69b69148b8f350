package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// The consumers of each framework.
const (
	byHandler    = "handler alone"
	byPackage    = "package"
	byCopiedLoop = "copied loop"
)

const (
	// depositAccounts get the events in turn. -events and -warm-up are multiples of it.
	depositAccounts = rowsPerTx

	// createViewSQL creates the examples' view. Its trigger notes the server's clock at each update of the first account,
	// so the measurement needs nothing from the consumer, and leaves out the time in which the consumer wakes up.
	createViewSQL = `
create table account_view (id text primary key, balance bigint not null, events bigint not null);
create table view_clock (at timestamptz not null default clock_timestamp());
create function note_clock() returns trigger language plpgsql as 'begin insert into view_clock default values; return null; end';
create trigger note_clock after update on account_view for each row
  when (new.id = 'acct-0' and new.events > 1) execute function note_clock()`
	clearViewSQL   = `truncate account_view, view_clock`
	viewEventsSQL  = `select coalesce(sum(events), 0) from account_view`
	viewSecondsSQL = `select extract(epoch from max(at) - min(at))::float8 from view_clock`
)

var (
	colOfHandler = rangedCol("against_handler_alone", "× handler alone")
	colOfLoop    = rangedCol("against_copied_loop", "× copied loop")
)

// benchPackages compares the consumer of each selected framework with its handler alone, and with the loop that it replaces.
func benchPackages(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	frameworks, err := r.buildFrameworks(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err := r.exec(ctx, createViewSQL); err != nil {
		return nil, nil, err
	}
	producer, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.Addr()...))
	if err != nil {
		return nil, nil, err
	}
	defer producer.Close()
	sheet := newSheet("a consumer of one partition, by its framework", colEventMicros, colOfHandler, colOfLoop)
	var floors []Floor
	for _, f := range frameworks {
		if err := r.timeFramework(ctx, f, producer, sheet); err != nil {
			return []*Sheet{sheet}, floors, fmt.Errorf("%s, %w", f.name, err)
		}
		r.say("%s is measured", f.name)
		sheet.relate(f.name, byPackage, byHandler, colEventMicros, colOfHandler)
		if sheet.row(f.name, byCopiedLoop) != nil {
			sheet.relate(f.name, byCopiedLoop, byHandler, colEventMicros, colOfHandler)
			ratio := sheet.relate(f.name, byPackage, byCopiedLoop, colEventMicros, colOfLoop)
			floors = append(floors, Floor{Name: f.name + " against its copied loop, time per event", Limit: 1.1, Goal: 1, Value: ratio})
		}
	}
	return []*Sheet{sheet}, floors, nil
}

// timeFramework starts and warms up a framework's consumers once, and then lets them take turns in each round.
func (r *rig) timeFramework(ctx context.Context, f framework, producer *kgo.Client, sheet *Sheet) error {
	var started []*depositConsumer
	for _, example := range f.consumers {
		c, err := r.startDepositConsumer(ctx, example, producer)
		if err != nil {
			return fmt.Errorf("%s: %w", example.name, err)
		}
		defer c.close()
		started = append(started, c)
	}
	for _, c := range started {
		if _, err := r.timeDeposits(ctx, c, f.warmUp); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	for round := range r.opt.runs {
		for _, c := range turns(round, started) {
			seconds, err := r.timeDeposits(ctx, c, r.opt.events)
			if err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
			sheet.add(f.name, c.name, values{colEventMicros: seconds * 1e6 / float64(r.opt.events)})
		}
	}
	return nil
}

// depositConsumer is a running exampleConsumer, with a topic and a group of its own.
type depositConsumer struct {
	name     string
	process  *child
	producer *kgo.Client
	topic    string
	sent     int
	counts   *os.File // the named pipe from which a handler alone reads each turn's number of events; otherwise nil
}

func (r *rig) startDepositConsumer(ctx context.Context, example exampleConsumer, producer *kgo.Client) (c *depositConsumer, err error) {
	id := uuid.NewString()
	c = &depositConsumer{name: example.name, producer: producer, topic: "deposits." + id}
	args := example.command[1:]
	if example.name == byHandler {
		path := filepath.Join(r.dir.Path, id)
		args = slices.Concat(args, []string{path})
		c.counts, err = createPipe(path)
	} else {
		err = r.offsets.create(ctx, topic.Spec{Name: c.topic, Partitions: 1})
	}
	if err != nil {
		return nil, err
	}
	c.process, err = r.startWith(append([]string{"TOPIC=" + c.topic, "CONSUMER=" + id}, example.env...), example.command[0], args...)
	return c, err
}

// createPipe creates a named pipe, and opens it without waiting for a reader.
func createPipe(path string) (*os.File, error) {
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_RDWR, 0)
}

func (c *depositConsumer) close() {
	c.process.kill()
	if c.counts != nil {
		_ = c.counts.Close()
	}
}

// send gives the consumer further deposits, as the records that the relay would make of the examples' events.
func (c *depositConsumer) send(ctx context.Context, count int) error {
	if c.counts != nil {
		_, err := fmt.Fprintln(c.counts, count)
		return err
	}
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
	return c.producer.ProduceSync(ctx, records...).FirstErr()
}

// timeDeposits lets a consumer apply so many events to an empty view, and returns their seconds.
func (r *rig) timeDeposits(ctx context.Context, c *depositConsumer, events int) (seconds float64, err error) {
	count := events + 2*depositAccounts // the accounts' first deposits create their rows, and their last ones stop the clock
	if err := r.exec(ctx, clearViewSQL); err != nil {
		return 0, err
	}
	if err := c.send(ctx, count); err != nil {
		return 0, err
	}
	var applied int
	err = testkit.AwaitFor(ctx, 5*patience, 100*time.Millisecond, "the effects", func() (bool, error) {
		if err := r.sql.QueryRow(ctx, viewEventsSQL).Scan(&applied); err != nil {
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
	err = r.sql.QueryRow(ctx, viewSecondsSQL).Scan(&seconds)
	return seconds, err
}
