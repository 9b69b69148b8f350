package recipes

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func reasonsPage(t *testing.T) manual.Section {
	t.Helper()
	return manual.Read(t, "quarantine.md", "Quarantine reasons")
}

// awaitReason waits until an event is quarantined for that reason, and returns the reason's row on the page.
func awaitReason(s *shop, reason string) manual.Section {
	s.t.Helper()
	s.awaitTrue(relayRole, `select exists (select from walpost.quarantine where reason = $1 and resolved_at is null)`, reason)
	return reasonsPage(s.t).Row(reason)
}

// retryQuarantined runs the command that follows the fix of a reason.
func retryQuarantined(s *shop, reason string) {
	s.t.Helper()
	s.sh(relayRole, manual.Fill(s.t, reasonsPage(s.t).Inline("quarantine retry"), "REASON", reason))
}

// replaceQuarantined runs the replace command in a reason's row, with the value for its flag.
func replaceQuarantined(s *shop, command, value, event string) {
	s.t.Helper()
	s.sh(relayRole, "walpost quarantine "+command+" "+value+" --reason WHY "+s.awaitQuarantineNumber(event))
	s.awaitEffectOf(event)
}

func TestFixOversizedEvents(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{env: map[string]string{"WALPOST_KAFKA_MAX_REQUEST_BYTES": "1MiB"}})

	s.writeOversized("request")
	awaitReason(s, "REQUEST_TOO_LARGE")
	s.allowOversized()
	s.restartRelayWith("WALPOST_KAFKA_MAX_REQUEST_BYTES", "5MiB")
	retryQuarantined(s, "REQUEST_TOO_LARGE")
	s.awaitEffects()

	s.configureTopic("segment.bytes=1048576")
	s.writeOversized("segment")
	s.configureTopic(awaitReason(s, "RECORD_LIST_TOO_LARGE").Inline("segment") + "=30000000")
	retryQuarantined(s, "RECORD_LIST_TOO_LARGE")
	s.awaitEffects()

	s.configureTopic("max.message.bytes=1000000")
	s.writeOversized("compressible")
	s.restartRelayWith("WALPOST_KAFKA_COMPRESSION", "zstd")
	retryQuarantined(s, "MESSAGE_TOO_LARGE")
	s.finish(outcome{})
	s.wantTopicInOrder()
}

// TestFixRefusedRecords maps a record's key, partition and timestamp to columns, and gives each a value that is refused.
func TestFixRefusedRecords(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{unversioned: true})
	s.psql(ownerRole, `alter table outbox_events add part int, alter aggregate_id drop not null`)
	s.sh(relayRole, "walpost drain; walpost maintenance start --reason mapping")
	s.stopRelay()
	s.writeFile("walpost.yaml", `
postgres:
  tables:
    - name: outbox_events
      columns: {aggregate_id: {column: aggregate_id, optional: true}, partition: part, timestamp: occurred_at}`)
	s.configureTopic("cleanup.policy=compact,message.timestamp.before.max.ms=3600000")
	s.startRelay()
	const insertSQL = `
		insert into outbox_events (event_id, aggregate_type, aggregate_id, part, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'order', $1, $2, 'Noted', '{}', now())
		returning event_id::text`

	old := s.writeExpired("order", "old")
	settings := awaitReason(s, "INVALID_TIMESTAMP").Inline("message.timestamp")
	s.configureTopic(manual.Fill(t, settings, "*", "before.max.ms=864000000"))
	retryQuarantined(s, "INVALID_TIMESTAMP")
	s.awaitEffectOf(old)

	keyless := query[string](s, ownerRole, insertSQL, nil, nil)
	replaceQuarantined(s, awaitReason(s, "INVALID_RECORD").Inline("replace --key"), "keyless", keyless)

	s.configureTopic("cleanup.policy=delete")
	misplaced := query[string](s, ownerRole, insertSQL, "misplaced", topicPartitions)
	replaceQuarantined(s, awaitReason(s, "no_such_partition").Inline("replace"), "misplaced", misplaced)

	s.sh(relayRole, "walpost maintenance acknowledge --reason mapping; walpost maintenance stop")
	s.finish(outcome{})
}

func TestFixForbiddenTopic(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{env: map[string]string{"WALPOST_TOPICS_ALLOW": "*.order"}})
	s.addTopic("cart")
	cart := s.writeExpired("cart", "1")
	awaitReason(s, "not_mappable")
	s.restartRelayWith("WALPOST_TOPICS_ALLOW", "*.order,*.cart")
	retryQuarantined(s, "not_mappable")
	s.awaitEffectOf(cart)
	s.finish(outcome{})
}

// TestFixMissingTopicAndRow loses the row of an event that waits for its topic.
func TestFixMissingTopicAndRow(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{env: map[string]string{
		"WALPOST_QUARANTINE_TOPIC_MISSING_AFTER": "1s",
		"WALPOST_QUARANTINE_BY_REFERENCE":        "true",
		"WALPOST_RETENTION_PUBLISHED":            "", // cleanup pauses for two minutes after a missing topic
	}})
	kept := s.writeExpired("cart", "kept")
	s.awaitQuarantineNumber(kept)
	// The quarantine would copy a short payload.
	deleted := query[string](s, ownerRole, `
		insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'cart', 'deleted', 'Noted', to_jsonb(repeat('x', 1000)), now())
		returning event_id::text`)
	s.awaitQuarantineNumber(deleted)
	s.psql(ownerRole, `delete from outbox_events where aggregate_id = 'deleted'`)

	s.addTopic("cart")
	s.awaitEffectOf(kept)
	s.writeFile("event.json", `{}`)
	replaceQuarantined(s, awaitReason(s, "row_missing").Inline("replace"), "event.json", deleted)
	s.finish(outcome{})
}
