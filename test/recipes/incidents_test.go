package recipes

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// writeExpired writes an event that is older than the retention, and returns its id.
func (s *shop) writeExpired(aggregateType, aggregateID string) string {
	s.t.Helper()
	return query[string](s, ownerRole, `
		insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		values (gen_random_uuid(), $1, $2, 'Noted', '{}', now() - interval '5 days', now() - interval '5 days')
		returning event_id::text`, aggregateType, aggregateID)
}

// hasRow reports whether the outbox has an event's row.
func (s *shop) hasRow(event string) bool {
	s.t.Helper()
	return query[bool](s, ownerRole, `select exists (select from outbox_events where event_id = $1)`, event)
}

// writeOversized writes an event that Kafka refuses, and one that it blocks. It returns the first one's
// event id and its number in the quarantine.
func (s *shop) writeOversized(order string) (event, number string) {
	s.t.Helper()
	s.app.write(order, `{}`)
	event = s.app.write(order, `"`+strings.Repeat("x", 1_200_000)+`"`)
	s.awaitQuarantineNumber(s.app.write(order, `{}`))
	return event, s.awaitQuarantineNumber(event)
}

// awaitQuarantineNumber waits until an event is quarantined, and returns the number that the commands take.
func (s *shop) awaitQuarantineNumber(event string) string {
	s.t.Helper()
	s.awaitTrue(relayRole, `select exists (select from walpost.quarantine where event_id = $1)`, event)
	return query[string](s, relayRole, `select coalesce(number, id)::text from walpost.quarantine where event_id = $1`, event)
}

// allowOversized lets the topic accept the events of writeOversized.
func (s *shop) allowOversized() {
	s.t.Helper()
	s.configureTopic("max.message.bytes=30000000")
}

// configureTopic changes settings of the shop's topic, given as key=value and separated by commas.
func (s *shop) configureTopic(settings string) {
	s.t.Helper()
	s.sh(adminRole, "kafka-configs --bootstrap-server kafka:9092 --alter --topic outbox.event.order --add-config "+settings)
}

// addTopic creates the topic of another aggregate type, and subscribes the consumer to it.
func (s *shop) addTopic(aggregateType string) {
	s.t.Helper()
	name := s.prefix + aggregateType
	testkit.CreateTopic(s.t, s.kafka.Addr(), name, 1)
	s.consumer.options.Topics = append(s.consumer.options.Topics, name)
	s.consumer.start()
}

// stopWithBacklog stops the relay, and waits until the slot is free and has unpublished events.
func (s *shop) stopWithBacklog() {
	s.t.Helper()
	s.stopRelay()
	s.awaitTrue(adminRole, `select not bool_or(active) from pg_replication_slots`)
	s.app.awaitWrites()
}

// dropSlotWithBacklog stops the relay, and drops its slot in SQL while that has unpublished events.
func (s *shop) dropSlotWithBacklog() {
	s.t.Helper()
	s.stopWithBacklog()
	s.psql(adminRole, `select pg_drop_replication_slot('walpost')`)
}

// printed returns what the first group of a pattern matches in a command's output.
func (s *shop) printed(output, pattern string) string {
	s.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(output)
	if match == nil {
		s.t.Fatalf("no %s in:\n%s", pattern, output)
	}
	return match[1]
}

// wantTopicInOrder checks that the versions of each order rise in the topic.
func (s *shop) wantTopicInOrder() {
	s.t.Helper()
	latest := map[string]int{}
	for _, record := range testkit.ReadAll(s.t, s.kafka.Addr(), s.topic) {
		header, _ := record.Header("aggregate_version")
		version, err := strconv.Atoi(string(header))
		must.OK(s.t, err)
		order := string(record.Key)
		if version <= latest[order] {
			s.t.Fatalf("order %s has version %d after %d", order, version, latest[order])
		}
		latest[order] = version
	}
}

// createOutboxWithLibrary creates the outbox table before "walpost init" has run.
func (s *shop) createOutboxWithLibrary() {
	s.t.Helper()
	conn := testkit.Connect(s.t, s.dsn(ownerRole))
	tables := outbox.SchemaOptions{Parts: outbox.Writing}
	_, err := outbox.Migrate(s.t.Context(), conn, outbox.MigrateOptions{SchemaOptions: tables})
	must.OK(s.t, err)
}

// installWithoutTable is install for an outbox that exists or needs no table.
func (s *shop) installWithoutTable() {
	s.t.Helper()
	s.options.initFlags = "--create-table=false"
	s.install()
}
