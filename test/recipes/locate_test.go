package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

// wantLocated checks an event's state at the consumer, and returns its offset.
func (s *shop) wantLocated(event, state string) int64 {
	s.t.Helper()
	var report struct {
		Unchecked []string
		Events    []struct {
			Offset   int64
			Consumer struct{ State string }
		}
	}
	out := s.shExit(3, relayRole, "walpost locate -o json --consumer billing --event "+event+" --consumer-dsn "+shell.Quote(s.consumer.dsn))
	must.OK(s.t, json.Unmarshal([]byte(out.Stdout), &report))
	if len(report.Events) != 1 || report.Events[0].Consumer.State != state || len(report.Unchecked) > 0 {
		s.t.Fatalf("got %+v, want %s", report, state)
	}
	return report.Events[0].Offset
}

// TestLocatingAFailingEvent ends by skipping that event with a reset, which leaves its id in consumer_starts.
func TestLocatingAFailingEvent(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for workers, otherKey := range []string{"behind", "unconsumed"} {
		t.Run(fmt.Sprint(workers, " workers"), func(t *testing.T) {
			s := newEmptyShop(t, options{unversioned: true})
			s.install()
			s.createOrders()
			testkit.CreateTopic(t, s.kafka.Addr(), s.topic, 1)
			var broken atomic.Bool
			broken.Store(true)
			s.consumer.options.Workers = workers
			s.consumer.options.Handler = func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
				if broken.Load() {
					return outbox.Outage(errors.New("the tax service is down"))
				}
				return recordEffect(ctx, tx, m)
			}
			publish := func(order string) string {
				event := s.app.write(order, `{}`)
				s.sh(relayRole, "walpost drain")
				return event
			}
			first := publish("42")
			s.consumer.start()
			s.awaitTrue(consumerRole, `select exists (select from consumer_starts s where strpos(s::text, $1) > 0)`, first)
			offset := s.wantLocated(first, "failing")
			second := publish("42")
			s.wantLocated(second, "behind")
			s.consumer.stop()
			s.wantLocated(publish("43"), otherKey)

			reset := manual.Read(t, "reference/consumer-repairs.md", "Skipping a record that is not an event").ResetCommand()
			s.sh(relayRole, manual.Fill(t, reset, "PARTITION", "0", "OFFSET", fmt.Sprint(offset+1)))
			broken.Store(false)
			s.consumer.start()
			s.awaitEffectOf(second)
			s.consumer.stop()
			s.wantLocated(first, "unconsumed")
			s.wantLocated(publish("42"), "unconsumed")
		})
	}
}

// TestReadingAnotherOwnersConsumerTables gives each table in turn an index whose function fails for other roles.
func TestReadingAnotherOwnersConsumerTables(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShopWithOwnConsumer(t)
	s.app.stop()
	s.awaitEffects()
	commands := []string{
		"walpost locate --aggregate order/1 --consumer billing",
		"walpost verify consumer --name billing --in-topic outbox.event.order --settle 0s",
	}
	for _, command := range commands {
		s.sh(adminRole, command)
	}
	s.psql(writerRole, `create function own_name() returns text immutable language plpgsql as
		$$ begin assert current_user = 'shop_app', 'own_name was called'; return 'billing'; end $$`)
	for _, table := range []string{"processed_events", "parked_events", "consumer_positions", "consumer_floors", "consumer_starts"} {
		s.psql(writerRole, "drop index if exists own; create index own on "+table+" (consumer) where consumer = own_name()")
		for _, command := range commands {
			got := s.try(adminRole, command)
			if got.Code == 0 || !strings.Contains(got.Stderr, "trust_table_owners") || strings.Contains(got.Stderr, "was called") {
				t.Errorf("%s, with an index on %s: %+v", command, table, got)
			}
		}
	}
	for _, dsn := range []string{s.dsn(writerRole), s.dsn(adminRole) + "&walpost.trust_table_owners=on"} {
		s.sh(relayRole, commands[0]+" --consumer-dsn "+shell.Quote(dsn))
	}
}
