package recipes

import (
	"strings"
	"testing"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestAddTenant also renames a column of the new table, and follows the fix for table_unfit.
func TestAddTenant(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "configuration.md", "Tables created later")
	s := newEmptyShop(t, options{env: map[string]string{
		"WALPOST_TABLE": "tenant_1.outbox",
		"WALPOST_TOPIC": "",
	}})
	s.psql(ownerRole, `create schema tenant_1; create schema tenant_42`)
	s.install()
	s.createOrders()
	s.sh(ownerRole, "walpost require-event orders --remove") // guards do not support patterns
	delete(s.env, "WALPOST_TABLE")
	s.writeFile("walpost.yaml", page.Block("tenant_*.outbox"))
	s.topic = "tenant_42.order"
	s.consumer.options.Topics = []string{"tenant_1.order", s.topic}
	for _, name := range s.consumer.options.Topics {
		testkit.CreateTopic(t, s.kafka.Addr(), name, 1)
	}
	s.app.insertSQL = manual.Fill(t, insertEventSQL, "outbox_events", "tenant_1.outbox")
	s.open()

	s.psql(ownerRole, page.Block("create table tenant_42"))
	s.sh(relayRole, "walpost check")
	s.app.stop()
	s.awaitEffects()
	s.psql(ownerRole, `alter table tenant_42.outbox rename payload to body`)
	s.app.insertSQL = manual.Fill(t, insertEventSQL, "outbox_events", "tenant_42.outbox", "payload", "body")
	s.app.write("unfit", `{}`)
	awaitReason(s, "table_unfit")
	s.psql(ownerRole, `alter table tenant_42.outbox rename body to payload`)
	retryQuarantined(s, "table_unfit")

	s.app.insertSQL = manual.Fill(t, insertEventSQL, "outbox_events", "tenant_42.outbox")
	s.app.start()
	s.finish(outcome{})
	s.wantRefused(insufficientPrivilege, writerRole, `insert into tenant_42.outbox (created_at) values (now())`)
	s.wantRefused(pgerrcode.RestrictViolation, ownerRole, `update tenant_42.outbox set payload = '1'`)
	s.wantRefused(pgerrcode.RestrictViolation, ownerRole, `truncate tenant_42.outbox`)
}

func TestRowsBeforeInit(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for _, snapshot := range []string{"initial", "none"} {
		t.Run(snapshot, func(t *testing.T) {
			t.Parallel()
			s := newEmptyShop(t, options{})
			s.createOutboxWithLibrary()
			s.writeExpired("order", "older")
			s.install()
			s.createOrders()
			testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
			s.consumer.start()
			s.app.start()
			s.app.awaitWrites()

			page := manual.Read(t, "configuration.md", "Rows that exist before `init`")
			s.startRelayWith(relayRole, page.Line("--snapshot "+snapshot))
			s.awaitStatus(0)
			s.stopWithBacklog()
			s.startRelay()
			s.finish(outcome{})
			published := query[bool](s, consumerRole, `select exists (select from effects where order_id = 'older')`)
			if published != (snapshot == "initial") {
				t.Errorf("the older row was published: %t", published)
			}
		})
	}
}

func TestRenameMappedColumn(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	names := manual.Read(t, "configuration.md", "The table").Inline("payload: [")
	s.writeFile("walpost.yaml", "postgres: {tables: [{name: outbox_events, columns: {"+names+"}}]}")
	s.stopWithBacklog()
	s.app.stop()
	s.psql(ownerRole, `alter table outbox_events rename payload to body`)
	s.app.insertSQL = manual.Fill(t, insertEventSQL, "payload", "body")
	s.app.start()
	s.startRelay()
	s.finish(outcome{})
	s.wantTopicInOrder()
}

// TestChangeCheckedColumn changes a type under writers whose connections have planned the trigger's checks.
func TestChangeCheckedColumn(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{initFlags: "--checks trigger"})
	discardPlans := manual.Read(t, "reference/outbox-checks.md", "What differs with the trigger").Inline("alter function")
	s.psql(ownerRole, "begin; alter table outbox_events alter event_type type varchar(200);"+discardPlans+"; commit")
	s.finish(outcome{})
}

// TestRaiseSizeLimit raises the table's limit before the relay's, and so also needs the fix for row_too_large.
func TestRaiseSizeLimit(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	s.psql(ownerRole, manual.Read(t, "configuration.md", "Size and memory").Block("payload_check"))
	s.allowOversized()
	s.awaitQuarantineNumber(s.app.write("large", `"`+strings.Repeat("x", 14<<20)+`"`))
	s.restartRelayWith("WALPOST_MAX_EVENT_BYTES", "25MiB")
	retryQuarantined(s, "row_too_large")
	s.finish(outcome{})
}
