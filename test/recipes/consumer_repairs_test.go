package recipes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

// TestRepairingVersions follows the repairs for events that wait for a version or are stale.
func TestRepairingVersions(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	page := manual.Read(t, "reference/consumer-repairs.md", "Repairing a consumer")
	// missEvent publishes an event, and removes all traces of its order from the consumer's database.
	missEvent := func(order string) string {
		id := s.app.write(order, `{}`)
		s.awaitEffects()
		s.psql(consumerRole, fmt.Sprintf(`
			delete from effects where event_id = '%[1]s';
			delete from processed_events where event_id = '%[1]s';
			delete from consumer_positions where aggregate_id = '%[2]s'`, id, order))
		return id
	}
	s.consumer.start()

	t.Log("the missing event is still in the outbox")
	missed := missEvent("replayed")
	s.awaitParked(s.app.write("replayed", `{}`))
	s.sh(relayRole, "walpost drain")
	s.sh(relayRole, manual.Fill(t, page.Inline("walpost replay"), "ID", missed))
	s.awaitEffects()

	t.Log("the consumer wrongly waits for version 1")
	missed = missEvent("late")
	second := s.app.write("late", `{}`)
	s.awaitParked(second)
	s.consumer.options.Consumer.FirstVersion = outbox.FirstAny
	s.consumer.start()
	s.psql(consumerRole, manual.Read(t, "reference/consumer-repairs.md", earlierEvents).Step(2).Inline("continue_at_first"))
	s.awaitEffectOf(second)

	t.Log("version 1 arrives after all, and is stale")
	stale := manual.Read(t, "reference/consumer-repairs.md", "Stale events")
	replay := manual.Fill(t, stale.Inline("walpost replay"), "ID", missed)
	s.sh(relayRole, "walpost drain")
	s.sh(relayRole, replay)
	s.awaitTrue(consumerRole, `select exists (select from consumer_failures where reason = 'stale')`)
	s.consumer.stop()
	s.sh(relayRole, replay)
	s.consumer.options.Consumer.Versions = outbox.IgnoreVersions
	s.consumer.start()
	s.finish(outcome{repeats: true})
	if failures := s.psql(consumerRole, page.Inline("from consumer_failures")); failures != "" {
		t.Errorf("failures remain:\n%s", failures)
	}
}

func TestRepairingReusedID(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	row := manual.Read(t, "reference/consumer-repairs.md", "Repairing a consumer").Row("another event had this id")
	for _, repair := range []struct{ function, arguments, versions string }{
		{"continue_at", "", "{1,2,3}"},
		{"skip_event", ", 'reused'", "{1,3}"},
	} {
		order := repair.function
		id := s.app.write(order, `{}`)
		s.awaitEffects()
		s.psql(consumerRole, fmt.Sprintf(`update effects set event_id = 'first ' || event_id where event_id = '%s'`, id))
		s.app.forget(id)
		s.psql(ownerRole, fmt.Sprintf(`
			delete from outbox_events where event_id = '%[1]s';
			update orders set version = 2 where id = '%[2]s';
			insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
			values ('%[1]s', 'order', '%[2]s', 2, 'Noted', '{}', now())`, id, order))
		s.awaitParked(s.app.write(order, `{}`))

		s.psql(consumerRole, fmt.Sprintf(`select %s('billing', '%s'%s)`, row.Inline(repair.function), id, repair.arguments))
		s.awaitEffects()
		applied := query[string](s, consumerRole, `select array_agg(version order by n)::text from effects where order_id = $1`, order)
		if applied != repair.versions {
			t.Errorf("after %s, the versions %s are applied, want %s", repair.function, applied, repair.versions)
		}
	}
	s.finish(outcome{repeats: true})
}

// awaitParked waits until the consumer has parked an event.
func (s *shop) awaitParked(id string) {
	s.t.Helper()
	s.awaitTrue(consumerRole, `select exists (select from parked_events where event_id::text = $1)`, id)
}

const earlierEvents = "Events from before the consumer's first start"

// newShopAfterAnotherClient returns a shop whose group is past some events of order 42 that the consumer's tables
// do not know. Their effects exist. The relay is running, and the consumer has never started.
func newShopAfterAnotherClient(t *testing.T) *shop {
	t.Helper()
	s := newEmptyShop(t, options{})
	s.install()
	s.createOrders()
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.startRelay()
	s.awaitReady()
	for version := 1; version <= 2; version++ {
		event := s.app.write("42", `{}`)
		s.awaitRecordOf(s.topic, event)
		s.psql(consumerRole, fmt.Sprintf(`insert into effects (event_id, order_id, version) values ('%s', '42', %d)`, event, version))
	}
	reset := manual.Read(t, "recipes.md", "Resetting a group's offsets").Block("--reset-offsets")
	s.sh(ownerRole, manual.Fill(t, reset, "OPTIONS", "--group billing --topic outbox.event.order --to-latest"))
	return s
}

// TestContinuingAfterAnotherClient starts with FirstOne, so that the next version waits for events that have had their effects.
func TestContinuingAfterAnotherClient(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "reference/consumer-repairs.md", earlierEvents)
	s := newShopAfterAnotherClient(t)
	s.consumer.options.Consumer.FirstVersion = outbox.FirstOne
	s.consumer.start()
	s.awaitParked(s.app.write("42", `{}`))
	release := page.Step(2).Inline("continue_at_first")
	for command, want := range map[string]string{
		"walpost locate --aggregate order/42 --consumer billing --consumer-dsn ":                  release,
		"walpost verify consumer --name billing --in-topic outbox.event.order --settle 0s --dsn ": "continue_at_first",
	} {
		if advice := s.shExit(3, relayRole, command+shell.Quote(s.consumer.dsn)).Stdout; !strings.Contains(advice, want) {
			t.Errorf("%s does not name %s:\n%s", command, want, advice)
		}
	}

	s.consumer.options.Consumer.FirstVersion = outbox.FirstAny
	s.consumer.start()
	s.psql(consumerRole, release)
	s.app.start()
	s.finish(outcome{})
}
