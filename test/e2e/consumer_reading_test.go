package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	service "github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/test/reading"
)

// wantConsumable checks that consumers in Go and in SQL accept the topic's records, and read them alike.
func wantConsumable(t *testing.T, o *outbox, suffix string) {
	t.Helper()
	_, err := service.Migrate(t.Context(), o.db, service.MigrateOptions{SchemaOptions: service.SchemaOptions{Parts: service.Consumption}})
	must.OK(t, err)
	for _, r := range o.read(suffix) {
		var names []string
		var values [][]byte
		for _, h := range r.Headers {
			names = append(names, h.Key)
			values = append(values, h.Value)
		}
		if !reading.Compare(t, o.db, r.Topic, r.Key, r.Value, names, values) {
			t.Errorf("consumers refuse the record with the headers %q", names)
		}
	}
}

// TestVerifyConsumerWithAnyID checks that verify derives the same UUID from a numeric id as receive_record does.
func TestVerifyConsumerWithAnyID(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.singleTopic("order")
	o.exec(`alter table ` + o.table + ` alter event_id drop default, alter event_id type bigint using 0`)
	r := o.start()
	o.exec(`insert into ` + o.table + ` (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at, tenant_id)
		values (17, 'order', '42', 1, 'Created', '{}', now(), 'north')`)
	o.awaitCount("order", 1)
	r.stop()
	wantConsumable(t, o, "order")

	flags := []string{"consumer", "--name", "billing", "--in-topic", o.topic("order"), "--any-id"}
	if v := o.verify(3, flags...); v.Counts["unprocessed"] != 1 {
		t.Errorf("before the delivery: %s", v.Text)
	}
	o.exec(`select receive_record('billing', 'outbox.event.order', 0, 0, '42', '{}', '{id}', '{17}', now(), any_id => true)`)
	o.verify(0, flags...)
}
