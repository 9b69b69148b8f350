package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestSources runs one table of cases, of content and of faults, for each source. The cases do
// not know which source they have.
func TestSources(t *testing.T) {
	t.Parallel()
	inTier1 := []string{"slot: keys and payloads", "slot: rollbacks", "poll: late commit", "message: keys and payloads"}
	for name, run := range map[string]func(t *testing.T, source string){
		"keys and payloads":     sourceContent,
		"rollbacks":             sourceRollbacks,
		"late commit":           sourceLateCommit,
		"refused event":         sourceRefused,
		"missing topic":         sourceMissingTopic,
		"relay stopped, killed": sourceRelayEnds,
		"relay frozen":          func(t *testing.T, source string) { zombie(outboxOf(t, source), func() {}) },
		"servers cut, killed":   sourceServersEnd,
	} {
		for _, source := range []string{"slot", "poll", "message"} {
			t.Run(source+": "+name, func(t *testing.T) {
				if !slices.Contains(inTier1, source+": "+name) {
					tier.Long(t, tier.Sources)
				}
				t.Parallel()
				run(t, source)
			})
		}
	}
}

func sourceContent(t *testing.T, source string) {
	o := outboxOf(t, source)
	o.singleTopic("order")
	r := o.start()
	events := []struct{ key, payload string }{ // as PostgreSQL prints them
		{"empty", `{}`},
		{"é 🚚", `{"text": "é 🚚 \" \\ \n \u0001 <&>"}`},
		{"'\"\\\t\n", `[1, null, true, {"a": []}]`},
		{strings.Repeat("k", 1024), `{"n": 123456789012345678901234567890.10}`},
		{"toasted", `{"pad": "` + query[string](o, `select string_agg(md5(n::text), '') from generate_series(1, 10000) n`) + `"}`},
	}
	for _, e := range events {
		o.order(o.db, e.key, e.payload)
	}
	o.awaitConfirmed()
	r.stop()
	records := o.read("order")
	if len(records) != len(events) {
		t.Fatalf("%d records, want %d", len(records), len(events))
	}
	for i, e := range events {
		got := records[i]
		if kind, _ := got.Header("event_type"); string(got.Key) != e.key || string(got.Value) != e.payload || string(kind) != "Created" {
			t.Errorf("key %.80q, value %.80q, type %q; want %.80q, %.80q", got.Key, got.Value, kind, e.key, e.payload)
		}
	}
}

func sourceRollbacks(t *testing.T, source string) {
	o := outboxOf(t, source)
	o.singleTopic("order")
	r := o.start()
	for n, before := range []string{"begin", "savepoint s", "rollback to s", "commit; begin", "rollback"} {
		o.exec(before)
		o.order(o.db, "a", fmt.Sprintf(`{"n": %d}`, n+1))
	}
	o.wantRecords("order", "a 1", "a 3", "a 5")
	r.stop()
}

func sourceLateCommit(t *testing.T, source string) {
	o := outboxOf(t, source)
	o.singleTopic("order")
	r := o.start()
	r.awaitReady()
	must.OK(t, pgx.BeginFunc(t.Context(), testkit.Connect(t, o.dsn), func(late pgx.Tx) error {
		o.order(late, "late", `{"n": 1}`)
		o.order(o.db, "a", `{"n": 2}`)
		o.wantRecords("order", "a 2")
		r.stop()
		return nil
	}))
	r = o.start()
	o.wantRecords("order", "a 2", "late 1")
	r.stop()
}

func sourceRefused(t *testing.T, source string) {
	o := outboxOf(t, source)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 1, Config: map[string]string{"max.message.bytes": "2000"}})
	r := o.start()
	o.order(o.db, "a", `{"n": 1, "pad": "`+strings.Repeat("x", 3000)+`"}`)
	o.order(o.db, "a", `{"n": 2}`)
	o.order(o.db, "b", `{"n": 3}`)
	o.wantRecords("order", "b 3")
	r.kill()
	r = o.start()
	o.order(o.db, "a", `{"n": 4}`)
	o.order(o.db, "b", `{"n": 5}`)
	o.awaitConfirmed()
	o.wantRecords("order", "b 3", "b 5")
	o.must("quarantine", "discard", query[string](o, `select min(id)::text from walpost.quarantine`), "--reason", "too large")
	o.wantRecords("order", "b 3", "b 5", "a 2", "a 4")
	r.stop()
}

func sourceMissingTopic(t *testing.T, source string) {
	o := outboxOf(t, source)
	o.createTopic("order")
	r := o.start("--quarantine-topic-missing-after", "1s")
	o.insertMany("missing", 1, 50, 3)
	o.insertMany("order", 1, 50, 3)
	o.awaitConfirmed()
	o.noRepeats("order", 50)
	o.createTopic("missing")
	o.insertMany("missing", 51, 50, 3)
	o.awaitCount("missing", 100)
	r.stop()
	o.noRepeats("missing", 100)
}

func sourceRelayEnds(t *testing.T, source string) {
	o := outboxOf(t, source)
	o.createTopic("order")
	r := o.start()
	o.outlives(func() { r.kill(); r = o.start() }, func() { r.stop(); r = o.start() })
	r.awaitReady()
	r.stop()
}

func sourceServersEnd(t *testing.T, source string) {
	cluster := privateKafka(t, kafkaserver.Options{Proxied: true})
	server := testkit.PrivatePostgres(t, pgserver.Options{Major: kafkaMajor})
	o := bareOutbox(t, server.DSN("postgres"), cluster.Addr()).initAs(source)
	o.createTopic("order")
	proxied, line := o.viaProxy()
	r := proxied.start()
	o.outlives(line.Cut, cluster.Proxy(0).Cut, func() {
		must.OK(t, server.Kill9(t.Context()))
		must.OK(t, server.StartAgain(t.Context()))
		o.reconnect()
	}, func() {
		must.OK(t, cluster.Kill9(t.Context(), 0))
		must.OK(t, cluster.StartAgain(t.Context()))
	})
	r.stop()
}

// outlives causes each fault when the first records of a large transaction have arrived. In the end Kafka
// must have each event once, in order.
func (o *outbox) outlives(faults ...func()) {
	o.t.Helper()
	const each = 5_000
	for i, fault := range append(faults, func() {}) { // events also follow the last one
		o.insertMany("order", i*each+1, each, 97)
		o.awaitCount("order", i*each+1)
		fault()
	}
	o.awaitConfirmed()
	o.noRepeats("order", (len(faults)+1)*each)
}
