package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// splitCluster has two primaries. Ten events waited at the failover: both servers have them.
type splitCluster struct {
	source       string
	old          *pgserver.Server
	newer        *pgserver.Server
	onOld, onNew *outbox
}

// onSplitClusters runs a test for a slot, and for a relay that polls.
func onSplitClusters(t *testing.T, test func(*testing.T, *splitCluster)) {
	t.Parallel()
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			c := &splitCluster{source: source}
			c.onOld, c.old = privateOutbox(t, pgserver.Options{Major: kafkaMajor, FsyncOff: true, Settings: map[string]string{"autovacuum": "off"}})
			c.onOld.must("init", "--source", source)
			c.onOld.createTopic("order")
			c.onOld.insertMany("order", 1, 10, 1)
			c.failOver(t)
			test(t, c)
		})
	}
}

func (c *splitCluster) failOver(t *testing.T) {
	c.newer = failOver(t, c.old)
	startAgain(t, c.old)
	c.onOld.reconnect()
	c.onNew = c.onOld.at(c.newer)
}

func (c *splitCluster) start() *relay {
	return c.onNew.viaHosts(c.old.Addr(), c.newer.Addr()).start("--source", c.source, "--poll-interval", "200ms")
}

func (c *splitCluster) giveUp(r *relay) {
	c.onNew.must("recover", "--source", c.source, "--give-up", "saved")
	r.awaitReady()
}

func (r *relay) awaitOldPrimary(says string) {
	r.t.Helper()
	r.await("a gap of "+says, func(s admin.Status) bool {
		return !s.Ready && len(s.Gaps) == 1 && s.Gaps[0].ID > 0 && s.Gaps[0].Reason == "old_primary" && strings.Contains(s.Gaps[0].Detail, says)
	})
}

// TestI9EventsOfAnOldPrimary: an application has written to the old primary before the relay first looks at it. That is a gap, which
// stays when the server stops. A gap that was given up hides no later one.
func TestI9EventsOfAnOldPrimary(t *testing.T) {
	tier.Long(t, tier.Failover)
	onSplitClusters(t, func(t *testing.T, c *splitCluster) {
		late := *c.onOld
		late.db = testkit.Connect(t, late.dsn)
		late.exec(`begin`)
		late.insertMany("order", 101, 2, 1)
		c.onOld.insertMany("order", 103, 500, 1)
		c.onNew.insertMany("order", 11, 5, 1) // with the same numbers and transaction ids
		r := c.start()
		r.awaitOldPrimary("at least 500 events")
		c.onNew.awaitCount("order", 15)
		c.giveUp(r)

		late.exec(`commit`) // its id and its numbers are older than those that the relay has seen
		r.awaitOldPrimary("at least 502 events")
		must.OK(t, c.old.Stop(t.Context(), pgserver.Fast))
		r.stop()
		r = c.start()
		r.awaitReason("gap")
		for _, command := range []string{"recover", "status"} {
			if _, stderr, code := c.onNew.runJSON(command, "--source", c.source); code == 0 || !strings.Contains(stderr, "--give-up") {
				t.Errorf("%s: exit %d\n%s", command, code, stderr)
			}
		}
		if c.source == "poll" { // a row that is copied with its tx would never be published
			c.onNew.says(3, "omit two columns: tx and", "status", "--source", c.source)
		}
		c.giveUp(r)
		r.stop()
		c.onNew.noRepeats("order", 15)

		c.old, c.onOld = c.newer, c.onNew
		c.failOver(t)
		c.onOld.insertMany("order", 701, 3, 1)
		c.start().awaitOldPrimary("at least 3 events")
	})
}

// TestI9QuarantineOfAnOldPrimary: the slot there has passed the event, and Kafka does not have it.
func TestI9QuarantineOfAnOldPrimary(t *testing.T) {
	tier.Long(t, tier.Failover)
	onSplitClusters(t, func(t *testing.T, c *splitCluster) {
		r := c.onOld.start("--source", c.source)
		c.onOld.insertLarge("order", "a", 11, 2_000_000)
		r.await("the quarantine", func(s admin.Status) bool {
			return query[bool](c.onOld, `select count(*) > 0 from walpost.quarantine`) && s.InFlight.Events == 0
		})
		r.stop()
		c.start().awaitOldPrimary("at least 1 events")
	})
}

// TestI9OldPrimaryAsAStandby: the server comes back in recovery, and was not rewound.
func TestI9OldPrimaryAsAStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	onSplitClusters(t, func(t *testing.T, c *splitCluster) {
		c.onOld.insertMany("order", 101, 5, 1)
		must.OK(t, c.old.Stop(t.Context(), pgserver.Fast))
		c.old = testkit.PrivatePostgres(t, pgserver.Options{Major: c.old.Major(), FsyncOff: true, Data: c.old.Dir(), Standby: true})
		c.start().awaitOldPrimary(c.old.Addr())
	})
}

// TestI9TwoStandbysPromoted: both have one timeline. The one that stays knows of the events of the other.
func TestI9TwoStandbysPromoted(t *testing.T) {
	tier.Long(t, tier.Failover)
	onSplitClusters(t, func(t *testing.T, c *splitCluster) {
		c.old = failOver(t, c.old)
		c.onOld.at(c.old).insertMany("order", 101, 7, 1)
		r := c.start()
		r.awaitReason("two_primaries")
		c.onNew.awaitGapWritten()
		must.OK(t, c.old.Stop(t.Context(), pgserver.Fast))
		r.awaitOldPrimary("a second primary at " + c.old.Addr())
		c.giveUp(r)
		c.onNew.awaitCount("order", 10)
	})
}

// TestI9OnlyTheOldPrimaryAnswers: a proxy leads relay and application to the old primary for a while. The relay never sees both at once.
func TestI9OnlyTheOldPrimaryAnswers(t *testing.T) {
	tier.Long(t, tier.Core)
	onSplitClusters(t, func(t *testing.T, c *splitCluster) {
		behind, line := c.onNew.viaProxy()
		r := behind.start("--source", c.source, "--poll-interval", "200ms")
		r.awaitPublished(10)
		c.onOld.insertMany("order", 101, 6, 1)
		line.Route(func(int) string { return c.old.Addr() })
		line.Cut()
		r.awaitSaid("an old primary may have unpublished events")
		line.Route(func(int) string { return c.newer.Addr() })
		line.Cut()
		r.awaitOldPrimary("unpublished events")
		c.giveUp(r)
	})
}
