package recipes

import (
	"encoding/json"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const availabilityPage = "high-availability.md"

// TestFailoverWithoutTheSlot promotes a standby that has no slot, while the old primary keeps running and takes a write.
func TestFailoverWithoutTheSlot(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, availabilityPage, "Failover")
	s := newShop(t, options{})
	old := s.server
	standby := s.startStandby(pgserver.StandbyOptions{Synchronous: true})
	s.stopRelay()
	s.app.awaitWrites()
	s.app.stop()
	must.OK(t, standby.Promote(t.Context()))
	s.psql(adminRole, "alter system set "+page.Inline("synchronous_standby_names")+" = ''; select pg_reload_conf()")
	s.app.forget(s.app.write("only on the old primary", `{}`))
	s.moveTo(standby, s.database)

	s.startRelay()
	s.awaitRelayExit(4)
	s.sh(relayRole, page.Inline("recover --offline"))
	s.startRelay()
	s.awaitFlow()
	s.awaitStatus(0)

	s.stopRelay()
	s.startRelayWith(relayRole, "walpost run"+s.dsnFlag("", old, standby))
	s.awaitTrue(relayRole, `select exists (select from walpost.gap where reason = $1)`, page.Inline("old_primary"))
	must.OK(t, old.Stop(t.Context(), pgserver.Fast))
	s.sh(relayRole, page.Inline("--give-up"))
	s.finish(outcome{})
}

// TestSwitchoverWithAFailoverSlot switches over under one running relay, and turns the old primary into a standby.
func TestSwitchoverWithAFailoverSlot(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, availabilityPage, "Failover slots")
	s := newShop(t, options{})
	old := s.server
	standby := s.startStandby(pgserver.StandbyOptions{SyncSlots: true})
	bothServers := s.dsnFlag("", old, standby)
	standbyHasSlot := func() (bool, error) {
		s.psql(adminRole, `select pg_log_standby_snapshot()`) // the server would log one within 15 seconds
		return strings.Contains(s.try(relayRole, page.Inline("walpost status")+bothServers).Stdout, "has the slot"), nil
	}
	s.stopRelay()
	s.startRelayWith(relayRole, "walpost run"+bothServers)
	must.OK(t, testkit.AwaitFor(t.Context(), patience, time.Second, "the slot on the standby", standbyHasSlot))

	must.OK(t, old.Stop(t.Context(), pgserver.Fast))
	must.OK(t, standby.Promote(t.Context()))
	s.moveTo(standby, s.database)
	s.awaitFlow()

	s.psql(adminRole, `select pg_create_physical_replication_slot('old_primary', true)`)
	must.OK(t, old.Follow(t.Context(), standby))
	testkit.Exec(t, old.DSN(s.database),
		page.Inline("pg_drop_replication_slot"),
		"alter system set "+page.Inline("primary_slot_name")+" = 'old_primary'",
		"alter system set "+page.Inline("hot_standby_feedback")+" = on",
		"alter system set "+page.Inline("sync_replication_slots")+" = on",
		"select pg_reload_conf()")
	must.OK(t, testkit.AwaitFor(t.Context(), patience, time.Second, "the slot on the old primary", standbyHasSlot))
	s.finish(outcome{failedWrites: true})
}

// TestMovingTheSlotToAStandby also removes that standby afterwards.
func TestMovingTheSlotToAStandby(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, switchingPage, "Decoding on a standby")
	s := newShop(t, options{})
	standby := s.startStandby(pgserver.StandbyOptions{})
	onStandby := s.dsnFlag(page.Inline("target_session_attrs"), s.server, standby)

	s.psql(adminRole, page.Step(1).Inline("grant"))
	s.stopRelay()
	s.app.awaitWrites()
	s.sh(relayRole, page.Step(2).Inline("walpost"))
	s.sh(relayRole, page.Step(3).Inline("walpost")+onStandby)
	s.startRelayWith(relayRole, "walpost run"+onStandby)
	s.awaitFlow()
	s.awaitReady()
	if query[bool](s, adminRole, `select exists (select from pg_replication_slots where slot_type = 'logical')`) {
		t.Error("the primary still has a logical slot")
	}

	must.OK(t, standby.Stop(t.Context(), pgserver.Fast))
	s.psql(adminRole, `select pg_drop_replication_slot(slot_name) from pg_replication_slots`)
	s.relay.End(syscall.SIGKILL)
	s.app.awaitWrites()
	s.sh(relayRole, page.Step(3).Inline("walpost"))
	s.startRelay()
	s.finish(outcome{})
}

// TestRestoringABaseBackup loses transactions that the consumer has applied. One write reuses a version before the repair.
func TestRestoringABaseBackup(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	restore := manual.Read(t, availabilityPage, "Restore")
	repair := manual.Read(t, availabilityPage, "Events that only Kafka has")
	s := newShop(t, options{})
	s.sh(ownerRole, "walpost require-event orders") // guards the version too
	s.app.stop()
	backup, err := s.server.Snapshot(t.Context())
	must.OK(t, err)
	for _, order := range []string{"1", "1", "2"} {
		s.app.write(order, `{}`)
	}
	s.awaitEffects()
	must.OK(t, s.server.Restore(t.Context(), backup, pgserver.Restoration{WithoutSlots: true}))
	s.awaitRelayExit(4)
	s.app.forget(s.app.write("1", `{}`))

	s.sh(relayRole, restore.Step(2).Inline("walpost"))
	s.startRelay()
	s.awaitFinding("kafka_only")
	s.awaitReady()
	s.awaitTrue(relayRole, `select not exists (select from walpost.kafka_only where topic = '')`)
	s.sh(relayRole, restore.Step(4).Inline("walpost"))

	var report struct {
		Versions []struct {
			Key  string
			Next json.Number `json:"next_version"`
		}
	}
	list := s.try(relayRole, repair.Step(1).Inline("walpost kafka-only")+" -o json").Stdout
	must.OK(t, json.Unmarshal([]byte(list), &report))
	if len(report.Versions) != 2 {
		t.Fatalf("want the versions of two orders, got %s", list)
	}
	for _, order := range report.Versions {
		s.psql(ownerRole, manual.Fill(t, repair.Step(3).Block("update orders"), "NEXT_VERSION", order.Next.String(), "KEY", order.Key))
	}
	s.app.write("1", `{}`)
	s.sh(relayRole, repair.Step(5).Inline("walpost"))
	s.app.start()
	s.finish(outcome{})
}

// TestDeclaringAClone starts a relay with its own topics on a clone without a slot, beside production's relay.
func TestDeclaringAClone(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, availabilityPage, "Clones")
	s := newShop(t, options{})
	clone := s.startClone()
	clone.psql(adminRole, `select pg_drop_replication_slot('walpost'); alter role shop_owner replication`)
	clone.topic = s.prefix + "staging"
	clone.env["WALPOST_TOPIC"] = clone.topic
	testkit.CreateTopic(t, s.kafka.Addr(), clone.topic, 1)

	clone.sh(ownerRole, page.Inline("walpost init --copy"))
	clone.startRelay()
	clone.awaitReady()
	clone.awaitRecordOf(clone.topic, clone.app.write("1", `{}`))
	s.finish(outcome{})
	s.sh(relayRole, "walpost verify --settle 0s")
}

// TestUndoingAClonesTakeover lets a clone publish an event while production's relay is stopped.
func TestUndoingAClonesTakeover(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, availabilityPage, "Clones")
	s := newShop(t, options{})
	s.app.stop()
	s.stopRelay()
	clone := s.startClone()
	clone.startRelay()
	foreign := clone.app.write("1", `{}`)
	clone.awaitRecordOf(clone.topic, foreign)
	shadowed := s.app.write("1", `{}`) // has the version of the clone's event
	s.app.start()
	s.startRelay()
	s.awaitRelayExit(4)

	clone.stopRelay()
	clone.sh(ownerRole, page.Step(2).Inline("--copy"))
	s.sh(ownerRole, page.Step(2).Inline("--original"))
	s.startRelay()
	s.awaitReady()
	s.awaitRecordOf(s.topic, shadowed)
	if !strings.Contains(s.shExit(3, relayRole, page.Step(3).Inline("walpost")).Stdout, foreign) {
		t.Errorf("verify does not report the clone's event %s", foreign)
	}
	s.awaitDroppedAsStale(shadowed)
	s.finish(outcome{})
}

// TestMovingToAnotherKafkaCluster moves the relay and the consumer, with and without the earlier events.
func TestMovingToAnotherKafkaCluster(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	target := testkit.PrivateKafka(t, kafkaserver.Options{})
	for decision, republishes := range map[string]bool{"walpost recover": true, "--give-up": false} {
		t.Run(decision, func(t *testing.T) {
			page := manual.Read(t, availabilityPage, "Another Kafka cluster")
			s := newShop(t, options{})
			s.drainAndStop(page.Step(1))
			s.awaitEffects()
			s.consumer.stop()
			earlier := len(s.app.events())

			testkit.CreateTopic(t, target.Addr(), s.topic, topicPartitions)
			s.kafka = target
			s.env["WALPOST_BROKERS"] = target.Addr()[0]
			s.startRelay()
			s.awaitFinding("gap")
			s.sh(relayRole, page.Step(4).Inline(decision))
			s.consumer.options.Brokers = target.Addr()
			s.consumer.start()
			s.app.start()
			s.finish(outcome{})

			want := len(s.app.events())
			if !republishes {
				want -= earlier
			}
			got := len(testkit.ReadAll(t, target.Addr(), s.topic))
			if got != want {
				t.Errorf("the new cluster has %d records, want %d", got, want)
			}
		})
	}
}
