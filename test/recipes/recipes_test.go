package recipes

import (
	"fmt"
	"regexp"
	"slices"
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
