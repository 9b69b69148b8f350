package hostile

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

var topics = flag.Int("topics", 8000, "how many topics TestTopicsWithoutEnd invents")

// TestManyEventsForNoTopic: an application can name a topic that does not exist, and write more
// events for it than the relay has memory for. The events of others must not wait for them.
func TestManyEventsForNoTopic(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.topic("order", nil)
	r.start("--quarantine-topic-missing-after", "1s", "--in-flight-bytes", "1MiB")
	r.event("order", "a", 10)
	r.arrived("order", 1)
	r.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), 'nowhere', n::text, 'Created', jsonb_build_object('n', n, 'pad', repeat('x', 500)), now() from generate_series(1, 4000) n`)
	r.event("order", "b", 10)
	r.arrived("order", 2)
	r.stop()
}

// TestManyTopicsThatAreNone: each event names another topic, and none exists.
func TestManyTopicsThatAreNone(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.topic("order", nil)
	r.start("--quarantine-topic-missing-after", "1s", "--in-flight-bytes", "1MiB")
	r.event("order", "a", 10)
	r.arrived("order", 1)
	r.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), 'nowhere' || n, n::text, 'Created', jsonb_build_object('n', n), now() from generate_series(1, 4000) n`)
	r.event("order", "b", 10)
	r.arrived("order", 2)
	testkit.Await(t, "the events in quarantine", func() bool {
		r.event("order", "c", 10) // a topic is at fault when others take something
		var n int
		err := r.db.QueryRow(t.Context(), `select count(*) from walpost.quarantine`).Scan(&n)
		return err == nil && n == 4000
	})
	r.stop()
}

// TestTopicsWithoutEnd: one statement invents more topics than the relay has memory for, and rows of megabytes follow. The
// events of others flow, also after a restart. A topic that is made later gets its event.
func TestTopicsWithoutEnd(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.topic("order", nil)
	r.start()
	r.event("order", "a", 10)
	r.arrived("order", 1)
	r.exec(fmt.Sprintf(insertMany, `rpad('n' || n, 200, 'x'), n::text, 'Created', '{}', null`, *topics))
	var late string
	for starts := 1; starts <= 2; starts++ {
		if starts > 1 {
			r.kill()
			// It is not among those that the relay looks for first.
			must.OK(t, r.db.QueryRow(t.Context(), `select split_part(topic, '.', 2) from walpost.quarantine where state = 'topic' order by topic offset 600 limit 1`).Scan(&late))
			r.topic(late, nil)
			r.start()
		}
		r.exec(fmt.Sprintf(insertMany, `'order', gen_random_uuid(), 'Created', to_jsonb(repeat('x', 6000000)), null`, 3))
		r.event("order", "a", 10)
		r.arrived("order", 1+starts)
		r.awaitKept(3*starts, `reason = 'MESSAGE_TOO_LARGE'`)
		r.measure()
	}
	r.arrived(late, 1)
	r.event(late, "a", 10)
	r.arrived(late, 2)
	if stdout, stderr, _ := r.run("status"); !strings.Contains(stdout+stderr, "topics.allow") || strings.Count(stderr, "\n") > 20 {
		t.Errorf("status: %s%s", stdout, stderr)
	}
	r.stop()
}

// TestSmallRecordThatBecomesLarge: another client writes some kilobytes to the topic that unpack to
// more memory than the relay may have. The relay reads the end of the topic when it starts.
func TestSmallRecordThatBecomesLarge(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.topic("order", nil)
	r.start()
	r.event("order", "a", 10)
	r.arrived("order", 1)
	r.kill()
	client, err := kgo.NewClient(kgo.SeedBrokers(r.brokers...), kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(1<<28), kgo.BrokerMaxWriteBytes(1<<29))
	must.OK(t, err)
	defer client.Close()
	must.OK(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: r.name + ".order", Value: make([]byte, 125<<20)}).FirstErr())
	r.event("order", "a", 10)
	r.start()
	r.arrived("order", 3)
	r.stop()
	stdout, stderr, err := r.run("verify", "--settle", "0s")
	if err != nil || !strings.Contains(stdout, "2 events were committed; every one is in its topic exactly once") {
		t.Errorf("verify: %v\n%s%s", err, stdout, stderr)
	}
}

// TestTopicsOfOthers: a writer names the topics of Kafka, of the programs around it and of another team, and then more new
// topics than the relay may create.
func TestTopicsOfOthers(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.dropChecks()
	r.template = "<aggregate_type>"
	if _, stderr, err := r.run("run"); err == nil || !strings.Contains(stderr, "topics.allow") {
		t.Fatalf("a template without a prefix, and no topics.allow: %v\n%s", err, stderr)
	}
	r.topic("order", nil)
	others := "team." + r.name
	testkit.CreateTopic(t, r.brokers, others, 1)
	r.start("--topics-allow", r.name+".*,_*,connect-*", "--topics-create", "--topics-create-limit", "2")
	r.event(r.name+".order", "a", 10)
	r.arrived("order", 1)
	forbidden := []string{"_schemas", "connect-configs", "__consumer_offsets", others}
	for _, name := range forbidden {
		r.event(name, name, 10)
	}
	for _, name := range []string{"first", "second"} {
		r.event(r.name+"."+name, name, 10)
		r.arrived(name, 1)
	}
	r.event(r.name+".third", "third", 10)
	r.said("reached topics.create_limit")
	r.event(r.name+".order", "a", 10)
	r.arrived("order", 2)
	r.template = "" // the command needs none
	if list := r.refused(len(forbidden)); len(list) != len(forbidden) {
		t.Errorf("in quarantine: %+v", list)
	}
	r.stop()
	names, err := topic.List(t.Context(), r.brokers)
	must.OK(t, err)
	for _, name := range []string{"_schemas", "connect-configs", r.name + ".third"} {
		if slices.Contains(names, name) {
			t.Errorf("topic %s was created", name)
		}
	}
	if got := testkit.ReadAll(t, r.brokers, others); len(got) > 0 {
		t.Errorf("%d records in the topic of another team", len(got))
	}
}
