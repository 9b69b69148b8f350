package e2e

import (
	"strings"
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// followedBy in internal/relay names, for each reason, the test that follows its hint. These are the ones that belong nowhere else.

// TestAnotherProgramHasTheSlot: the operator stops that program, and the relay takes the slot.
func TestAnotherProgramHasTheSlot(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	program, err := pgconn.Connect(t.Context(), o.withParam("replication", "database").withParam("application_name", "stranger").dsn)
	must.OK(t, err)
	defer func() { _ = program.Close(t.Context()) }()
	must.OK(t, pglogrepl.StartReplication(t.Context(), program, o.slot, 0, pglogrepl.StartReplicationOptions{
		PluginArgs: []string{"proto_version '1'", "publication_names '" + o.slot + "'"},
	}))
	o.insertMany("order", 1, 5, 1)
	r := o.start()
	if s := r.awaitReason("another_program"); !strings.Contains(value(s.Detail), "stranger") || !strings.Contains(value(s.Hint), "stop") {
		t.Errorf("detail %q, hint %q", value(s.Detail), value(s.Hint))
	}
	must.OK(t, program.Close(t.Context()))
	r.awaitPublished(5)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 5)
}

// TestKafkaComesLate: no broker answers at the start. Events flow when one does.
func TestKafkaComesLate(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	o.insertMany("order", 1, 5, 1)
	line := stalledKafka(t)
	r := o.viaBrokers(line.Addr()).start()
	s := r.await("a reason that names Kafka", func(s admin.Status) bool {
		return value(s.Reason) == "kafka_connecting" || value(s.Reason) == "kafka_unreachable"
	})
	if !strings.Contains(value(s.Hint), "broker") {
		t.Errorf("hint %q", value(s.Hint))
	}
	line.Resume()
	r.awaitPublished(5)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 5)
}
