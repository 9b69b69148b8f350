package recipes

import (
	"cmp"
	"fmt"
	"maps"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/relaytest"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// role is a PostgreSQL role that commands run as.
type role string

const (
	adminRole    role = pgserver.Superuser
	ownerRole    role = "shop_owner"
	relayRole    role = "walpost_relay"
	writerRole   role = "shop_app"
	consumerRole role = "consumer" // stands for the connection to the consumer's database
)

// topicPartitions is the number of partitions of the shop's topic.
const topicPartitions = 2

// options are a shop's differences from docs/production.md.
type options struct {
	polling     bool                 // the source is a cursor, and no role has REPLICATION
	unversioned bool                 // events have no aggregate_version
	env         map[string]string    // variables of the relay and all commands; an empty value unsets one
	initFlags   string               // further flags of the first "walpost init"
	postgres    pgserver.Options     // of the shop's server
	kafka       *kafkaserver.Cluster // by default the shared broker
	consumer    string               // the consumer's name, by default billing
	consumerDSN string               // by default a new database on another server
}

// shop is a running installation. Its slot and its publication have the default name, walpost.
type shop struct {
	t       *testing.T
	options options

	server   *pgserver.Server // private, so a test may stop it; see also moveTo
	database string
	kafka    *kafkaserver.Cluster
	prefix   string            // of the topics, in place of "outbox.event."
	topic    string            // in place of "outbox.event.order"
	env      map[string]string // the configuration of later commands and relays
	dir      string            // their working directory

	relay    *relaytest.Relay // the one that was started last
	app      *application
	consumer *consumer
}

// newShop installs walpost, starts everything, and returns when events have had their effects.
func newShop(t *testing.T, o options) *shop {
	t.Helper()
	s := newEmptyShop(t, o)
	s.install()
	s.createOrders()
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.open()
	return s
}

// newEmptyShop returns a shop that has only its servers, its database, and the roles of the owner and the writers.
func newEmptyShop(t *testing.T, o options) *shop {
	t.Helper()
	testkit.NeedServers(t)
	testkit.DependOn(t, "../..")
	o.postgres.FsyncOff = true
	o.postgres.FreshIdentity = true // shops share a broker, and must not look like clones
	o.consumer = cmp.Or(o.consumer, "billing")
	if o.kafka == nil {
		o.kafka = testkit.Kafka(t)
	}
	if o.consumerDSN == "" {
		o.consumerDSN = testkit.Postgres(t, 0).NewDB(t)
	}
	adminPort, err := proc.ReservePort()
	must.OK(t, err)
	t.Cleanup(adminPort.Release)

	prefix := testkit.Unique("outbox") + ".event."
	s := &shop{
		t:        t,
		options:  o,
		server:   testkit.PrivatePostgres(t, o.postgres),
		database: "shop",
		kafka:    o.kafka,
		prefix:   prefix,
		topic:    prefix + "order",
		dir:      t.TempDir(),
		env: map[string]string{
			"WALPOST_BROKERS":                        o.kafka.Addr()[0],
			"WALPOST_TOPIC":                          prefix + "<aggregate_type>",
			"WALPOST_TOPICS_ON_CHANGE":               "refuse",
			"WALPOST_RETENTION_PUBLISHED":            "72h",
			"WALPOST_RETENTION_ONLY_WALPOST_DELETES": "true",
			"WALPOST_POLL_INTERVAL":                  "2s",
			"WALPOST_ADMIN_LISTEN":                   fmt.Sprintf("127.0.0.1:%d", adminPort.Number),
		},
	}
	if o.polling {
		s.env["WALPOST_SOURCE"] = "poll"
	}
	maps.Copy(s.env, o.env)
	s.linkPrograms()
	testkit.Exec(t, s.server.DSN("postgres"),
		`create role shop_owner login`,
		`create role shop_app login`,
		`create database shop owner shop_owner`+s.server.CopyStrategy())
	s.app = newApplication(s)
	s.consumer = newConsumer(s)
	return s
}

// install follows the three steps that create the relay's role and the outbox.
func (s *shop) install() {
	s.t.Helper()
	page := manual.Read(s.t, "production.md", "Roles")
	s.psql(adminRole, page.Block("create role walpost_relay"))
	if s.options.polling {
		s.psql(adminRole, `alter role walpost_relay noreplication; alter role shop_owner noreplication`)
	}
	s.sh(ownerRole, page.Line("walpost init")+" "+s.options.initFlags)
	s.psql(adminRole, page.Block("noreplication"))
}

// createOrders creates the application's table and its guard.
func (s *shop) createOrders() {
	s.t.Helper()
	s.psql(ownerRole, `
		create table orders (id text primary key, status text not null, total bigint not null, version bigint not null);
		grant select, insert, update, delete on orders to shop_app`)
	s.sh(ownerRole, "walpost require-event orders --columns status,total")
}

// open starts the relay, the consumer and the writers, and waits for the first effects.
func (s *shop) open() {
	s.t.Helper()
	s.startRelay()
	s.consumer.start()
	s.awaitReady()
	s.app.start()
	s.awaitFlow()
}

// dsn returns the connection string of a role.
func (s *shop) dsn(as role) string {
	if as == consumerRole {
		return s.consumer.dsn
	}
	return s.server.DSNAs(s.database, string(as), "")
}

// moveTo directs the writers, and later commands and relays, to another server or database.
func (s *shop) moveTo(server *pgserver.Server, database string) {
	s.app.stop()
	s.server = server
	s.database = database
	s.app.start()
}
