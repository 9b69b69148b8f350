package e2e

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/command/comparecmd"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// testCompare shows that "debezium compare" and the takeover's plan need READ on the topic, and no other ACL.
func testCompare(t *testing.T, cluster *kafkaserver.Cluster, login []string) {
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	o.table = "public.out"
	o.debeziumTable("out", "json")
	o.debeziumTable("other", "json")
	o.must("init")
	name := o.createTopic("order")
	o.debeziumRows(1, 20, 3)
	o.publishAs("order", 1, 20)
	expect := func(command string, keys map[string]string, wantCode int, want string) {
		t.Helper()
		connector, worker := o.connectorFiles(keys)
		flags := []string{connector, "--worker", worker, "--brokers", cluster.SASLAddr()[0], "--debezium-context-headers=false"}
		stdout, stderr, code := o.runPlain(slices.Concat([]string{"debezium"}, strings.Fields(command), flags, login)...)
		t.Log(stdout, stderr)
		if code != wantCode || !strings.Contains(stdout+stderr, want) {
			t.Errorf("%s with %v: exit code %d, want %d and %q", command, keys, code, wantCode, want)
		}
	}
	for _, operation := range []kafka.ACLOperationType{kafka.ACLOperationTypeDescribe, kafka.ACLOperationTypeRead} {
		expect("compare --events 20", nil, 1, "grant READ")
		allow(t, cluster, "User:"+kafkaserver.User, name, operation)
	}
	testkit.Await(t, "the ACL to take effect", func() bool {
		connector, worker := o.connectorFiles(nil)
		args := []string{"debezium", "compare", connector, "--worker", worker, "--brokers", cluster.SASLAddr()[0], "--events", "1"}
		_, _, code := o.runPlain(append(args, login...)...)
		return code != 1
	})
	expect("compare --events 20", nil, 0, "20 of 20 records equal")
	expect("takeover --plan", with("transforms.outbox.table.field.event.key", "type"), 0, "key: 20 events")
	expect("compare --wait 5s", with("table.include.list", "public.other"), 3, "dropped: 20 events")
	withoutID := with("transforms", "outbox,d", "transforms.d.type", "org.apache.kafka.connect.transforms.DropHeaders", "transforms.d.headers", "id")
	expect("compare --events 20", withoutID, 3, "header id: 20 events")
	o.debeziumRows(21, 5, 3)
	expect("takeover --plan", nil, 0, "5 events pending")
}

// TestCompareBesideOtherTables has a publication of all tables, with a locked one and another connector's outbox.
func TestCompareBesideOtherTables(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	other := *o
	other.table = "public.other"
	o.debeziumTable("other", "json")
	o.exec(`create table locked (id serial); create publication ` + o.slot + ` for all tables`)
	o.exec(`create publication ` + o.slot + `_other for table other`)
	o.exec(`select pg_create_logical_replication_slot($1 || suffix, 'pgoutput') from unnest(array['', '_other']) suffix`, o.slot)
	o.exec(`insert into locked default values`)
	for _, each := range []*outbox{&other, o} {
		each.debeziumRows(1, 20, 3)
		each.publishAs("order", 1, 20)
	}
	testkit.ExecOn(t, testkit.Connect(t, o.dsn), `begin; lock table locked`)
	connector, worker := o.connectorFiles(nil)
	compare := func(wantCode int) (got comparecmd.Result) {
		t.Helper()
		stdout, stderr, code := o.runPlain("debezium", "compare", "--debezium", connector, "--worker", worker,
			"--debezium-context-headers=false", "--events", "20", "-o", "json")
		if err := json.Unmarshal([]byte(stdout), &got); err != nil || code != wantCode || got.Equal != 20 {
			t.Fatalf("want 20 equal records and exit code %d, got %d: %s%s", wantCode, code, stdout, stderr)
		}
		return got
	}
	if got := compare(3); len(got.Differences) != 1 || got.Differences[0].Kind != "dropped" {
		t.Errorf("while the other slot is idle: got %+v", got)
	}
	other.slot += "_other"
	defer other.holdSlot()()
	if got := compare(0); len(got.Notes) != 1 || got.Notes[0].Kind != "unselected" {
		t.Errorf("while a connector reads the other slot: got %+v", got)
	}
}
