package recipes

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// createOwnOutboxSQL creates an outbox with the state columns of a hand-written relay.
const createOwnOutboxSQL = `
create table outbox_events (
  seq               bigint generated always as identity,
  event_id          uuid not null,
  aggregate_type    text not null,
  aggregate_id      text not null,
  aggregate_version bigint,
  event_type        text not null,
  payload           jsonb not null,
  occurred_at       timestamptz not null,
  created_at        timestamptz not null default now(),
  status            text not null default 'NEW',
  published_at      timestamptz) `

// newShopWithOwnOutbox returns a shop with its roles, tables and topic, on which init has not run and nothing is started.
func newShopWithOwnOutbox(t *testing.T, o options, partitioning string) *shop {
	t.Helper()
	s := newEmptyShop(t, o)
	delete(s.env, "WALPOST_RETENTION_PUBLISHED") // cleanup would need a condition on the state columns
	s.psql(adminRole, manual.Read(t, "production.md", "Roles").Block("create role walpost_relay"))
	if o.polling {
		s.psql(adminRole, `alter role walpost_relay noreplication; alter role shop_owner noreplication`)
	}
	s.psql(ownerRole, createOwnOutboxSQL+partitioning+`; grant insert on outbox_events to shop_app`)
	s.createOrders()
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	return s
}

// TestSwitchingFromAHandWrittenRelay switches while the application writes, after the old relay has finished or not.
func TestSwitchingFromAHandWrittenRelay(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for name, finishes := range map[string]bool{"finished": true, "waiting rows": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			page := manual.Read(t, "from-your-own-relay.md", "Switching over")
			s := newShopWithOwnOutbox(t, options{}, "")
			s.consumer.start()
			published := s.app.write("1", `{}`)
			s.runHandWrittenRelay()
			s.app.forget(s.app.write("cancelled", `{}`))
			s.psql(ownerRole, `update outbox_events set status = 'CANCELLED' where aggregate_id = 'cancelled'`)
			s.app.start()
			s.app.awaitWrites()

			s.sh(ownerRole, page.Step(1).Inline("walpost init"))
			s.sh(relayRole, page.Step(1).Inline("walpost check"))
			s.startRelayWith(relayRole, page.Step(2).Inline("walpost run")+" >printed.jsonl")
			printed := s.app.write("1", `{}`)
			testkit.Await(t, "the printed event", func() bool {
				output, err := os.ReadFile(filepath.Join(s.dir, "printed.jsonl"))
				return err == nil && strings.Contains(string(output), printed)
			})
			s.stopRelay()
			if finishes {
				s.runHandWrittenRelay()
				s.startRelayWith(relayRole, page.Step(4).Inline("walpost run"))
			} else {
				s.writeFile("walpost.yaml", manual.Read(t, "from-your-own-relay.md", "Waiting rows").Block("snapshot_condition"))
				s.startRelayWith(relayRole, "walpost run "+page.Inline("--snapshot initial"))
			}
			s.finish(outcome{repeats: finishes})
			if slices.Contains(s.repeatedRecords(), published) {
				t.Error("an event that was published before init is repeated")
			}
			if query[bool](s, consumerRole, `select exists (select from effects where order_id = 'cancelled')`) {
				t.Error("the cancelled event was published")
			}
		})
	}
}

// runHandWrittenRelay publishes and marks the waiting rows, like one round of a polling loop.
func (s *shop) runHandWrittenRelay() {
	s.t.Helper()
	rows := query[[]map[string]string](s, ownerRole, `
		with marked as (update outbox_events set status = 'PUBLISHED', published_at = now() where status = 'NEW' returning *)
		select json_agg(json_build_object('id', event_id, 'event_type', event_type, 'aggregate_type', aggregate_type,
		  'aggregate_id', aggregate_id, 'aggregate_version', aggregate_version::text) order by seq)
		from marked`)
	var messages []kafka.Message
	for _, row := range rows {
		message := kafka.Message{Key: []byte(row["aggregate_id"]), Value: []byte(`{}`)}
		for name, value := range row {
			message.Headers = append(message.Headers, kafka.Header{Key: name, Value: []byte(value)})
		}
		messages = append(messages, message)
	}
	transport := &kafka.Transport{}
	defer transport.CloseIdleConnections()
	writer := kafka.Writer{
		Addr:         kafka.TCP(s.kafka.Addr()...),
		Topic:        s.topic,
		Balancer:     kafka.Murmur2Balancer{},
		RequiredAcks: kafka.RequireAll,
		BatchTimeout: time.Millisecond,
		Transport:    transport,
	}
	must.OK(s.t, writer.WriteMessages(s.t.Context(), messages...))
	must.OK(s.t, writer.Close())
}
