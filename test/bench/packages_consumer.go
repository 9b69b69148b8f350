package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// typeDeposited is the only event type that the examples and the peers handle.
const typeDeposited = "Deposited"

// viewEventsSQL counts the effects on the accounts with a prefix.
const viewEventsSQL = `select coalesce(sum(events), 0) from account_view where starts_with(id, $1)`

// depositConsumer is a consumer's process, with a group and topics of its own.
type depositConsumer struct {
	name    string
	program exampleProgram
	process *child
	group   string
	topics  []string
	sent    int // the events of timeDeposits
}

// start creates a topic for each number of partitions, and starts the consumer.
func (b *packagesBench) start(ctx context.Context, c *depositConsumer, dsn string, partitions ...int) (err error) {
	c.group = "deposits." + uuid.NewString()
	for i, count := range partitions {
		c.topics = append(c.topics, fmt.Sprint(c.group, ".", i))
		if err := b.offsets.create(ctx, topic.Spec{Name: c.topics[i], Partitions: count}); err != nil {
			return err
		}
	}
	c.process, err = b.startWith(slices.Concat(b.exampleEnv(dsn, c.group, c.topics...), c.program.env), c.program.command[0], c.program.command[1:]...)
	return err
}

// newAccountEvent returns the record that the relay would make of one of the examples' events.
func newAccountEvent(topicName, account, eventType string, version int) *kgo.Record {
	return &kgo.Record{
		Topic: topicName, Key: []byte(account), Value: fmt.Appendf(nil, `{"amount": 1, "n": %d}`, version),
		Headers: []kgo.RecordHeader{
			{Key: "id", Value: []byte(uuid.Must(uuid.NewV7()).String())},
			{Key: "aggregate_type", Value: []byte("account")},
			{Key: "event_type", Value: []byte(eventType)},
			{Key: "aggregate_version", Value: fmt.Append(nil, version)},
			{Key: "schema_version", Value: []byte("1")},
			{Key: "occurred_at", Value: time.Now().UTC().AppendFormat(nil, "2006-01-02 15:04:05.999999-07")},
		},
	}
}

// awaitEffects waits until the accounts with the prefix have had exactly so many deposits.
func (b *packagesBench) awaitEffects(ctx context.Context, c *depositConsumer, prefix string, count int) error {
	var applied int
	err := testkit.AwaitFor(ctx, 5*patience, 100*time.Millisecond, "the effects", func() (bool, error) {
		if err := b.sql.QueryRow(ctx, viewEventsSQL, prefix).Scan(&applied); err != nil {
			return false, err
		}
		return applied >= count, c.process.ended()
	})
	if err == nil && applied != count {
		err = fmt.Errorf("%d events have had %d effects", count, applied)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	return nil
}
