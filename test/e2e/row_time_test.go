package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// wantRowTimes compares the header walpost-row-time of a topic's records, by key. An empty text means no header.
func (o *outbox) wantRowTimes(aggregateType string, want map[string]string) {
	o.t.Helper()
	records := o.read(aggregateType)
	if len(records) != len(want) {
		o.t.Errorf("got %d records of type %s, want %d", len(records), aggregateType, len(want))
	}
	for _, r := range records {
		if got, _ := r.Header("walpost-row-time"); string(got) != want[string(r.Key)] {
			o.t.Errorf("key %s has the row time %q, want %q", r.Key, got, want[string(r.Key)])
		}
	}
}

func (o *outbox) insertWrittenAt(aggregateType, key, when string) {
	o.t.Helper()
	o.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		values (gen_random_uuid(), $1, $2, 'Created', '{}', $3::text::timestamptz, $3::text::timestamptz)`, aggregateType, key, when)
}

func TestBackfillAddsRowTime(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	t.Run("deduplication and verify ignore it", func(t *testing.T) {
		t.Parallel()
		o := newOutbox(t, 0)
		o.createTopic("order")
		r := o.start()
		o.insertWrittenAt("order", "streamed", "2020-02-03 04:05:06.789+01")
		r.awaitPublished(1)
		o.awaitConfirmed()
		r.stop()
		o.dropSlot()
		o.insertWrittenAt("order", "old", "2020-02-03 04:05:06.789+01")
		o.insertWrittenAt("order", "young", "now")
		o.must("recover", "--offline", "--from", "all")
		o.wantRowTimes("order", map[string]string{"streamed": "", "old": "2020-02-03T03:05:06.789Z", "young": ""})
		o.must("verify", "--from", "2020-01-01T00:00:00Z")
	})
	t.Run("a quarantined row keeps it", func(t *testing.T) {
		t.Parallel()
		o := newOutbox(t, 0)
		o.publishTen().stop()
		o.createTopic("invoice")
		o.dropSlot()
		o.insertWrittenAt("invoice", "old", "2020-02-03 04:05:06+00")
		o.says(3, "", "recover", "--offline", "--topics-allow", o.topic("order"))
		o.awaitQuarantined("refused", 1)
		r := o.start()
		o.retryAll()
		o.awaitCount("invoice", 1)
		r.stop()
		o.wantRowTimes("invoice", map[string]string{"old": "2020-02-03T04:05:06Z"})
	})
	t.Run("a connector converts it", func(t *testing.T) {
		t.Parallel()
		o := connectorOutbox(t, 0)
		o.exec(`alter table out add column created_at timestamp not null default now()`)
		connector, worker := o.connectorFiles(map[string]string{
			"header.converter": "org.apache.kafka.connect.json.JsonConverter", "header.converter.schemas.enable": "false",
		})
		const zone = "--retention-time-zone=Europe/Berlin"
		r := o.runDebezium(connector, worker, zone)
		r.awaitReady()
		o.exec(`insert into out (aggregatetype, aggregateid, type, payload, created_at) values ('order', 'old', 'Created', '{}', '2020-07-03 04:05:06')`)
		o.awaitCount("order", 1)
		o.awaitConfirmed()
		r.stop()
		o.makeAnew("order")
		r = o.runDebezium(connector, worker, zone)
		o.wantGap(r, "kafka_lost")
		o.must("recover", "--wait", "1m")
		r.stop()
		o.wantRowTimes("order", map[string]string{"old": `"2020-07-03T02:05:06Z"`})
	})
}
