package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestTakeoverOfDeletedRows checks that a takeover repeats Debezium's unconfirmed events only if their ids can recur, and
// that its plan says so.
func TestTakeoverOfDeletedRows(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	const published, rows = 600, 1000
	for name, test := range map[string]struct {
		alter   string
		key     string
		repeats int
	}{
		"a random id":                {alter: "alter id set default md5(random()::text)::uuid", key: "aggregateid"},
		"a random id that is a key":  {alter: "add created_at timestamptz default now()", key: "id"},
		"any other id that is a key": {alter: "alter id set default md5(random()::text)::uuid", key: "id", repeats: published},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
			o.exec("alter table out " + test.alter)
			o.createTopic("order")
			o.debeziumRows(1, rows, 97)
			o.exec("update out set aggregateid = " + test.key) // publishAs takes the key from that column
			o.publishAs("order", 1, published)
			o.exec("delete from out")
			testkit.Await(t, "the statistics to show the deletion", func() bool {
				return query[bool](o, `select pg_stat_force_next_flush()::text = '' and pg_stat_get_tuples_deleted('out'::regclass) > 0`)
			})
			connector, worker := o.connectorFiles(map[string]string{"transforms.outbox.table.field.event.key": test.key})
			plan, _, _ := o.runPlain("debezium", "takeover", connector, "--worker", worker, "--plan")
			if warns := strings.Contains(plan, "can repeat"); warns != (test.repeats > 0) {
				t.Errorf("the plan warns of repeats: %t\n%s", warns, plan)
			}
			r := o.takeover(connector, worker, "--settle", "0s")
			r.awaitStream()
			o.awaitConfirmed()
			r.stop()
			if repeats := len(o.read("order")) - rows; repeats != test.repeats {
				t.Errorf("%d repeats, want %d", repeats, test.repeats)
			}
		})
	}
}
