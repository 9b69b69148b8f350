package recipes

import (
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/debezium"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestShadowRun runs beside a real Debezium that reads a publication of all tables.
// It then takes the slot over from the paused connector.
func TestShadowRun(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShopWithDebezium(t)
	page := manual.Read(t, "reference/compare.md", "A shadow run beside Debezium")
	shadowTopic := "shadow." + s.topic
	testkit.CleanUpTopic(t, s.kafka.Addr(), shadowTopic)

	s.sh(relayRole, page.Line("walpost check"))
	s.sh(relayRole, page.Block("jq"))
	s.psql(adminRole, `alter role shop_owner replication`)
	s.sh(relayRole, page.Line("walpost init"))
	s.psql(adminRole, `alter role shop_owner noreplication`)
	s.startRelayWith(relayRole, page.Line("walpost run"))
	s.awaitReady()
	began := time.Now().UTC().Format(time.RFC3339Nano)
	id := s.app.write("shadowed", `{}`)
	s.awaitFlow()
	s.sh(relayRole, "walpost drain --debezium shadow.json --worker worker.properties")
	if !s.hasRecordOf(shadowTopic, id) {
		t.Error("the shadow topic lacks the event")
	}
	s.app.stop()
	s.awaitEffects()
	s.sh(relayRole, manual.Fill(t, page.Block("walpost verify"), "30m", began+" --settle 0s"))
	s.app.start()

	s.stopRelay()
	s.app.awaitWrites()
	s.sh(relayRole, page.Block("slot drop"))
	if slots := s.psql(adminRole, `select slot_name from pg_replication_slots`); slots != "debezium" {
		t.Errorf("the slots are %q, want only Debezium's", slots)
	}
	testkit.DeleteTopic(t, s.kafka.Addr(), shadowTopic)
	s.awaitFlow()

	s.sh(relayRole, manual.Read(t, "from-debezium.md", "Init").Block("walpost init"))
	takeover := manual.Read(t, "from-debezium.md", "Takeover")
	s.sh(relayRole, manual.Fill(t, takeover.Line("/stop"), "/stop", "/pause"))
	testkit.Await(t, "the task to pause", func() bool {
		return s.try(relayRole, `curl -fsS "$CONNECT/connectors/$NAME/status" | jq -e '.tasks[0].state == "PAUSED"'`).Code == 0
	})
	s.startRelayWith(relayRole, takeover.Line("debezium takeover")+" "+takeover.Inline("--terminate"))
	s.awaitReady()
	s.sh(relayRole, takeover.Line("DELETE"))
	s.env["WALPOST_DEBEZIUM"] = "connector.json"
	s.env["WALPOST_WORKER"] = "worker.properties"
	s.finish(outcome{})
}

// newShopWithDebezium returns a shop whose events Debezium publishes. Commands have no settings but the connector's files.
func newShopWithDebezium(t *testing.T) *shop {
	t.Helper()
	s := newEmptyShop(t, options{})
	s.psql(adminRole, `create role walpost_relay login replication; create publication dbz_publication for all tables`)
	s.psql(ownerRole, `
		create table outbox_events (
		  id uuid primary key, aggregatetype text not null, aggregateid text not null, type text not null,
		  version bigint, payload jsonb, created_at timestamptz not null default now());
		grant select on outbox_events to walpost_relay;
		grant insert on outbox_events to shop_app`)
	s.app.insertSQL = `insert into outbox_events values ($1, 'order', $2, 'OrderChanged', $3, $4)`
	s.createOrders()
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)

	keys, err := debezium.Outbox(s.dsn(relayRole), "debezium", "dbz_publication", "public.outbox_events")
	must.OK(t, err)
	keys["database.password"] = "unused"
	keys["transforms.outbox.route.topic.replacement"] = s.prefix + "${routedByValue}"
	delete(keys, "table.include.list")
	keys["table.exclude.list"] = "public.orders"
	readers := manual.Read(t, "reference/database.md", "A Debezium connector")
	keys[readers.Inline("exclude.list")] = readers.Inline("walpost")
	connect, err := debezium.Start(testkit.Context(t), debezium.Options{
		Connector: keys,
		Brokers:   s.kafka.Addr(),
		Worker:    map[string]string{"offset.flush.interval.ms": "1000", "plugin.discovery": "service_load"},
		Dir:       s.dir,
		Heap:      "512m",
		Log:       t.Logf,
	})
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, connect.Close()) })
	must.OK(t, connect.AwaitStreaming(testkit.Context(t)))

	s.env = map[string]string{
		"CONNECT":              connect.URL(),
		"NAME":                 "outbox",
		"OWNER_DSN":            s.dsn(ownerRole),
		"WALPOST_DSN":          "",
		"WALPOST_ADMIN_LISTEN": s.env["WALPOST_ADMIN_LISTEN"],
	}
	s.sh(relayRole, manual.Read(t, "from-debezium.md", "Migrating from Debezium").Block("curl"))
	s.consumer.start()
	s.app.start()
	s.awaitFlow()
	return s
}
