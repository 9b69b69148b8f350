package recipes

import (
	"syscall"
	"testing"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestRecoverMissingSlot(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "troubleshooting.md", "The relay exits with 4")
	s := newShop(t, options{})
	s.dropSlotWithBacklog()
	s.startRelay()
	s.awaitRelayExit(4)
	s.sh(relayRole, page.Step(1).Inline("recover"))
	s.sh(relayRole, page.Step(2).Inline("recover"))
	s.startRelay()
	s.awaitStatus(0)

	s.dropSlotWithBacklog()
	s.startRelayWith(relayRole, "walpost run --stay-alive")
	s.awaitFinding("slot_missing")
	s.sh(relayRole, page.Inline("walpost recover"))
	s.finish(outcome{})
	s.wantTopicInOrder()
}

func TestRecoverSlotAutomatically(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{env: map[string]string{"WALPOST_RETENTION_ONLY_WALPOST_DELETES": ""}})
	s.writeFile("walpost.yaml", manual.Read(t, "high-availability.md", "Automatic recovery of a lost slot").Block("on_lost_slot"))
	s.dropSlotWithBacklog()
	s.psql(adminRole, `select pg_stat_reset()`) // as a failover does
	s.startRelay()
	s.awaitStatus(3, "slot_recovered")
	finding := manual.Read(t, "reference/codes.md", "slot_recovered")
	s.sh(relayRole, finding.Inline("walpost verify"))
	s.sh(relayRole, finding.Inline("acknowledge"))
	s.finish(outcome{})
	s.wantTopicInOrder()
}

func TestRollBackTopicTemplate(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for name, wrongTopicExists := range map[string]bool{"published": true, "quarantined": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			page := manual.Read(t, "troubleshooting.md", "Rolling back a configuration")
			s := newShop(t, options{env: map[string]string{"WALPOST_QUARANTINE_TOPIC_MISSING_AFTER": "1s"}})
			wrong := s.topic + ".v2"
			if wrongTopicExists {
				testkit.CreateTopic(t, s.kafka.Addr(), wrong, 1)
			}
			s.stopWithBacklog()
			s.sh(relayRole, manual.Read(t, "production.md", "Configure and check the relay").Inline("maintenance start"))
			s.startRelayWith(relayRole, "walpost run --topic 'outbox.event.<aggregate_type>.v2'")
			first := s.app.write("new", `{}`)
			if wrongTopicExists {
				s.awaitRecordOf(wrong, first)
				s.stopRelay()
			} else {
				s.awaitQuarantineNumber(first)
				s.stopRelay()
				s.shExit(1, relayRole, manual.Fill(t, page.Step(1).Inline("replace"), "WRONG", wrong, "TOPIC", s.topic))
			}

			s.sh(relayRole, page.Step(2).Inline("maintenance start"))
			s.startRelay()
			s.awaitReady()
			s.app.write("new", `{}`)
			s.sh(relayRole, page.Step(3).Inline("drain"))
			verify := page.Step(3).Inline("walpost verify")
			if wrongTopicExists {
				result := s.shExit(3, relayRole, verify+" 2>&1")
				s.sh(relayRole, s.printed(result.Stdout, `(walpost replay [^"\n]*)`))
			}
			s.sh(relayRole, verify)
			s.sh(relayRole, page.Step(4).Inline("acknowledge"))
			s.sh(relayRole, page.Step(5).Inline("maintenance stop"))
			s.finish(outcome{})
		})
	}
}

func TestRestoreDroppedColumn(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, rareIncidents, "A mapped column was dropped")
	s := newShop(t, options{})
	// An open transaction makes the gap cover rows that are already published.
	older := testkit.Connect(t, s.dsn(ownerRole))
	testkit.ExecOn(t, older, `begin; select pg_current_xact_id()`)
	s.awaitFlow()
	s.app.stop()
	s.sh(relayRole, "walpost drain")
	dropped := s.psql(ownerRole, `
		alter table outbox_events drop payload, add body jsonb;
		grant insert (body) on outbox_events to shop_app;
		select now()`)
	s.app.insertSQL = manual.Fill(t, insertEventSQL, "payload", "body")
	s.app.start()
	s.app.awaitWrites()
	s.awaitFinding("mapping")

	s.relay.End(syscall.SIGTERM)
	testkit.ExecOn(t, older, `commit`)
	s.psql(ownerRole, page.Step(2).Block("add column"))
	s.app.awaitWrites()
	s.app.stop()
	s.app.insertSQL = insertEventSQL
	s.app.start()
	s.psql(ownerRole, manual.Fill(t, page.Step(4).Block("update"), "VALUE", "body", "TIME", dropped))
	s.sh(relayRole, page.Step(5).Inline("slot advance"))
	s.shExit(3, relayRole, page.Step(6).Inline("recover"))
	s.startRelay()
	s.sh(relayRole, page.Step(7).Inline("--give-up"))
	s.finish(outcome{})
	s.wantTopicInOrder()
	if !query[bool](s, consumerRole, `select bool_and(payload = '{}') from effects`) {
		t.Error("an event was published without its payload")
	}
	s.wantRefused(pgerrcode.RestrictViolation, ownerRole, `update outbox_events set body = null`)
}

// TestUncleanElection loses records that the consumer has already read, so that its offset is past the partition's end.
func TestUncleanElection(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	const leader, follower = 1, 2 // the brokers with the ids 2 and 3
	page := manual.Read(t, "troubleshooting.md", "A partition has no leader")
	cluster := testkit.PrivateKafka(t, kafkaserver.Options{Brokers: 3, Settings: map[string]string{"broker.session.timeout.ms": "9000"}})
	s := newEmptyShop(t, options{kafka: cluster})
	s.install()
	s.createOrders()
	s.sh(adminRole, `kafka-topics --bootstrap-server kafka:9092 --create --topic outbox.event.order \
		--replica-assignment 2:3 --config min.insync.replicas=1`)
	s.open()
	must.OK(t, cluster.Term(t.Context(), follower))
	s.awaitFlow()
	must.OK(t, cluster.Term(t.Context(), leader))
	must.OK(t, cluster.StartAgain(t.Context(), follower))
	s.awaitFinding("partition_unavailable")

	election := page.Inline("kafka-leader-election")
	s.sh(adminRole, manual.Fill(t, election, "BROKER", "kafka:9092", "TOPIC", s.topic, "--partition N", "--partition 0"))
	s.awaitFinding("gap")
	s.sh(relayRole, page.Inline("walpost recover"))
	rereadTopic(s)
	s.finish(outcome{repeats: true})
	distinct := len(testkit.ReadAll(t, cluster.Addr(), s.topic)) - len(s.repeatedRecords())
	if want := len(s.app.events()); distinct != want {
		t.Errorf("the topic has %d events, want %d", distinct, want)
	}
}

func TestReturnFromWrongCluster(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	other := testkit.PrivateKafka(t, kafkaserver.Options{})
	s := newShop(t, options{})
	testkit.CreateTopic(t, other.Addr(), s.topic, topicPartitions)
	s.stopWithBacklog()
	s.startRelayWith(relayRole, "walpost run --brokers "+other.Addr()[0])
	s.awaitFinding("other_kafka")
	s.awaitQuarantineNumber(s.app.write("1", `{}`))

	s.stopRelay()
	s.startRelay()
	s.awaitQuarantineNumber(s.app.write("1", `{}`))
	s.awaitFinding("gap")
	page := manual.Read(t, "troubleshooting.md", "The relay is ready, but `status` warns")
	s.sh(relayRole, page.Inline("walpost recover"))
	s.finish(outcome{})
	s.wantTopicInOrder()
}
