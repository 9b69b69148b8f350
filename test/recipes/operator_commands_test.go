package recipes

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// slotRename runs the steps for renaming the slot "walpost" to "shop".
type slotRename struct {
	*shop
	page manual.Section
}

// beginRename takes steps 1 and 2.
func beginRename(s *shop) slotRename {
	page := manual.Read(s.t, "operator-commands.md", "Renaming a slot")
	s.psql(adminRole, page.Step(1).Inline("alter role"))
	s.sh(ownerRole, manual.Fill(s.t, page.Step(2).Inline("init"), "NEW", "shop"))
	return slotRename{s, page}
}

// drainOldSlot takes step 3.
func (r slotRename) drainOldSlot() {
	r.sh(relayRole, manual.Fill(r.t, r.page.Step(3).Inline("drain"), "OLD", "walpost"))
	r.stopWithBacklog()
}

// startNewSlot takes step 4.
func (r slotRename) startNewSlot() {
	r.startRelayWith(relayRole, manual.Fill(r.t, r.page.Step(4).Inline("run"), "NEW", "shop"))
	r.env["WALPOST_SLOT"] = "shop"
}

// dropUnusedSlot takes steps 5 and 6.
func (r slotRename) dropUnusedSlot(name string) {
	r.sh(relayRole, manual.Fill(r.t, r.page.Step(5).Inline("slot drop"), "OLD", name))
	r.psql(adminRole, r.page.Step(6).Inline("alter role"))
}

func TestRenameSlot(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	r := beginRename(newShop(t, options{}))
	r.drainOldSlot()
	r.psql(ownerRole, `delete from outbox_events`) // the rename must not rely on a backfill
	r.startNewSlot()
	r.awaitReady()
	r.dropUnusedSlot("walpost")
	r.finish(outcome{})
	r.wantTopicInOrder()
}

func TestUndoRename(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	r := beginRename(newShop(t, options{}))
	r.drainOldSlot()
	r.startNewSlot()
	r.awaitFlow()
	r.awaitStatus(3, "abandoned_reader")
	r.stopWithBacklog()
	delete(r.env, "WALPOST_SLOT")
	r.startRelay()
	r.awaitReady()
	r.dropUnusedSlot("shop")
	r.finish(outcome{})
	r.wantTopicInOrder()
}

func TestHandOverQuarantine(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	s.writeOversized("large")
	s.stopWithBacklog()
	s.shExit(4, adminRole, "walpost init --slot shop")
	page := manual.Read(t, "operator-commands.md", "If the old slot has quarantined events")
	s.sh(relayRole, manual.Fill(t, page.Block("slot drop"), "OLD", "walpost"))
	s.app.write("large", `{}`)
	beginRename(s).startNewSlot()
	s.awaitStatus(3, "quarantined")
	s.allowOversized()
	retryQuarantined(s, "MESSAGE_TOO_LARGE")
	s.finish(outcome{})
	s.wantTopicInOrder()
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

func TestSkipUnpublishedEvents(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "operator-commands.md", "Drain and drop")
	s := newShop(t, options{})
	s.stopWithBacklog()
	s.app.stop()
	s.sh(relayRole, page.Inline("walpost drain"))
	s.app.forget(s.app.write("skipped", `{}`))
	advance := page.Inline("walpost slot advance")
	s.shExit(4, relayRole, advance)
	s.sh(relayRole, advance+" "+page.Inline("--skip-undelivered"))
	s.app.start()
	s.startRelay()

	s.psql(adminRole, `select pg_create_logical_replication_slot('other', 'pgoutput')`)
	s.psql(relayRole, manual.Fill(t, page.Inline("pg_drop_replication_slot"), "NAME", "other"))
	s.finish(outcome{})
	if query[bool](s, consumerRole, `select exists (select from effects where order_id = 'skipped')`) {
		t.Error("the skipped event was published")
	}
}

// rereadTopic follows the steps for a consumer whose topic has lost records.
func rereadTopic(s *shop) {
	s.t.Helper()
	page := manual.Read(s.t, "operator-commands.md", "When Kafka has lost records")
	s.consumer.stop()
	s.sh(adminRole, page.Step(2).Block("--reset-offsets"))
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

func TestReplayAndVerify(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	event := s.app.write("4711", `{}`)
	testkit.Await(t, "the checkpoint to pass the event", func() bool {
		return s.try(relayRole, "walpost replay --plan --event "+event).Code == 0
	})
	end := time.Now().Add(time.Second).UTC().Format(time.RFC3339)
	replay := manual.Read(t, "operator-commands.md", "Replay").Block("walpost replay")
	s.sh(relayRole, manual.Fill(t, replay, "2026-12-02T15:00", end, "2026-12-02T14:00", "1h"))
	s.finish(outcome{repeats: true})
	if got := s.repeatedRecords(); !slices.Equal(got, []string{event}) {
		t.Errorf("the replay has sent %v, want %s", got, event)
	}
	verify := manual.Read(t, "operator-commands.md", "Verify").Line("verify consumer")
	s.sh(relayRole, manual.Fill(t, verify, "postgres://auditor@db/billing", shell.Quote(s.consumer.dsn)))
}

// skipTwoEvents makes the consumer's group pass over two events of order 4711. It leaves the consumer stopped.
func skipTwoEvents(s *shop) {
	s.t.Helper()
	s.app.stop()
	s.awaitEffects()
	s.consumer.stop()
	s.app.write("4711", `1`)
	s.app.write("4711", `2`)
	s.sh(relayRole, `walpost drain
		kafka-consumer-groups --bootstrap-server kafka:9092 --group billing --topic outbox.event.order --reset-offsets --to-latest --execute`)
	s.app.start()
}

func TestResetOffsetsToTime(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	began := time.Now().UTC().Format("2006-01-02T15:04:05.000")
	s := newShop(t, options{unversioned: true})
	skipTwoEvents(s)
	reset := manual.Read(t, "operator-commands.md", "Events whose rows are deleted").Step(2).Block("--reset-offsets")
	s.sh(adminRole, manual.Fill(t, reset, "2026-12-22T00:00:00.000", began))
	s.consumer.start()
	s.finish(outcome{})
}

func TestCopyRowsFromBackup(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for name, polling := range map[string]bool{"slot": false, "polling": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, options{polling: polling})
			skipTwoEvents(s)
			s.consumer.start()
			s.env["BACKUP_DSN"] = s.server.DSN("postgres")
			s.sh(ownerRole, `pg_dump "$WALPOST_DSN" | psql -q "$BACKUP_DSN" > /dev/null`)
			s.psql(ownerRole, `delete from outbox_events where aggregate_id = '4711'`)
			s.sh(ownerRole, manual.Read(t, "operator-commands.md", "Events whose rows are deleted").Block("BACKUP_DSN"))
			s.finish(outcome{repeats: true})
		})
	}
}

func TestGuardReleasesWAL(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "operator-commands.md", "Retained WAL")
	s := newShop(t, options{env: map[string]string{"WALPOST_GUARD_WAL_BUDGET": "64MiB"}})
	s.stopWithBacklog()
	s.psql(adminRole, strings.Repeat(`select pg_logical_emit_message(true, 'filler', ''), pg_switch_wal();`, 6)+`checkpoint`)
	s.shExit(3, relayRole, page.Inline("guard --once"))
	s.env["WALPOST_GUARD_ON_CRITICAL"] = "release"
	released := s.try(relayRole, page.Inline("guard --once")) // exits with 3 if the server has yet to free the WAL
	if !query[bool](s, relayRole, `select exists (select from walpost.gap where reason = 'released')`) {
		t.Fatalf("the guard has recorded no gap: %+v", released)
	}
	s.startRelay()
	s.finish(outcome{})
	s.wantTopicInOrder()
}

func TestDrillBesideRelay(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	s.psql(ownerRole, `grant create on database shop to walpost_relay`)
	s.sh(relayRole, manual.Read(t, "operator-commands.md", "Drills").Inline("drill run"))
	s.finish(outcome{})
}
