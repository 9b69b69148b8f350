package recipes

import (
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// allTablesConnector is a connector with Debezium's default publication, which has all tables.
const allTablesConnector = `
name=shop
connector.class=io.debezium.connector.postgresql.PostgresConnector
plugin.name=pgoutput
topic.prefix=shop
snapshot.mode=no_data
table.include.list=public.outbox_events
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
transforms.outbox.table.field.event.id=event_id
transforms.outbox.table.field.event.key=aggregate_id
transforms.outbox.table.fields.additional.placement=aggregate_version:header
transforms.outbox.route.by.field=aggregate_type
transforms.outbox.route.topic.replacement=outbox.event.${routedByValue}
`

func TestNarrowPublication(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "large-transactions.md", "Narrowing a publication")
	s := newEmptyShop(t, options{env: map[string]string{"WALPOST_TOPIC": ""}})
	s.createOutboxWithLibrary()
	s.createOrders()
	s.writeFile("connector.properties", allTablesConnector)
	s.env["WALPOST_DEBEZIUM"] = "connector.properties"
	s.psql(adminRole, `create publication dbz_publication for all tables`)
	s.installWithoutTable()
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.open()

	s.psql(ownerRole, page.Step(1).Block("create publication"))
	s.app.awaitWrites()
	s.sh(relayRole, page.Step(2).Inline("drain"))
	s.stopWithBacklog()
	s.startRelayWith(relayRole, "walpost run "+page.Step(3).Inline("--publication"))
	s.env["WALPOST_PUBLICATION"] = "outbox_only"
	s.finish(outcome{})
	s.wantTopicInOrder()
}

// TestStreamingBugs reproduces the two bugs. It fails once PostgreSQL has fixed one, which outdates the page.
func TestStreamingBugs(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	const page = "../internal/pg/streaming/bugs.md"
	for _, bug := range []struct {
		heading     string
		readsFirst  bool
		wrongOutput string // as "cat -v" prints it
	}{
		{"A subtransaction's abort is not sent", true, "rolled back"},
		{"The catalog is outdated after an aborted subtransaction", false, "N^@^At^@^@^@^Eevent"},
	} {
		t.Run(bug.heading, func(t *testing.T) {
			t.Parallel()
			s := newEmptyShop(t, options{})
			setup := manual.Read(t, page, "Two PostgreSQL bugs in streaming")
			s.psql(adminRole, setup.Block("create table"))
			s.env["DSN"] = s.dsn(adminRole)
			otherSession := regexp.MustCompile(`-- in another session.*: (.*)`)
			sql := otherSession.ReplaceAllString(manual.Read(t, page, bug.heading).Block("begin;"), `\! psql "$$DSN" -c "$1"`)
			if !bug.readsFirst {
				s.psql(adminRole, sql)
			}
			var stream testkit.Output
			reader, err := proc.Start(proc.Spec{
				Path:        "bash",
				Args:        []string{"-c", setup.Block("pg_recvlogical")},
				Env:         s.environment(adminRole),
				Stdout:      &stream,
				User:        proc.Self(),
				DeathSignal: syscall.SIGKILL,
			})
			must.OK(t, err)
			t.Cleanup(func() {
				must.OK(t, syscall.Kill(-reader.PID(), syscall.SIGKILL))
				<-reader.Done()
			})
			if bug.readsFirst {
				s.awaitTrue(adminRole, `select active from pg_replication_slots`)
				s.psql(adminRole, sql)
			}
			testkit.Await(t, "Stream Commit", func() bool { return strings.Contains(stream.String(), "\nc^@") })
			aborted := strings.Contains(stream.String(), "\nA^@")
			if !strings.Contains(stream.String(), bug.wrongOutput) || bug.readsFirst && aborted {
				t.Errorf("the stream does not show the bug:\n%s", &stream)
			}
		})
	}
}
