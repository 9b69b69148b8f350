package recipes

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

// TestChangingAnEvent releases the writer of a new schema version before the consumer.
func TestChangingAnEvent(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	page := manual.Read(t, "recipes.md", "Changing an event")
	s.consumer.options.Handler = func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
		if m.SchemaVersion != 1 {
			return outbox.Permanent(errors.New("unknown schema version"))
		}
		return recordEffect(ctx, tx, m)
	}
	s.consumer.start()

	s.app.stop()
	s.app.insertSQL = page.Step(2).Block("schema_version")
	s.awaitParked(s.app.write("42", `{}`))
	s.app.insertSQL = insertEventSQL
	s.awaitParked(s.app.write("42", `{}`))

	s.consumer.options.Handler = recordEffect
	s.consumer.start()
	if due := s.psql(consumerRole, page.Inline("retry_events")); due != "1" {
		t.Errorf("%s events are due, want 1", due)
	}
	s.app.start()
	s.finish(outcome{})
}

// TestApplyingChosenEventsAgain applies the events that a handler has ignored, and no others.
func TestApplyingChosenEventsAgain(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	page := manual.Read(t, "recipes.md", "Applying chosen events again")
	handleOnly := func(eventType string) func(context.Context, pgx.Tx, outbox.Message) error {
		return func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
			if m.Type != eventType {
				return nil
			}
			return recordEffect(ctx, tx, m)
		}
	}
	s.app.stop()
	s.consumer.options.Handler = handleOnly("OrderChanged")
	s.consumer.start()
	s.app.write("4711", `{}`)
	s.app.insertSQL = strings.Replace(insertEventSQL, "OrderChanged", "OrderPaid", 1)
	ignored := s.app.write("4711", `{}`)
	s.app.insertSQL = insertEventSQL
	s.awaitEffectOf(s.app.write("4711", `{}`))
	s.consumer.options.Handler = recordEffect
	s.consumer.start()
	s.app.start()

	temporary := s.topic + ".again"
	testkit.CreateTopic(t, s.kafka.Addr(), temporary, 1)
	s.sh(relayRole, page.Step(2).Block("walpost replay"))
	again := s.anotherConsumer(page.Step(3).Inline("billing-again"))
	again.options.Topics = []string{temporary}
	again.options.Handler = handleOnly("OrderPaid")
	again.options.Consumer.Versions = outbox.IgnoreVersions
	again.start()
	s.awaitEffectOf(ignored)
	s.awaitTrue(consumerRole, `select count(*) = 3 from processed_events where consumer = 'billing-again'`)
	again.stop()
	testkit.DeleteTopic(t, s.kafka.Addr(), temporary)
	s.psql(consumerRole, page.Step(4).Inline("reset_consumer"))
	s.awaitTrue(consumerRole, `select bool_and(consumer = 'billing') from processed_events`)
	s.finish(outcome{})
}

// TestStartingAfterExpiredHistory builds the orders' totals from state events, while the writers change them.
func TestStartingAfterExpiredHistory(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	page := manual.Read(t, "recipes.md", "Starting a consumer after history has expired")
	s.app.write("idle", `{}`)
	s.app.stop()
	s.awaitEffects()
	s.writeFile("expire.json", fmt.Sprintf(`{"version": 1, "partitions": [
		{"topic": %[1]q, "partition": 0, "offset": -1}, {"topic": %[1]q, "partition": 1, "offset": -1}]}`, s.topic))
	s.sh(ownerRole, "kafka-delete-records --bootstrap-server kafka:9092 --offset-json-file expire.json")
	s.app.start()

	s.psql(consumerRole, `create table totals (id text primary key, total bigint not null)`)
	stateEvent := page.Step(2).Inline("OrderState")
	late := s.anotherConsumer("totals")
	late.options.Consumer.FirstVersion = outbox.FirstAny
	late.options.Handler = func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
		if m.Type != stateEvent {
			_, err := tx.Exec(ctx, `update totals set total = total + 1 where id = $1`, m.AggregateID)
			return err
		}
		_, err := tx.Exec(ctx, `insert into totals values ($1, ($2::jsonb ->> 'total')::bigint)`, m.AggregateID, string(m.Value))
		return err
	}
	late.start()
	s.app.awaitWrites()
	s.psql(writerRole, page.Step(3).Block("OrderState"))
	s.finish(outcome{})

	const totalsSQL = `select coalesce(jsonb_object_agg(id, total)::text, '') from `
	want := query[string](s, ownerRole, totalsSQL+"orders")
	s.awaitTrue(consumerRole, "select ("+totalsSQL+"totals) = $1", want)
}

// anotherConsumer returns a stopped consumer on the same database, with its own name and group.
func (s *shop) anotherConsumer(name string) *consumer {
	other := *s.consumer
	other.stop = func() {}
	other.options.Group = testkit.Unique("group")
	other.options.Consumer.Name = name
	return &other
}
