package recipes

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestRetiringAService checks that nothing of walpost remains, and that the guarded table stays usable.
func TestRetiringAService(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for name, o := range map[string]options{"slot": {initFlags: "--checks trigger"}, "polling": {polling: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, o)
			page := manual.Read(t, "recipes.md", "Retiring a service")
			s.stopRelay()
			s.app.awaitWrites()
			s.app.stop()

			report := s.sh(relayRole, page.Inline("walpost check"))
			if !regexp.MustCompile(`require_event .*orders`).MatchString(report) {
				t.Error("check does not list the guard")
			}
			s.sh(ownerRole, page.Block("--remove"))
			if o.polling {
				s.sh(ownerRole, page.Line("slot drop")+" "+page.Inline("--source"))
			} else {
				s.sh(relayRole, page.Line("slot drop"))
			}
			s.psql(ownerRole, page.Block("drop table"))
			s.psql(adminRole, page.Inline("drop role"))

			s.psql(writerRole, `update orders set total = 0; insert into orders values ('new', 'placed', 1, 1)`)
			left := s.psql(adminRole, `
				select slot_name from pg_replication_slots
				union all select pubname from pg_publication
				union all select tgname from pg_trigger
				union all select nspname from pg_namespace where nspname = 'walpost'
				union all select proname from pg_proc where proname like '%walpost%'`)
			if left != "" {
				t.Errorf("these objects remain:\n%s", left)
			}
			s.awaitEffects()
			s.wantSingleEffects()
		})
	}
}

// TestErasingEvents erases a published, a refused and a blocked event, and searches dumps of both databases for them.
func TestErasingEvents(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	page := manual.Read(t, "recipes.md", "Erasing a customer's events")
	const payload = `{"name": "personal"}`
	s.app.write("42", payload)
	refused := s.app.write("42", `{"name": "personal", "photo": "`+strings.Repeat("x", 2<<20)+`"}`)
	blocked := s.app.write("42", payload)
	s.app.forget(refused)

	s.sh(ownerRole, page.Inline("hold list"))
	s.sh(relayRole, page.Inline("walpost drain"))
	entry := s.psql(ownerRole, `select id from walpost.quarantine where state = 'refused'`)
	s.sh(relayRole, manual.Fill(t, page.Inline("quarantine discard"), "ID", entry))
	s.awaitParked(blocked)
	repairs := manual.Read(t, "reference/consumer-repairs.md", "Repairing a consumer")
	s.psql(consumerRole, manual.Fill(t, repairs.Inline("select continue_at("), "ID", blocked))
	s.awaitEffects()
	s.awaitTrue(ownerRole, `select bool_and(resolved_at is not null) from walpost.quarantine`)

	hasPersonalData := func(as role) bool {
		dump := s.try(as, `pg_dump --data-only --exclude-table effects "$WALPOST_DSN"`)
		if dump.Code != 0 {
			t.Fatal(dump.Stderr)
		}
		return strings.Contains(dump.Stdout, "personal") || strings.Contains(dump.Stdout, fmt.Sprintf("%x", "personal"))
	}
	for as, table := range map[role]string{ownerRole: "outbox_events", consumerRole: "parked_events"} {
		if !hasPersonalData(as) {
			t.Errorf("the database of %s has nothing to erase", table)
		}
		s.psql(as, manual.Fill(t, page.Block("delete from "+table), "customer", "order"))
		if hasPersonalData(as) {
			t.Errorf("the database of %s still has a payload", table)
		}
	}

	if counts := s.wantNothingMissing(page.Inline("walpost verify") + " --settle 0s"); counts["unknown"] != 2 {
		t.Errorf("verify counts %v, want 2 unknown records", counts)
	}

	s.sh(ownerRole, manual.Fill(t, page.Block("kafka-console-producer"), "customer", "order"))
	records := s.recordsWithKey("42")
	if len(records) != 3 || records[2].Value != nil || records[2].Partition != records[0].Partition {
		t.Errorf("want two events and a tombstone in one partition, got %v", records)
	}
	s.app.write("42", `{}`) // the consumer must pass the tombstone
	s.finish(outcome{})
}

// TestResettingSinglePartitions skips a record that is not an event. It then loses effects, and recovers them
// without meeting that record again.
func TestResettingSinglePartitions(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	s.consumer.options.Consumer.SharedName = true // without bookmarks, the runner does not rewind by itself
	s.consumer.start()
	s.app.stop()
	s.awaitEffects()
	s.consumer.stop()
	s.sh(ownerRole, `printf '1\tjunk\n' |
		kafka-console-producer.sh --bootstrap-server kafka:9092 --topic outbox.event.order --property parse.key=true`)
	records := s.recordsWithKey("1")
	junk := records[len(records)-1]
	resetPastJunk := func(command string) {
		s.sh(ownerRole, manual.Fill(t, command, "PARTITION", fmt.Sprint(junk.Partition), "OFFSET", fmt.Sprint(junk.Offset+1)))
		s.consumer.start()
	}

	s.sh(consumerRole, `pg_dump --clean --file backup.sql "$WALPOST_DSN"`)
	s.app.write("1", `{}`)
	skipping := manual.Read(t, "reference/consumer-repairs.md", "Skipping a record that is not an event")
	resetPastJunk(skipping.ResetCommand())
	s.awaitEffects()

	s.consumer.stop()
	s.psql(consumerRole, `\i backup.sql`)
	s.app.start()
	restoring := manual.Read(t, "recipes.md", "If the group must not read the whole topic")
	resetPastJunk(manual.Fill(t, restoring.ResetCommand(), "balances", "billing", "account", "order"))
	s.finish(outcome{})
}

// recordsWithKey returns the records of one order in the shop's topic.
func (s *shop) recordsWithKey(key string) []topic.Record {
	s.t.Helper()
	records := testkit.ReadAll(s.t, s.kafka.Addr(), s.topic)
	return slices.DeleteFunc(records, func(r topic.Record) bool { return string(r.Key) != key })
}
