package hostile

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// connector makes the relay run a Debezium connector with these keys. Its outbox is the table out.
func (r *rig) connector(more map[string]string) {
	r.t.Helper()
	r.exec(`create table out (id uuid primary key default gen_random_uuid(), aggregatetype text not null default 'order', aggregateid text not null, type text not null default 'x', payload json)`)
	r.exec(`drop publication ` + r.name)
	r.exec(`create publication ` + r.name + ` for table out with (publish = 'insert')`)
	keys := map[string]string{
		"name": "outbox", "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "topic.prefix": "app", "plugin.name": "pgoutput",
		"database.hostname": "localhost", "database.user": "x", "database.dbname": "x", "publication.autocreate.mode": "disabled", "snapshot.mode": "no_data",
		"table.include.list": "public.out", "transforms": "outbox", "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
		"transforms.outbox.route.topic.replacement": r.name + ".${routedByValue}",
		"key.converter":   "org.apache.kafka.connect.storage.StringConverter",
		"value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false",
	}
	maps.Copy(keys, more)
	connector, err := json.Marshal(keys)
	must.OK(r.t, err)
	r.file = filepath.Join(r.t.TempDir(), "connector.json")
	must.OK(r.t, os.WriteFile(r.file, connector, 0o600))
}

// TestExpandedPayloads: a connector that expands JSON takes a hundred times its size for some.
func TestExpandedPayloads(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	for _, from := range []string{"stream", "table"} {
		t.Run(from, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.connector(map[string]string{"transforms.outbox.table.expand.json.payload": "true"})
			r.topic("order", map[string]string{"max.message.bytes": "20000000"})
			if from == "stream" {
				r.start()
				r.said("gap backfilled") // the publication is new
			}
			const insert = `insert into out (aggregateid, payload) select $1, ('{"n": [' || string_agg('0', ',') || ']}')::json from generate_series(1, $2::int)`
			r.exec(insert, "a", 3)
			r.exec(insert, "b", 100_000)
			r.exec(insert, "hostile", 2_500_000)
			r.exec(insert, "c", 3)
			if from == "table" {
				r.start()
			}
			r.arrived("order", 3)
			if list := r.refused(1); list[0].Key != "hostile" || list[0].Reason != "row_too_large" {
				t.Errorf("in quarantine: %+v", list)
			}
			r.stop()
		})
	}
}

// TestDistinctMembers: an array of objects whose members all differ would expand quadratically.
func TestDistinctMembers(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.connector(map[string]string{"transforms.outbox.table.expand.json.payload": "true"})
	r.topic("order", nil)
	r.start()
	r.said("gap backfilled") // the publication is new
	r.exec(`insert into out (aggregateid, payload) select 'hostile', json_build_object('n', json_agg(json_build_object('k' || i, 1))) from generate_series(1, 60000) i`)
	r.exec(`insert into out (aggregateid, payload) values ('a', '{"n": 1}')`)
	r.arrived("order", 1)
	if list := r.refused(1); list[0].Key != "hostile" || list[0].Reason != "row_too_large" {
		t.Errorf("in quarantine: %+v", list)
	}
	r.stop()
}

// TestMessagesOfAnyRole: a role that may only connect sends logical messages that a connector cannot deliver: too large for
// the relay, and too large for Kafka. They are quarantined. The events pass, and so does a message that fits.
func TestMessagesOfAnyRole(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.connector(map[string]string{"topic.prefix": r.name})
	r.topic("order", nil)
	r.topic("message", map[string]string{"max.message.bytes": "2000"})
	r.start()
	const insert = `insert into out (aggregateid, payload) values ('a', '{}')`
	r.exec(insert)
	r.arrived("order", 1)
	stranger := testkit.Connect(t, r.login(""))
	for _, transactional := range []bool{true, false} {
		testkit.ExecOn(t, stranger, `select pg_logical_emit_message($1, 'large', repeat('x', 100000000))`, transactional)
		testkit.ExecOn(t, stranger, `select pg_logical_emit_message($1, 'refused ' || n, (select string_agg(md5(i::text), '') from generate_series(1, 500) i))
			from generate_series(1, 12) n`, transactional)
	}
	testkit.ExecOn(t, stranger, `select pg_logical_emit_message(true, 'fits', '\x00ff'::bytea)`)
	r.exec(insert)
	r.arrived("order", 2)
	if got := r.arrived("message", 1); len(got) != 1 || !strings.Contains(string(got[0].Key), "fits") {
		t.Errorf("%d messages, the first with key %q", len(got), got[0].Key)
	}
	r.stop()
	r.refused(24) // those that Kafka has refused; the others depend on the share
}
