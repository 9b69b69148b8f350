package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/observe/diagnosis"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestPartitioners fills topics with real clients. check names each client's partitioner, a relay with another
// partitioner warns, a relay without the setting waits, and a relay with the same one keeps every key in its partition.
func TestPartitioners(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	const keys = 100
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	kcat, libraries, err := cache.Kcat(testkit.Context(t))
	must.OK(t, err)
	pipe := func(t *testing.T, cmd *exec.Cmd) {
		var lines strings.Builder
		for key := range keys {
			fmt.Fprintf(&lines, "%d\t{}\n", key)
		}
		cmd.Stdin = strings.NewReader(lines.String())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", cmd.Path, err, out)
		}
	}
	for _, c := range []struct {
		partitioner, wrong string
		fill               func(o *outbox, name string)
	}{
		{"murmur2", "crc32", func(o *outbox, name string) {
			cmd, err := kafkaserver.JavaClient(testkit.Context(o.t), o.t.Logf, "testdata/Produce.java", o.brokers[0], name)
			must.OK(o.t, err)
			pipe(o.t, cmd)
		}},
		{"crc32", "murmur2", func(o *outbox, name string) {
			cmd := exec.CommandContext(testkit.Context(o.t), kcat, "-P", "-b", o.brokers[0], "-t", name, "-K", "\t")
			cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+libraries)
			pipe(o.t, cmd)
		}},
		{"fnv1a", "murmur2", func(o *outbox, name string) { fillByFNV1a(o, name, keys) }},
	} {
		t.Run(c.partitioner, func(t *testing.T) {
			o := newOutbox(t, kafkaMajor)
			for _, name := range []string{o.topic("order"), o.topic("moved"), o.topic("undecided")} {
				testkit.CreateTopic(t, o.brokers, name, 6)
				c.fill(o, name)
			}
			check := func(partitioner string) diagnosis.CheckLine {
				lines, _ := (&checker{outbox: o, args: o.flags()}).lines("--kafka-partitioner", partitioner)
				return lines[lineKey("partitioner", o.topic("order"))]
			}
			if l := check(c.wrong); l.Severity != health.Warn || l.Next.String() != "set kafka.partitioner to "+c.partitioner {
				t.Errorf("check with %s: %+v", c.wrong, l)
			}
			if l := check(c.partitioner); l.Severity != health.Pass {
				t.Errorf("check: %+v", l)
			}

			r := o.start("--kafka-partitioner", c.partitioner)
			r.awaitReady()
			o.insertMany("order", 0, keys, keys)
			o.awaitCount("order", 2*keys)
			o.awaitConfirmed()
			o.verify(0, "--shared", "--kafka-partitioner", c.partitioner)
			o.must("replay", "--kafka-partitioner", c.partitioner, "--from", "1h", "--rate", "0")
			o.awaitCount("order", 3*keys)
			if n := countPlacements(o, "order"); n != keys {
				t.Errorf("%d pairs of key and partition, want %d", n, keys)
			}
			if s, ok := r.status(); !ok || slices.Contains(s.Codes(), health.OtherPartitioner) {
				t.Errorf("the relay with the right partitioner reports %v", s.Codes())
			}
			r.stop()

			if c.partitioner != "murmur2" {
				r = o.start("--quarantine-topic-missing-after", "2s")
				r.awaitReady()
				o.insertMany("undecided", 2*keys, keys, keys)
				o.awaitConfirmed()
				stdout, _, code := o.run("status", "-o", "json", "--admin-listen", r.Admin())
				quarantined := strings.Contains(stdout, `"quarantined"`) && strings.Contains(stdout, health.PartitionerUndecided.String())
				if n := len(o.read("undecided")); n != keys || code == 0 || !quarantined {
					t.Errorf("without the setting, the topic has %d records, and status exits with %d: %s", n, code, stdout)
				}
				r.stop()
				r = o.start("--kafka-partitioner", c.partitioner)
				o.awaitCount("undecided", 2*keys)
				if n := countPlacements(o, "undecided"); n != keys {
					t.Errorf("after the quarantine, %d pairs of key and partition, want %d", n, keys)
				}
				r.stop()
			}

			r = o.start("--kafka-partitioner", c.wrong)
			r.awaitReady()
			o.insertMany("moved", keys, keys, keys)
			o.awaitCount("moved", 2*keys)
			testkit.Await(t, "the warning in status", func() bool {
				stdout, _, _ := o.run("status", "-o", "json", "--admin-listen", r.Admin())
				return strings.Contains(stdout, `"other_partitioner"`) && strings.Contains(stdout, "set kafka.partitioner to "+c.partitioner)
			})
		})
	}
}

// TestBackfillSamplesTopics checks that a backfill before the slot's first write does not move the keys of another
// partitioner, also after a restart, and that following the hint leaves no finding.
func TestBackfillSamplesTopics(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	const keys = 60
	o := newOutbox(t, kafkaMajor)
	testkit.CreateTopic(t, o.brokers, o.topic("order"), 6)
	fillByFNV1a(o, o.topic("order"), keys)
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.insertMany("order", 0, keys, keys)
	_, said, code := o.run("recover", "--offline", "--quarantine-topic-missing-after", "2s")
	if n := len(o.read("order")); n != keys || code != 3 {
		t.Fatalf("the topic has %d records, and recover exits with %d: %s", n, code, said)
	}

	r := o.start()
	r.awaitReady()
	o.insertMany("order", keys, keys, keys)
	o.awaitConfirmed()
	said, _, _ = o.run("status", "--admin-listen", r.Admin())
	if n := len(o.read("order")); n != keys || !strings.Contains(said, "walpost maintenance start") {
		t.Fatalf("after a restart, the topic has %d records, and status shows: %s", n, said)
	}
	r.stop()

	o.must("maintenance", "start", "--reason", "the old relay's partitioner")
	r = o.start("--kafka-partitioner", "fnv1a")
	o.awaitCount("order", 3*keys)
	if n := countPlacements(o, "order"); n != keys {
		t.Errorf("%d pairs of key and partition, want %d", n, keys)
	}
	testkit.Await(t, "a status without findings", func() bool {
		_, _, code := o.run("status", "--admin-listen", r.Admin())
		return code == 0
	})
}

// TestPartitionerHintAfterAWrite checks that status advises another partitioner only until the slot writes another topic,
// both while the events wait in the relay and once they are quarantined.
func TestPartitionerHintAfterAWrite(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	const keys = 60
	for _, quarantineAfter := range []string{"1h", "2s"} {
		t.Run(quarantineAfter, func(t *testing.T) {
			t.Parallel()
			o := newOutbox(t, kafkaMajor)
			testkit.CreateTopic(t, o.brokers, o.topic("shared"), 6)
			testkit.CreateTopic(t, o.brokers, o.topic("own"), 6)
			fillByFNV1a(o, o.topic("shared"), keys)
			r := o.start("--quarantine-topic-missing-after", quarantineAfter)
			r.awaitReady()
			advises := func(partitioner string) bool {
				said, _, _ := o.run("status", "--admin-listen", r.Admin())
				return strings.Contains(said, "set kafka.partitioner to "+partitioner)
			}
			o.insertMany("shared", 0, keys, keys)
			testkit.Await(t, "the advice of the topic's partitioner", func() bool { return advises("fnv1a") })
			o.insertMany("own", keys, keys, keys)
			o.awaitCount("own", keys)
			if quarantineAfter == "2s" {
				o.awaitQuarantined("topic", keys)
			}
			testkit.Await(t, "the advice of the default alone", func() bool { return advises("murmur2") && !advises("fnv1a") })
			r.kill()
		})
	}
}

// countPlacements counts the distinct pairs of key and partition in a topic.
func countPlacements(o *outbox, aggregateType string) int {
	placed := map[string]bool{}
	for _, rec := range o.read(aggregateType) {
		placed[fmt.Sprintf("%s/%d", rec.Key, rec.Partition)] = true
	}
	return len(placed)
}

// fillByFNV1a writes one record for each key, in the partition that sarama and kafka-go choose.
func fillByFNV1a(o *outbox, name string, keys int) {
	admin := kafkaAdmin(o.t, o.brokers)
	w := &kafka.Writer{Addr: admin.Addr, Transport: admin.Transport, Topic: name, Balancer: &kafka.Hash{}, RequiredAcks: kafka.RequireAll}
	var messages []kafka.Message
	for key := range keys {
		messages = append(messages, kafka.Message{Key: []byte(strconv.Itoa(key)), Value: []byte("{}")})
	}
	must.OK(o.t, w.WriteMessages(testkit.Context(o.t), messages...))
	must.OK(o.t, w.Close())
}
