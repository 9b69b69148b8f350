package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestCheckBeforeUpgrade checks that stray rows and quarantined events pass the chart's hook, and that a harmful configuration does not.
func TestCheckBeforeUpgrade(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	order, absent := o.createTopic("order"), o.topic("absent")
	c := &checker{outbox: o, args: o.flags()}
	expect := func(key string, want health.Severity, flags ...string) {
		t.Helper()
		plain, _ := c.lines(flags...)
		hook, _ := c.lines(append(flags, "--before-upgrade")...)
		if plain[key].Severity != health.Fail || hook[key].Severity != want {
			t.Errorf("%s with %q: %q, and %q before an upgrade; want fail and %s", key, flags, plain[key].Severity, hook[key].Severity, want)
		}
	}
	o.insertMany("not a topic", 1, 1, 1)
	expect("routing", health.Fail) // it routes no row, and no relay has quarantined one
	first := o.start()
	o.awaitConfirmed()
	first.stop()
	expect("routing", health.Warn)
	o.exec("update walpost.quarantine set reason = 'MESSAGE_TOO_LARGE'")
	expect("routing", health.Fail) // as if a changed column had made published rows unroutable
	o.insertMany("order", 2, 5, 1)
	o.insertMany("absent", 7, 1, 1)
	expect("topic "+absent, health.Fail)

	r := o.start("--quarantine-topic-missing-after", "1s")
	o.awaitQuarantined("topic", 1)
	o.awaitConfirmed()
	r.stop()
	expect("routing", health.Warn)
	expect("topic "+absent, health.Warn)
	expect("topics", health.Warn, "--topics-allow", order)
	expect("topics", health.Fail, "--topics-allow", absent)
	o.must("check", "--before-upgrade")
}

// TestCheckBeforeUpgradeJudgesTopicsInUse checks that the checkpoint's topics count although no row names them, and that old rows do not.
func TestCheckBeforeUpgradeJudgesTopicsInUse(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	order, cart, coupon := o.createTopic("order"), o.createTopic("cart"), o.topic("coupon")
	c := &checker{outbox: o, args: append(o.flags(), "--before-upgrade")}
	expect := func(key string, want health.Severity, flags ...string) {
		t.Helper()
		if lines, _ := c.lines(flags...); lines[key].Severity != want {
			t.Errorf("%s with %q: got %+v, want %s", key, flags, lines[key], want)
		}
	}
	o.insertMany("order", 1, 3, 1)
	o.insertMany("cart", 4, 3, 1)
	r := o.start()
	o.awaitConfirmed()
	o.awaitRoutingRecorded("topic")
	r.stop()
	o.exec("delete from outbox_events")
	o.insertMany("coupon", 7, 1, 1)
	expect("topic "+coupon, health.Warn)
	expect("topic "+coupon+".v2", health.Fail, "--topic", o.topic("<aggregate_type>.v2"))
	expect("topics", health.Warn, "--topics-allow", order+","+cart)
	expect("topics_in_use", health.Fail, "--topics-allow", order)

	o.createTopic("coupon")
	r = o.start()
	o.awaitConfirmed()
	if _, stderr, code := o.run("cleanup", "--forget-topic", order, "--reason", "retired", "--topics-allow", order); code != 2 {
		t.Errorf("forgetting an allowed topic that exists: exit %d\n%s", code, stderr)
	}
	o.deleteTopic("cart")
	expect("topic "+cart, health.Fail)
	o.must("cleanup", "--forget-topic", cart, "--reason", "retired", "--admin-listen", r.Admin()) // before the relay has noticed
	r.stop()
	o.must("check", "--before-upgrade")

	expect("topics_in_use", health.Fail, "--topics-allow", coupon)
	o.must("cleanup", "--forget-topic", order, "--reason", "moved", "--topics-allow", coupon)
	o.must("check", "--before-upgrade", "--topics-allow", coupon)
}

// TestCheckBeforeUpgradeJudgesTheCluster checks that another Kafka cluster blocks an upgrade only while a relay runs, and
// never blocks the way back.
func TestCheckBeforeUpgradeJudgesTheCluster(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	wrong := privateKafka(t, kafkaserver.Options{}).Addr()
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			o := outboxOf(t, source)
			other := *o
			other.brokers = wrong
			o.createTopic("order")
			other.createTopic("order")
			expect := func(upgraded *outbox, want health.Severity) {
				t.Helper()
				c := &checker{outbox: upgraded, args: append(upgraded.flags(), "--before-upgrade")}
				if lines, _ := c.lines(); lines["cluster_in_use"].Severity != want {
					t.Errorf("with %s: got %+v, want %q", upgraded.brokers, lines["cluster_in_use"], want)
				}
			}
			r := o.start()
			o.insertMany("order", 1, 3, 1)
			o.must("drain")
			expect(o, "")
			expect(&other, health.Fail)
			r.stop()
			expect(&other, "")

			right := query[string](o, "select kafka_cluster from walpost.checkpoint")
			r = other.start()
			testkit.Await(t, "the wrong cluster in the checkpoint", func() bool {
				return query[string](o, "select kafka_cluster from walpost.checkpoint") != right
			})
			expect(o, health.Warn)
			r.stop()
		})
	}
}
