package recipes

import (
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// The SQLSTATEs of the outbox's protections.
const (
	missingEvent          = "23000"
	insufficientPrivilege = "42501"
)

// TestRoles checks that the privileges of the three steps suffice for both sources, and restrict the writers.
func TestRoles(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for name, polling := range map[string]bool{"slot": false, "polling": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, options{polling: polling})
			s.wantRefused(missingEvent, writerRole, `update orders set total = 0 where id = '1'`)
			s.wantRefused(insufficientPrivilege, writerRole, `insert into outbox_events (created_at) values (now())`)
			s.wantRefused(insufficientPrivilege, relayRole, `select from orders`)
			s.sh(relayRole, "walpost check")
			s.finish(outcome{})
		})
	}
}

// TestSecuredInstallation creates the topic and the ACLs with Kafka's tools, and runs the relay with the page's file.
func TestSecuredInstallation(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	cluster := testkit.PrivateKafka(t, kafkaserver.Options{SASL: true, TLS: true, Authorizer: true})
	s := newEmptyShop(t, options{kafka: cluster, postgres: pgserver.Options{TLS: true}})
	s.install()
	s.createOrders()
	s.writeFile("admin.properties", "") // anonymous clients of the plain listener are administrators
	topics := manual.Fill(t, manual.Read(t, "production.md", "Topics").Block("--create"),
		"kafka.example.com:9093", "kafka:9092",
		"--replication-factor 3", "--replication-factor 1",
		"min.insync.replicas=2", "min.insync.replicas=1")
	s.sh(adminRole, topics+manual.Read(t, "production.md", "Kafka ACLs").Block("kafka-acls"))

	page := manual.Read(t, "production.md", "Configure and check the relay")
	s.writeFile("dsn", manual.Fill(t, page.Inline("postgres://"), "db.example.com", s.server.Addr())+"&sslrootcert="+s.server.CAFile())
	s.writeFile("kafka", kafkaserver.Password)
	s.writeFile("walpost.yaml", manual.Fill(t, page.Block("dsn_file"),
		"/run/secrets/walpost", s.dir,
		"slot: shop", "slot: walpost",
		"kafka.example.com:9093", cluster.SASLTLSAddr()[0],
		"enabled: true", "enabled: true, ca_file: "+cluster.CAFile()))
	s.env = map[string]string{
		"WALPOST_DSN":          "",
		"WALPOST_TOPIC":        s.env["WALPOST_TOPIC"],
		"WALPOST_ADMIN_LISTEN": s.env["WALPOST_ADMIN_LISTEN"],
	}
	s.sh(relayRole, page.Line("walpost check"))
	s.startRelayWith(relayRole, page.Line("walpost run"))
	s.consumer.start()
	s.app.start()
	s.awaitFlow()

	s.relay.End(syscall.SIGKILL) // the restart needs the ACLs for fencing and reading
	s.startRelayWith(relayRole, page.Line("walpost run"))
	s.finish(outcome{})
	s.sh(relayRole, "walpost verify --settle 0s")
}

// TestBackupGrants lets an administrator install walpost with the printed SQL.
func TestBackupGrants(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	roles := manual.Read(t, "production.md", "Roles")
	s := newEmptyShop(t, options{})
	s.psql(adminRole, roles.Block("create role walpost_relay")+roles.Block("noreplication"))
	flags := " --print"
	if s.server.Major() < 17 {
		flags += " " + roles.Inline("--failover")
	}
	s.psql(adminRole, s.sh(ownerRole, roles.Line("walpost init")+flags))
	const dump = `pg_dump "$WALPOST_DSN" --file shop.sql`
	s.shExit(1, ownerRole, dump)
	s.psql(adminRole, manual.Read(t, "reference/database.md", "Backups").Block("grant usage"))
	s.sh(ownerRole, dump)

	s.createOrders()
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.open()
	s.finish(outcome{})
}

func TestSecondServiceInDatabase(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	roles := manual.Read(t, "production.md", "Roles")
	page := manual.Read(t, "reference/database.md", "Several services in one database")
	s := newShop(t, options{})
	s.psql(adminRole, `create role billing_app login; create schema billing authorization billing_app`)
	s.psql(adminRole, manual.Fill(t, roles.Block("create role walpost_relay"), "walpost_relay", "billing_relay"))
	s.psql(adminRole, page.Inline("grant billing_app"))
	s.sh(ownerRole, page.Block("walpost init"))
	s.psql(adminRole, roles.Block("noreplication")+`revoke billing_app from shop_owner`)

	invoices := s.prefix + "invoice"
	testkit.CreateTopic(t, s.kafka.Addr(), invoices, 1)
	const flags = " --slot billing --publication billing --table billing.outbox"
	s.startRelayWith("billing_relay", "walpost run --admin-listen 127.0.0.1:0"+flags)
	s.awaitReady()
	s.psql("billing_app", `
		insert into billing.outbox (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'invoice', '1', 'Issued', '{}', now())`)
	testkit.Await(t, "the second service's event", func() bool { return topic.Has(t.Context(), s.kafka.Addr(), invoices, 1) })
	s.sh("billing_relay", "walpost status --admin-listen "+s.relay.Admin()+flags)
	if got := s.psql(ownerRole, page.Inline("select slot")+" order by 1"); got != "billing\nwalpost" {
		t.Errorf("the schema's slots are %q", got)
	}
	s.finish(outcome{})
}
