package recipes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const erasing = "Erasing a customer's events"

// TestErasingEvents erases a published, a refused and a blocked event, and searches dumps of both databases for them.
func TestErasingEvents(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	t.Run("slot, owner, no retention", func(t *testing.T) {
		t.Parallel()
		newShop(t, options{env: map[string]string{"WALPOST_RETENTION_PUBLISHED": ""}}).eraseOrder42(ownerRole)
	})
	t.Run("polling, relay's role", func(t *testing.T) {
		t.Parallel()
		newShop(t, options{polling: true}).eraseOrder42(relayRole)
	})
}

func (s *shop) eraseOrder42(eraser role) {
	t := s.t
	page := manual.Read(t, "recipes.md", erasing)
	ofOrder := func(code string) string { return manual.Fill(t, code, "customer", "order") }
	const payload = `{"name": "personal"}`
	published := s.app.write("42", payload)
	refused := s.app.write("42", `{"name": "personal", "photo": "`+strings.Repeat("x", 2<<20)+`"}`)
	blocked := s.app.write("42", payload)
	s.app.forget(refused, blocked)
	s.awaitEffectOf(published)
	s.psql(consumerRole, `
		insert into parked_events (consumer, event_id, aggregate_type, aggregate_id, event_type, schema_version, topic, kafka_partition,
			kafka_offset, value, headers, reason, error, next_attempt_at, resolved_at)
		values ('billing', '`+published+`', 'order', '42', '', 1, '', 0, 0, 'personal', '[]', 'failed', '', now(), now())`)

	s.sh(ownerRole, page.Step(1).Inline("hold list"))
	s.sh(relayRole, page.Step(1).Inline("walpost drain"))
	erase := ofOrder(page.Step(3).Block("walpost cleanup"))
	if code := s.tryErasure(eraser, erase); code != 3 {
		t.Fatalf("exit code %d, want 3 for the quarantined rows", code)
	}
	s.awaitTrue(ownerRole, `select count(*) = 2 from outbox_events where event_id in ($1, $2)`, refused, blocked)

	s.psql(ownerRole, ofOrder(page.Step(2).Block("'behind'")))
	entry := s.psql(ownerRole, `select id from walpost.quarantine where state = 'refused'`)
	s.sh(relayRole, manual.Fill(t, page.Step(2).Inline("quarantine discard"), "ID", entry))
	s.psql(ownerRole, ofOrder(page.Step(2).Block("value = null")))
	s.repeatUntilErased(eraser, erase)
	s.psql(consumerRole, ofOrder(page.Step(4).Block("parked_events")))
	for _, as := range []role{ownerRole, consumerRole} {
		dump := s.try(as, `pg_dump --data-only --exclude-table effects "$WALPOST_DSN"`)
		if dump.Code != 0 || strings.Contains(dump.Stdout, "personal") || strings.Contains(dump.Stdout, fmt.Sprintf("%x", "personal")) {
			t.Errorf("the database of %s still has a payload, or cannot be dumped: %s", as, dump.Stderr)
		}
	}
	s.awaitTrue(ownerRole, `select exists (select from walpost.operator_log where reason = 'erasure request' and arguments::text like '%order/42%')`)

	s.stopRelay() // the next one must accept the emptied entries
	s.startRelay()
	s.awaitReady()
	s.app.stop()
	s.sh(relayRole, "walpost drain")
	s.sh(relayRole, page.Inline("walpost verify")+" --settle 0s")

	s.sh(ownerRole, ofOrder(page.Step(5).Block("kafka-console-producer")))
	records := s.recordsWithKey("42")
	if len(records) != 2 || records[1].Value != nil || records[1].Partition != records[0].Partition {
		t.Errorf("want the published event and a tombstone in one partition, got %v", records)
	}
	s.psql(consumerRole, ofOrder(page.Step(6).Block("consumer_positions")))
	s.awaitTrue(consumerRole, `select count(*) > 0 and not bool_or(aggregate_id = '42') from consumer_positions`)
	s.app.start()
	s.finish(outcome{})
}

// repeatUntilErased repeats an erasure while it exits with 3, as it does until the relay has recorded its progress.
func (s *shop) repeatUntilErased(as role, command string) {
	s.t.Helper()
	testkit.Await(s.t, "a complete erasure", func() bool {
		code := s.tryErasure(as, command)
		if code != 0 && code != 3 {
			s.t.Fatalf("exit code %d", code)
		}
		return code == 0
	})
}

// tryErasure returns the exit code of an erasure. As its hint says, it tries again while the relay's own cleanup has the lock.
func (s *shop) tryErasure(as role, command string) (code int) {
	s.t.Helper()
	testkit.Await(s.t, "the end of the relay's cleanup", func() bool {
		result := s.try(as, command)
		s.t.Log(result.Stdout, result.Stderr)
		code = result.Code
		return !strings.Contains(result.Stderr, retention.ErrBusy.Error())
	})
	return code
}

// TestErasingWithConnector erases from one of two of Debezium's usual tables, which a pattern selects and which have no time column.
func TestErasingWithConnector(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newEmptyShop(t, options{env: map[string]string{
		"WALPOST_DEBEZIUM": "connector.properties", "WALPOST_TOPIC": "", "WALPOST_RETENTION_PUBLISHED": "",
	}})
	s.writeFile("connector.properties", `
connector.class=io.debezium.connector.postgresql.PostgresConnector
plugin.name=pgoutput
slot.name=walpost
topic.prefix=shop
publication.autocreate.mode=filtered
table.include.list=public.outbox_.*
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
transforms.outbox.route.topic.replacement=outbox.event.${routedByValue}
`)
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.psql(adminRole, `
		create role walpost_relay login replication;
		create table outbox_a (id uuid primary key, aggregatetype varchar(255) not null, aggregateid varchar(255) not null, type text, payload jsonb);
		create table outbox_b (like outbox_a including all);
		grant select, delete on outbox_a, outbox_b to walpost_relay`)
	s.sh(adminRole, "walpost init --grant-relay walpost_relay")
	s.startRelay()
	s.awaitReady()
	for _, table := range []string{"outbox_a", "outbox_b"} {
		for _, id := range []string{"42", "43"} {
			s.psql(adminRole, fmt.Sprintf(`insert into %s values (gen_random_uuid(), 'order', '%s', 'Placed', '{}')`, table, id))
		}
	}
	s.sh(relayRole, "walpost drain")
	page := manual.Read(t, "recipes.md", erasing).Step(3)
	erase := strings.TrimSpace(manual.Fill(t, page.Block("walpost cleanup"), "customer", "order"))
	s.shExit(2, relayRole, erase)
	s.repeatUntilErased(relayRole, erase+" "+manual.Fill(t, page.Inline("--in-table"), "SCHEMA.TABLE", "public.outbox_b"))
	const leftSQL = `select 'a' || aggregateid from outbox_a union all select 'b' || aggregateid from outbox_b order by 1`
	if left := s.psql(adminRole, leftSQL); left != "a42\na43\nb43" {
		t.Errorf("the tables have the rows %q, want all but order 42 of outbox_b", left)
	}
	s.sh(relayRole, "walpost verify --settle 0s")
}
