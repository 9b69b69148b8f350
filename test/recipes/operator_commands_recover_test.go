package recipes

import (
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestGiveUpGapOfRetiredSlot(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	const retired = " --slot retired --publication retired --table retired_events"
	s.sh(adminRole, "walpost init --create-table --grant-relay walpost_relay"+retired)
	s.psql(adminRole, `
		insert into retired_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'order', 'retired', 'Noted', '{}', now())`)
	s.sh(relayRole, "walpost slot drop --leave-gap"+retired)
	const openGapsSQL = `select id from walpost.gap where closed_at is null`
	giveUp := manual.Read(t, "operator-commands.md", "When a gap closes").Inline("--gap ID")
	s.sh(relayRole, manual.Fill(t, giveUp, "NAME", "retired", "ID", s.psql(relayRole, openGapsSQL)))
	s.finish(outcome{})
	if gaps := s.psql(relayRole, openGapsSQL); gaps != "" {
		t.Errorf("gap %s is still open", gaps)
	}
	if slots := s.psql(adminRole, `select slot_name from pg_replication_slots`); slots != "walpost" {
		t.Errorf("the slots are %q, want only the relay's", slots)
	}
	if len(s.recordsWithKey("retired")) > 0 {
		t.Error("the retired slot's event was published")
	}
}

// TestBackfillByHand has an outbox that is too large for an automatic backfill.
func TestBackfillByHand(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "operator-commands.md", "Automatic backfills")
	s := newShop(t, options{env: map[string]string{"WALPOST_AUTO_BACKFILL_BYTES": "1KiB"}})
	s.psql(ownerRole, `alter publication walpost set (publish = '')`)
	s.app.awaitWrites()
	s.psql(ownerRole, `alter publication walpost set (publish = 'insert')`)
	s.awaitFinding("backfill_late")
	s.sh(relayRole, page.Row("auto_backfill_bytes").Inline("walpost recover"))
	s.finish(outcome{repeats: true})
}

// TestChooseRowsAfterDump restores a dump that has no sequence column, after Kafka has deleted the published records.
func TestChooseRowsAfterDump(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for _, from := range []string{"--from all", "--from TIME"} {
		t.Run(from, func(t *testing.T) {
			t.Parallel()
			row := manual.Read(t, "operator-commands.md", "Automatic backfills").Row("Kafka cannot show")
			s := newShop(t, options{})
			s.app.stop()
			s.awaitEffects()
			s.stopRelay()
			published := s.app.events()
			stopped := time.Now().UTC().Format(time.RFC3339Nano)
			s.app.write("unpublished", `{}`)
			s.psql(ownerRole, `alter table outbox_events drop seq`)
			s.writeFile("offsets.json", `{"version": 1, "partitions": [
				{"topic": "outbox.event.order", "partition": 0, "offset": -1},
				{"topic": "outbox.event.order", "partition": 1, "offset": -1}]}`)
			s.sh(adminRole, "kafka-delete-records --bootstrap-server kafka:9092 --offset-json-file offsets.json")
			s.dumpToNewServer("")
			s.shExit(3, relayRole, "walpost recover --offline")

			s.startRelay()
			command, want := row.Inline("--from all"), len(published)+1
			if from == "--from TIME" {
				command, want = "walpost recover "+manual.Fill(t, row.Inline(from), "TIME", stopped), 1
			}
			s.shExit(3, relayRole, command)
			s.sh(relayRole, manual.Read(t, "operator-commands.md", "When a gap closes").Inline("recover --confirm"))
			if got := len(testkit.ReadAll(t, s.kafka.Addr(), s.topic)); got != want {
				t.Errorf("the backfill has sent %d events, want %d", got, want)
			}
			s.app.start()
			s.finish(outcome{})
		})
	}
}

func TestCloseGapAfterBackfill(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "operator-commands.md", "When a gap closes")
	s := newShop(t, options{env: map[string]string{"WALPOST_RETENTION_ONLY_WALPOST_DELETES": ""}})

	s.dropSlotWithBacklog()
	s.psql(adminRole, `select pg_stat_reset()`)
	s.shExit(3, relayRole, "walpost recover --offline")
	s.startRelay()
	s.awaitStatus(3, "gap_unproven")
	s.sh(relayRole, page.Inline("recover --confirm"))
	s.awaitStatus(0)

	s.dropSlotWithBacklog()
	s.app.forget(s.app.write("deleted", `{}`))
	s.psql(ownerRole, `delete from outbox_events where aggregate_id = 'deleted'`)
	s.shExit(3, relayRole, "walpost recover --offline")
	s.startRelay()
	s.awaitStatus(3, "gap")
	s.sh(relayRole, page.Inline("recover --give-up"))
	s.finish(outcome{})
}

// rereadTopic follows the steps for a consumer whose topic has lost records.
func rereadTopic(s *shop) {
	s.t.Helper()
	page := manual.Read(s.t, "operator-commands.md", "When Kafka has lost records")
	s.consumer.stop()
	s.sh(adminRole, page.Step(2).ResetCommand())
	s.consumer.start()
}

func TestRecoverRecreatedTopic(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "operator-commands.md", "When Kafka has lost records")
	s := newShop(t, options{})
	s.consumer.stop()
	s.app.awaitWrites()
	s.sh(relayRole, "walpost drain")
	testkit.DeleteTopic(t, s.kafka.Addr(), s.topic)
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.awaitFinding("gap")
	s.sh(relayRole, page.Inline("walpost recover"))
	rereadTopic(s)
	s.finish(outcome{repeats: true})
}

func TestGiveUpLostRecords(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "operator-commands.md", "When Kafka has lost records")
	s := newShop(t, options{})
	s.app.stop()
	s.awaitEffects()
	s.stopRelay()
	s.app.start()
	testkit.DeleteTopic(t, s.kafka.Addr(), s.topic)
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.startRelay()
	s.awaitFinding("gap")
	s.sh(relayRole, page.Inline("--give-up"))
	rereadTopic(s)
	s.finish(outcome{})
	s.wantTopicInOrder()
}
