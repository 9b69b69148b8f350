package recipes

import (
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestLocalSetUp follows the page's addresses through the ports and listeners of compose.yaml. TestCompose in
// package deploy runs the services' commands.
func TestLocalSetUp(t *testing.T) {
	t.Parallel()
	page := manual.Read(t, "recipes.md", "A local set-up for your service")
	command := strings.Fields(page.Block("up --build"))
	content, err := os.ReadFile("../../" + command[slices.Index(command, "-f")+1])
	must.OK(t, err)
	var compose struct {
		Services map[string]struct {
			Ports       []string
			Environment map[string]string
		}
	}
	must.OK(t, yaml.Unmarshal(content, &compose))

	postgres := compose.Services["postgres"]
	dsn, err := url.Parse(page.Inline("postgres://"))
	must.OK(t, err)
	if dsn.Hostname() != "127.0.0.1" || !slices.Equal(postgres.Ports, []string{dsn.Host + ":5432"}) {
		t.Errorf("PostgreSQL is published at %v, want only %s, on loopback", postgres.Ports, dsn.Host)
	}
	if dsn.User.String() != "postgres:"+postgres.Environment["POSTGRES_PASSWORD"] || dsn.Path != "/"+postgres.Environment["POSTGRES_DB"] {
		t.Errorf("%s does not match %v", dsn, postgres.Environment)
	}

	kafka := compose.Services["kafka"]
	broker := page.Inline("127.0.0.1:19092")
	_, port, _ := strings.Cut(broker, ":")
	if !slices.Equal(kafka.Ports, []string{broker + ":" + port}) {
		t.Errorf("Kafka is published at %v, want only %s", kafka.Ports, broker)
	}
	for variable, entry := range map[string]string{
		"KAFKA_LISTENERS":                      "HOST://:" + port,
		"KAFKA_ADVERTISED_LISTENERS":           "HOST://" + broker,
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "HOST:PLAINTEXT",
	} {
		if !slices.Contains(strings.Split(kafka.Environment[variable], ","), entry) {
			t.Errorf("%s lacks %s", variable, entry)
		}
	}
}

// TestLocalReset drops the schema under a running relay, and runs what the page's containers would.
func TestLocalReset(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "recipes.md", "A local set-up for your service")
	const compose = "docker compose -f deploy/compose.yaml "
	s := newEmptyShop(t, options{})
	s.env["WALPOST_TOPICS_CREATE"] = "true"
	publish := func(want int) {
		s.psql(adminRole, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			values (gen_random_uuid(), 'order', '42', 'OrderPlaced', '{}', now())`)
		testkit.Await(t, "the event", func() bool { return len(testkit.ReadAll(t, s.kafka.Addr(), s.topic)) == want })
	}
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, 1)
	s.sh(adminRole, "walpost init --create-table")
	s.startRelayWith(adminRole, "walpost run")
	publish(1)

	s.psql(adminRole, `drop schema public cascade; create schema public`)
	s.psql(adminRole, `create table outbox_events (event_id uuid primary key, aggregate_type text, aggregate_id text,
		event_type text, payload jsonb, occurred_at timestamptz)`)
	s.sh(adminRole, manual.Fill(t, page.Block("run --rm init"), compose+"run --rm init", "walpost init --create-table"))
	publish(2)
	testkit.Await(t, "the gap", func() bool { return s.try(adminRole, "walpost status").Code == 3 })
	s.sh(adminRole, manual.Fill(t, page.Block("--give-up"), compose+"exec walpost /", ""))
	s.awaitReady()
}

// TestRelayInCI runs jobs in a new database, and in copies of templates with and without a run of the relay.
func TestRelayInCI(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "recipes.md", "The relay in your service's CI")
	s := newEmptyShop(t, options{})
	s.env = map[string]string{"WALPOST_BROKERS": s.env["WALPOST_BROKERS"], "WALPOST_ADMIN_LISTEN": s.env["WALPOST_ADMIN_LISTEN"]}
	s.psql(adminRole, `alter role shop_owner replication`)
	const event = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'order', '42', 'OrderPlaced', '{}', now())`
	createDatabase := func(name, template string) {
		testkit.Exec(t, s.server.DSN("postgres"), "create database "+name+" owner shop_owner template "+template)
		s.database = name
	}
	runJob := func(template, initCommand string) {
		job := strings.ToLower(testkit.Unique("job"))
		createDatabase(job, template)
		s.env["JOB_ID"] = job
		variables := page.Step(1).Block("export")
		s.sh(ownerRole, variables+initCommand)
		for want := 1; want <= 2; want++ {
			s.psql(ownerRole, event)
			s.sh(ownerRole, variables+page.Step(3).Inline("walpost drain"))
			if records := testkit.ReadAll(t, s.kafka.Addr(), "ci."+job+".order"); len(records) != want {
				t.Fatalf("from %s: the topic has %d records, want %d", template, len(records), want)
			}
		}
		s.psql(ownerRole, event) // as a failed test leaves it
		s.sh(ownerRole, variables+page.Step(4).Block("slot drop"))
		if slots := s.psql(adminRole, `select slot_name from pg_replication_slots`); slots != "" {
			t.Fatalf("from %s: the slot %s remains", template, slots)
		}
	}
	create := page.Step(2).Inline("--create-table")
	runJob("template0", create)

	createDatabase("migrated", "template0")
	migrations := manual.Read(t, "recipes.md", "Migration tools and test databases")
	s.sh(ownerRole, migrations.Line("> outbox.sql"))
	s.psql(ownerRole, `\i outbox.sql`)
	runJob("migrated", create)

	createDatabase("initialized", "template0")
	s.sh(ownerRole, create+" && "+page.Step(4).Block("slot drop"))
	runJob("initialized", page.Step(2).Inline("--copy"))
}
