package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
	"github.com/walpost/walpost/sink"
)

// TestOversizedMessages checks that a connector's logical messages that are too large for Kafka or for the relay are
// quarantined, block nothing, and can be retried or excluded. One that exceeds the quarantine's share is reported without its content.
func TestOversizedMessages(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("message"), Partitions: 1})
	keys := with("topic.prefix", o.prefix, "key.converter", connectJSON, "value.converter", connectJSON)
	connector, worker := o.connectorFiles(keys)
	o.withFiles(0, connector, worker, "init")
	limits := []string{"--max-event-bytes", "4MiB", "--quarantine-max-bytes", "200MiB"}
	emit := func(prefix string, size int) {
		o.exec(`select pg_logical_emit_message(true, $1, repeat('x', $2))`, prefix, size)
	}
	const forKafka, forRelay, forShare = 1_500_000, 5_000_000, 25_000_000

	r := o.runDebezium(connector, worker, limits...)
	for _, size := range []int{forKafka, forRelay, forShare, 1} {
		emit("orders", size)
	}
	o.awaitCount("message", 1)
	o.awaitConfirmed()
	if n := o.quarantined("refused"); n != 3 {
		t.Fatalf("%d messages are quarantined, want 3", n)
	}
	const withoutContent = `select id::text from walpost.quarantine q where is_row
		and not exists (select from walpost.quarantine_part p where (p.commit_lsn, p.ordinal) = (q.commit_lsn, q.ordinal))`
	beyondShare := query[string](o, withoutContent)
	if said := o.withFiles(3, connector, worker, "status"); !strings.Contains(said, "message.prefix.exclude.list") {
		t.Errorf("status does not say how to exclude a prefix: %s", said)
	}
	emit("tool", forKafka)
	o.awaitQuarantined("refused", 4)
	r.stop()

	id := query[string](o, `select max(id)::text from walpost.quarantine`)
	if said := o.withFiles(0, connector, worker, "quarantine", "show", id); !strings.Contains(said, "tool") {
		t.Errorf("the entry does not show its prefix: %.2000s", said)
	}
	keys["message.prefix.exclude.list"] = "tool"
	connector, worker = o.connectorFiles(keys)
	r = o.runDebezium(connector, worker, "--max-event-bytes", "32MiB")
	o.withFiles(3, connector, worker, "quarantine", "retry", beyondShare)
	if reason := query[string](o, `select reason from walpost.quarantine where id::text = $1`, beyondShare); reason != sink.RowTooLarge {
		t.Errorf("after a retry, the message without content has the reason %s", reason)
	}
	o.withFiles(0, connector, worker, "quarantine", "discard", beyondShare, "--reason", "written again")
	o.withFiles(0, connector, worker, "quarantine", "discard", id, "--reason", "another tool's")
	emit("tool", forShare)
	emit("orders", 1) // the restart must not block the prefix
	o.awaitCount("message", 2)

	alterTopic(t, o.brokers, o.topic("message"), "max.message.bytes", "20000000")
	o.retryAll()
	r.stop()
	if records, parts := len(o.read("message")), query[int](o, `select count(*) from walpost.quarantine_part`); records != 4 || parts > 0 {
		t.Errorf("%d messages and %d stored parts, want 4 and none", records, parts)
	}
}

// TestOversizedMessagesBeyondTheShare checks that each oversized message gets an entry although the tenth is full.
func TestOversizedMessagesBeyondTheShare(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("message"), Partitions: 1})
	connector, worker := o.connectorFiles(with("topic.prefix", o.prefix, "key.converter", connectJSON, "value.converter", connectJSON))
	o.withFiles(0, connector, worker, "init")
	r := o.runDebezium(connector, worker, "--max-event-bytes", "4MiB", "--quarantine-max-events", "10")
	const forKafka, forRelay = 1_500_000, 5_000_000
	for i, size := range []int{forKafka, forKafka, forRelay} {
		o.exec(`select pg_logical_emit_message(true, 'orders', repeat('x', $1))`, size)
		o.awaitQuarantined("refused", i+1)
	}
	o.exec(`select pg_logical_emit_message(true, 'orders', 'x')`)
	o.awaitCount("message", 1)
	r.stop()
}

// TestQuarantineFullOfMessages follows the next step for a quarantine that another tool's messages have filled.
func TestQuarantineFullOfMessages(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	keys := with("topic.prefix", o.prefix, "key.converter", connectJSON, "value.converter", connectJSON)
	connector, worker := o.connectorFiles(keys)
	o.withFiles(0, connector, worker, "init")
	flags := []string{"--quarantine-max-events", "5", "--quarantine-topic-missing-after", "1s"}
	r := o.runDebezium(connector, worker, flags...)
	r.awaitReady()
	o.debeziumRows(1, 1, 1) // a topic is quarantined only while another one works
	o.awaitCount("order", 1)
	emit := func() { o.exec(`select pg_logical_emit_message(true, 'tool', 'x') from generate_series(1, 5)`) }
	emit()
	o.awaitQuarantined("topic", 5)
	emit()
	r.awaitReason(health.QuarantineFails.String())
	discard := "--in-topic " + o.topic("message") + " --reason WHY"
	r.Await("the next step names the setting and the topic", func() bool {
		s, err := r.Status(t.Context())
		if err != nil || s.Unready() == nil {
			return false
		}
		next := s.Unready().Next.String()
		return strings.Contains(next, "message.prefix.exclude.list") && strings.Contains(next, discard)
	})
	r.kill()

	keys["message.prefix.exclude.list"] = "tool"
	connector, worker = o.connectorFiles(keys)
	r = o.runDebezium(connector, worker, flags...)
	r.awaitReady()
	o.withFiles(0, connector, worker, append([]string{"quarantine", "discard"}, strings.Fields(discard)...)...)
	o.awaitQuarantined("topic", 0)
	o.awaitConfirmed()
	r.stop()
}

// TestOversizedPrefix checks that a message with an oversized prefix is quarantined, and that a retry publishes it whole.
func TestOversizedPrefix(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("message"), Partitions: 1})
	connector, worker := o.connectorFiles(with("topic.prefix", o.prefix, "key.converter", connectJSON, "value.converter", connectJSON))
	o.withFiles(0, connector, worker, "init")
	r := o.runDebezium(connector, worker)
	prefix := strings.Repeat("p", 100_000)
	o.exec(`select pg_logical_emit_message(true, $1, 'x'), pg_logical_emit_message(true, 'orders', 'x')`, prefix)
	o.awaitCount("message", 1)
	o.awaitQuarantined("refused", 1)
	if reason := query[string](o, `select reason from walpost.quarantine`); reason != sink.RowTooLarge {
		t.Errorf("the message has the reason %s", reason)
	}
	o.withFiles(0, connector, worker, "quarantine", "retry", query[string](o, `select id::text from walpost.quarantine`))
	o.awaitCount("message", 2)
	r.stop()
	if key := o.read("message")[1].Key; !strings.Contains(string(key), prefix) {
		t.Errorf("the key has only %d bytes", len(key))
	}
}

// TestOversizedMessageWithoutQuarantine checks that a relay without walpost's tables stalls at a message that is too
// large for it, and continues once the prefix is excluded.
func TestOversizedMessageWithoutQuarantine(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("message"), Partitions: 1})
	keys := with("topic.prefix", o.prefix, "key.converter", connectJSON, "value.converter", connectJSON, "snapshot.mode", "no_data")
	connector, worker := o.connectorFiles(keys)
	o.withFiles(0, connector, worker, "init", "--checkpoint=false")
	flags := []string{"--max-event-bytes", "4MiB", "--snapshot", "none"}
	r := o.runDebezium(connector, worker, flags...)
	r.awaitReady()
	o.exec(`select pg_logical_emit_message(true, 'tool', repeat('x', 5000000))`)
	o.exec(`select pg_logical_emit_message(true, 'orders', 'x')`)
	r.awaitReason(health.Poison.String())
	r.kill()

	keys["message.prefix.exclude.list"] = "tool"
	connector, worker = o.connectorFiles(keys)
	r = o.runDebezium(connector, worker, flags...)
	o.awaitCount("message", 1)
	o.awaitConfirmed()
	r.stop()
}
