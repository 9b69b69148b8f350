package main

import (
	"context"
	"errors"
	"fmt"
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
	depositsTopic = "outbox.event.account"
	// depositAccounts get the events in turn. -events and -warm-up are multiples of it.
	depositAccounts = rowsPerTx

	// createViewSQL creates the examples' view. Its trigger notes the server's clock when the first account reaches one of
	// two counts of events, so the measurement needs nothing from the consumer and leaves out its start.
	createViewSQL = `
create table account_view (id text primary key, balance bigint not null, events bigint not null);
create table view_clock (at timestamptz not null default clock_timestamp());
create function note_clock() returns trigger language plpgsql as 'begin insert into view_clock default values; return null; end';
create trigger note_clock after insert or update on account_view for each row
  when (new.id = 'acct-0' and new.events in (%d, %d)) execute function note_clock()`
	clearConsumerSQL = `truncate account_view, view_clock, processed_events, consumer_positions`
	viewEventsSQL    = `select coalesce(sum(events), 0) from account_view`
	viewSecondsSQL   = `select extract(epoch from max(at) - min(at))::float8 from view_clock`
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
	if err := r.prepareDeposits(ctx); err != nil {
		return nil, nil, err
	}
	sheet := newSheet("a consumer of one partition, by its framework", colEventMicros, colOfHandler, colOfLoop)
	var floors []Floor
	for _, f := range frameworks {
		for round := range r.opt.runs {
			for _, c := range turns(round, f.consumers) {
				micros, err := r.timeDeposits(ctx, c)
				if err != nil {
					return []*Sheet{sheet}, floors, fmt.Errorf("%s, %s: %w", f.name, c.name, err)
				}
				sheet.add(f.name, c.name, values{colEventMicros: micros})
			}
		}
		sheet.relate(f.name, byPackage, byHandler, colEventMicros, colOfHandler)
		if sheet.row(f.name, byCopiedLoop) != nil {
			sheet.relate(f.name, byCopiedLoop, byHandler, colEventMicros, colOfHandler)
			ratio := sheet.relate(f.name, byPackage, byCopiedLoop, colEventMicros, colOfLoop)
			floors = append(floors, Floor{Name: f.name + " against its copied loop, time per event", Limit: 1.1, Goal: 1, Value: ratio})
		}
	}
	return []*Sheet{sheet}, floors, nil
}

// depositCount is the number of events that each consumer applies. The last turn of the accounts ends the measurement.
func (r *rig) depositCount() int { return r.opt.warmUp + r.opt.events + depositAccounts }

// prepareDeposits creates the view, and publishes the records that the relay would make of the examples' events.
func (r *rig) prepareDeposits(ctx context.Context) error {
	view := fmt.Sprintf(createViewSQL, r.opt.warmUp/depositAccounts+1, r.depositCount()/depositAccounts)
	if err := errors.Join(r.exec(ctx, view), r.offsets.create(ctx, topic.Spec{Name: depositsTopic, Partitions: 1})); err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.Addr()...))
	if err != nil {
		return err
	}
	defer client.Close()
	records := make([]*kgo.Record, r.depositCount())
	for n := range records {
		records[n] = &kgo.Record{
			Topic: depositsTopic, Key: fmt.Append(nil, "acct-", n%depositAccounts), Value: fmt.Appendf(nil, `{"amount": 1, "n": %d}`, n),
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
	return client.ProduceSync(ctx, records...).FirstErr()
}

// timeDeposits lets a new process and group apply all events, and returns the microseconds for each one after the warm-up.
func (r *rig) timeDeposits(ctx context.Context, c exampleConsumer) (float64, error) {
	if err := r.exec(ctx, clearConsumerSQL); err != nil {
		return 0, err
	}
	env := append([]string{"TOPIC=" + depositsTopic, "CONSUMER=" + uuid.NewString()}, c.env...)
	process, err := r.startWith(env, c.command[0], c.command[1:]...)
	if err != nil {
		return 0, err
	}
	defer process.kill()
	var applied int
	err = testkit.AwaitFor(ctx, 5*patience, 250*time.Millisecond, "the effects", func() (bool, error) {
		ended := process.ended() // before the count, because a handler alone exits after its last event
		if err := r.sql.QueryRow(ctx, viewEventsSQL).Scan(&applied); err != nil || applied >= r.depositCount() {
			return err == nil, err
		}
		return false, ended
	})
	if err != nil {
		return 0, err
	}
	if applied != r.depositCount() {
		return 0, fmt.Errorf("%d events have had %d effects", r.depositCount(), applied)
	}
	var seconds float64
	err = r.sql.QueryRow(ctx, viewSecondsSQL).Scan(&seconds)
	return seconds * 1e6 / float64(r.opt.events), err
}
