package e2e

import (
	"strconv"
	"testing"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestRoutingChange: status reports a change of routing before and after it happens, unless an operator knows of it.
func TestRoutingChange(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	healthy := situation{diagnose.OK, "Publishing", health.Code{}}
	active := o.publishTen()
	o.awaitRoutingRecorded("partition count of " + o.topic("order"))
	o.shows(active, healthy)

	r := o.start("--topic", o.topic("order"))
	r.awaitSaid("routes events differently")
	o.shows(r, situation{health.RoutingDiffers, "routes events differently", health.SlotInUse})
	o.shows(active, situation{health.RoutingDiffers, "routes events differently", health.Code{}})
	active.stop()
	o.shows(r, situation{health.RoutingChanged, o.topic("order"), health.Code{}})
	o.must("maintenance", "acknowledge", "--reason", "one topic")
	o.shows(r, healthy)

	growWhileStopped := func(partitions int) {
		r.stop()
		addPartitions(t, o.brokers, o.topic("order"), partitions)
		r = o.start("--topic", o.topic("order"))
		o.insertMany("order", partitions, 1, 1)
		o.awaitRoutingRecorded(strconv.Itoa(partitions))
	}
	o.must("maintenance", "start", "--reason", "more partitions")
	growWhileStopped(20)
	o.must("maintenance", "stop", "--admin-listen", r.Admin())
	o.shows(r, healthy)
	growWhileStopped(21)
	o.shows(r, situation{health.RoutingChanged, "from 20 to 21", health.Code{}})
}
