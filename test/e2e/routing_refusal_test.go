package e2e

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const refuseChanges = "--topics-on-change=refuse"

// awaitRefusal waits until the relay refuses its routing, and checks that it neither streams nor passes a rollout's probe.
func (r *relay) awaitRefusal() {
	r.await("the refusal", func(s admin.Status) bool {
		return s.Reason != nil && *s.Reason == health.RoutingDiffers.String() && !s.StandbyReady && !s.Slot.Streaming && s.Published.Events == 0
	})
}

// TestRoutingRefusal: a relay with another routing publishes only after an announcement, and so does its rollback.
func TestRoutingRefusal(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			o := outboxOf(t, source)
			o.createTopic("order")
			o.createTopic("other")
			changed := []string{refuseChanges, "--topic", o.topic("other")}
			unused := o.start(changed...)
			unused.awaitReady()
			unused.stop()
			active := o.start(refuseChanges) // a change before the first event
			o.insertMany("order", 1, 10, 1)
			active.awaitPublished(10)

			next := o.start(changed...)
			next.awaitRefusal()
			o.shows(next, situation{health.RoutingDiffers, "Publishing, but", health.RoutingDiffers})
			o.shows(active, situation{health.RoutingDiffers, "Publishing, but", health.Code{}})
			o.must("maintenance", "start", "--reason", "another topic")
			next.await("the standby", func(s admin.Status) bool { return s.StandbyReady })
			o.exec("update walpost.maintenance set until = now()")

			active.stop()
			o.insertMany("order", 11, 10, 1)
			next.awaitPublished(10)
			next.stop()
			next = o.start(changed...)
			o.shows(next, situation{diagnose.OK, "Publishing", health.Code{}})
			next.stop()

			o.insertMany("order", 21, 10, 1)
			rollback := o.start(refuseChanges)
			rollback.awaitRefusal()
			o.shows(rollback, situation{health.RoutingDiffers, "Not publishing", health.RoutingDiffers})
			o.noRepeats("order", 10)

			testkit.Await(t, "the refusal in pg_stat_activity", func() bool {
				return query[bool](o, "select exists (select"+sessionsSQL+" and application_name like 'walpost-stalled/%')")
			})
			drain := slices.Concat([]string{"drain", "--wait", "1m", "--admin-listen", "off"}, o.flags(), changed)
			if _, stderr, exit := o.runPlain(drain...); exit != 0 {
				t.Errorf("drain, which needs a relay of its own, exits with %d: %s", exit, stderr)
			}
		})
	}
}

// TestRoutingRefusalOfSelectedTables: patterns and connectors are compared before the first session too.
func TestRoutingRefusalOfSelectedTables(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, mapping := range []string{"pattern", "connector"} {
		t.Run(mapping, func(t *testing.T) {
			t.Parallel()
			o := newTenants(t, kafkaMajor)
			flags := o.connector("filtered")
			changed := o.connector("filtered", "transforms.outbox.table.field.event.key", "id")
			if mapping == "pattern" {
				flags, changed = o.own(), append(o.own(), "--topic", o.topic("other"))
			}
			o.command(0, flags, "init")
			r := o.relay(append(flags, refuseChanges))
			o.write("tenant_a")
			o.arrived(r)
			r.stop()
			o.create("tenant_b") // a new table is no change
			r = o.relay(append(flags, refuseChanges))
			o.write("tenant_a")
			o.arrived(r)
			o.startDebezium([]string{"run", refuseChanges}, changed).awaitRefusal()
		})
	}
}

// TestRoutingRefusalInCommand: the relay of a command exits instead of backfilling with another partitioner.
func TestRoutingRefusalInCommand(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen()
	o.awaitRoutingRecorded("partition count of " + o.topic("order"))
	r.stop()
	o.dropSlot()
	o.insertMany("order", 11, 10, 1)
	_, stderr, exit := o.run("recover", "--offline", refuseChanges, "--kafka-partitioner", "crc32")
	if exit != 4 || !strings.Contains(stderr, "topics.on_change") {
		t.Errorf("recover exits with %d: %s", exit, stderr)
	}
	o.noRepeats("order", 10)
}

// TestOldStandbyNeedsItsOwnAnnouncement: the window of a rollout does not allow the way back.
func TestOldStandbyNeedsItsOwnAnnouncement(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	active := o.publishTen()
	o.awaitRoutingRecorded("partition count of " + o.topic("order"))
	o.createTopic("other")
	old := o.start(refuseChanges)
	standsBy := func(s admin.Status) bool { return s.StandbyReady }
	old.await("the standby", standsBy)
	old.signal(syscall.SIGSTOP)
	o.must("maintenance", "start", "--reason", "another topic")
	active.stop()
	o.start(refuseChanges, "--topic", o.topic("other")).awaitReady()
	old.signal(syscall.SIGCONT)
	old.awaitRefusal()
	o.must("maintenance", "start", "--reason", "the rollback")
	old.await("the standby", standsBy)
}
