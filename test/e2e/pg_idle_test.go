package e2e

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// sessionsSQL selects the sessions of the test's relays.
const sessionsSQL = ` from pg_stat_activity where datname = current_database() and application_name like 'walpost%'`

// TestIdleTimeout: the server ends the connections of relays that have fallen silent, and none of those that wait. All
// cases share one minute.
func TestIdleTimeout(t *testing.T) {
	tier.Long(t, tier.Timing)
	t.Parallel()
	// pair starts an active relay that is stalled by a missing topic, and a standby.
	pair := func() (o *outbox, active, standby *relay) {
		o = newOutbox(t, kafkaMajor)
		active = o.start("--poll-interval", "60s")
		active.awaitReady()
		standby = o.start("--poll-interval", "60s")
		standby.awaitReason("waiting_for_slot")
		o.insertMany("order", 1, 10, 3)
		testkit.Await(t, "the stall's announcement", func() bool {
			return query[bool](o, "select exists (select"+sessionsSQL+" and application_name like 'walpost-stalled/%')")
		})
		return o, active, standby
	}
	stalled, stalledActive, stalledStandby := pair()
	// A pair takes 5 s. As the first, this one would freeze during its login at 10 s, before that session has a timeout.
	frozen, frozenActive, frozenStandby := pair()
	snapshot := beforeSlot(t, testkit.Postgres(t, kafkaMajor).NewDB(t), 10)
	snapshot.insertMany("late", 1, 1, 1) // its topic is missing
	snapshotting := snapshot.start("--snapshot", "initial")
	snapshot.awaitCount("order", 10)

	frozenStandby.signal(syscall.SIGSTOP)
	frozenActive.signal(syscall.SIGSTOP)
	began := time.Now()
	testkit.AwaitWithin(t, 90*time.Second, "the end of the frozen relays' connections", func() bool { return query[int](frozen, "select count(*)"+sessionsSQL) == 0 })
	testkit.Await(t, "more than the timeout", func() bool { return time.Since(began) > 65*time.Second })
	// The active relay has a stream, a monitor, a store and an announcement; the standby has a monitor, a store and its watch.
	if n := query[int](stalled, "select count(*)"+sessionsSQL+" and backend_start < now() - interval '62 s'"); n != 7 {
		t.Errorf("%d connections of a stalled relay and its standby have lasted, want 7", n)
	}

	frozen.createTopic("order")
	frozenActive.signal(syscall.SIGCONT)
	frozenStandby.kill()
	stalled.createTopic("order")
	snapshot.createTopic("late")
	frozen.awaitCount("order", 10)
	stalled.awaitCount("order", 10)
	snapshot.awaitCount("late", 1)
	snapshotting.await("the stream", func(s admin.Status) bool { return s.Slot.Streaming && s.Ready })
	if n := strings.Count(snapshotting.logText(), `"msg":"snapshot started"`); n != 1 {
		t.Errorf("%d snapshots were taken", n)
	}
	for _, r := range []*relay{stalledStandby, stalledActive, snapshotting} {
		if r.stop(); strings.Contains(r.logText(), "57P05") {
			t.Errorf("a connection of a running relay has timed out:\n%s", r.logText())
		}
	}
	frozenActive.stop()
}
